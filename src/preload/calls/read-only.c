#define _GNU_SOURCE
#include "read-only.h"

#include <string.h>
#include <unistd.h>

#include "../base/server.h"
#include "../wal/senders.h"

/* Beside the data directory. The daemon creates the first before the start, and the second at a promotion. */
#define MARKER "../read-only"
#define END_MARKER "../writable"

static executor_hook next_executor;
static utility_hook next_utility;
static access_hook next_access;

static bool has_setting(const char *name, const char *value)
{
    const char *found = server.GetConfigOption(name, true, false);
    return found && strcmp(found, value) == 0;
}

/* Both exceptions need a superuser. PostgreSQL's own checks then refuse whatever would write. */
static void restrict_transaction(void)
{
    static bool is_over;
    if (is_over || *server.XactReadOnly || has_setting("session_replication_role", "replica")) return;
    if (has_setting("application_name", SHIPPER_NAME) && has_setting("is_superuser", "on")) return;
    is_over = access(END_MARKER, F_OK) == 0;
    if (!is_over) *server.XactReadOnly = true;
}

static void executor(void *query, int flags)
{
    restrict_transaction();
    next_executor(query, flags);
}

static void utility(void *statement, const char *query, bool read_only, int context, void *params, void *env,
                    void *dest, void *completion)
{
    restrict_transaction();
    next_utility(statement, query, read_only, context, params, env, dest, completion);
}

/* Clients write large objects by calls of functions, without a statement. */
static void on_access(int kind, unsigned class_id, unsigned object_id, int sub_id, void *arg)
{
    if (kind == ACCESS_FUNCTION_EXECUTE) restrict_transaction();
    if (next_access) next_access(kind, class_id, object_id, sub_id, arg);
}

void read_only_join(void)
{
    if (access(MARKER, F_OK) < 0) return;
    next_executor = *server.ExecutorStart_hook ? *server.ExecutorStart_hook : server.standard_ExecutorStart;
    *server.ExecutorStart_hook = executor;
    next_utility = hook_utility(utility);
    next_access = *server.object_access_hook;
    *server.object_access_hook = on_access;
}
