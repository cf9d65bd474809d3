/* Puts functions of the library in the place of PostgreSQL's built-in SQL functions, which have no hook around their calls. */
#ifndef OPENAURORA_PAGEIN_BUILTINS_H
#define OPENAURORA_PAGEIN_BUILTINS_H

#include "layouts.h"

#pragma GCC visibility push(hidden)

/*
 * In the postmaster, before it forks: calls of the function with this C name go to `replacement`, which finds PostgreSQL's own in `*original`.
 * Expressions that JIT compiles call PostgreSQL's own by its name. 0, or -1 with errno.
 */
int replace_builtin(const char *name, sql_function replacement, sql_function *original);

#pragma GCC visibility pop
#endif
