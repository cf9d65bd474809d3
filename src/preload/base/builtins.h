/* Replaces built-in SQL functions of PostgreSQL, which has no hook around their calls. */
#ifndef OPENAURORA_PAGEIN_BUILTINS_H
#define OPENAURORA_PAGEIN_BUILTINS_H

#include "layouts.h"

#pragma GCC visibility push(hidden)

/*
 * Redirects calls of the function with this C name to `replacement`, and stores PostgreSQL's own in
 * `*original`. Call it in the postmaster, before it forks. JIT-compiled expressions still call the original
 * by name. Returns 0, or -1 with errno.
 */
int replace_builtin(const char *name, sql_function replacement, sql_function *original);

#pragma GCC visibility pop
#endif
