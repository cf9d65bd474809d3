/* Puts functions of the library in the place of PostgreSQL's built-in SQL functions, which have no hook around their calls. */
#ifndef OPENAURORA_PAGEIN_BUILTINS_H
#define OPENAURORA_PAGEIN_BUILTINS_H

#include <stdbool.h>
#include <stdint.h>

#pragma GCC visibility push(hidden)

/* FunctionCallInfoBaseData, fmgr.h */
struct call {
    void *lookup, *context, *result_info;
    uint32_t collation;
    bool is_null;
    int16_t count;
    struct {
        uint64_t value;
        bool is_null;
    } arguments[];
};

typedef uint64_t (*sql_function)(struct call *call);

/*
 * In the postmaster, before it forks: calls of the function with this C name go to `replacement`, which finds PostgreSQL's own in `*original`.
 * Expressions that JIT compiles call PostgreSQL's own by its name. 0, or -1 with errno.
 */
int replace_builtin(const char *name, sql_function replacement, sql_function *original);

#pragma GCC visibility pop
#endif
