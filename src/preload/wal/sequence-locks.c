#define _GNU_SOURCE
#include "sequence-locks.h"

#include <stdlib.h>
#include <string.h>

#include "../base/server.h"

static utility_hook next_utility;

static void lock_each(const char *oids)
{
    char *locked = server.palloc(strlen(oids) + 1), *to = locked, *end;
    for (unsigned long oid; (oid = strtoul(oids, &end, 10)) != 0; oids = end)
        if (server.ConditionalLockRelationOid((uint32_t) oid, EXCLUSIVE_LOCK))
            to = mempcpy(to, oids, (size_t) (end - oids));
    *to = '\0';
    server.SetConfigOption("aurora.locked", locked + strspn(locked, " "), CONTEXT_USER, SOURCE_SESSION);
}

static void utility(void *statement, const char *query, bool read_only, int context, void *params, void *env,
                    void *dest, void *completion)
{
    const struct notify *notify = statement_is(statement, "NOTIFY") ? statement_of(statement) : NULL;
    if (notify && notify->payload && strcmp(notify->channel, "aurora lock") == 0 && server.superuser())
        lock_each(notify->payload);
    else next_utility(statement, query, read_only, context, params, env, dest, completion);
}

void sequence_locks_join(void) { next_utility = hook_utility(utility); }
