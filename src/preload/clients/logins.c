#define _GNU_SOURCE
#include "logins.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "../base/server.h"
#include "forwarded.h"

static authentication_hook next_authentication;
static utility_hook next_utility;
static bool forks_for_client;
static int transaction_timeout;

void logins_accepted(void) { forks_for_client = true; }

static void after_fork(void) { forks_for_client = false; }

/*
 * A login is a transaction that begins before the client's options are read, so the client could not override
 * a timeout that is too short for logging in.
 */
static void suspend_timeout(void)
{
    if (forks_for_client) {
        transaction_timeout = *server.TransactionTimeout;
        *server.TransactionTimeout = 0;
    }
    after_fork();
}

/*
 * Sets aurora.database to a database that accepts connections, preferably not a template. Only a physical WAL
 * sender can log in without knowing one.
 */
static void name_database(void)
{
    void *table = server.table_open(PG_DATABASE, ACCESS_SHARE_LOCK);
    void *scan = server.systable_beginscan(table, 0, false, NULL, 0, NULL);
    for (const struct tuple *tuple; (tuple = server.systable_getnext(scan));) {
        const struct database *database = (const void *) (tuple->header + tuple->header[T_HOFF]);
        if (!database->allows_connections || database->connection_limit == INVALID_DATABASE) continue;
        server.SetConfigOption("aurora.database", database->name, CONTEXT_USER, SOURCE_SESSION);
        if (!database->is_template) break;
    }
    server.systable_endscan(scan);
    server.table_close(table, ACCESS_SHARE_LOCK);
}

static void on_authentication(void *port, int status)
{
    forwarded_after_authentication();
    if (next_authentication) next_authentication(port, status);
    if (transaction_timeout != 0) *server.TransactionTimeout = transaction_timeout;
    if (status == 0 && *server.am_walsender && !*server.am_db_walsender) name_database();
}

static bool locks_out(const struct alter_role *alter)
{
    const char *ours = getenv("AURORA_PAGEIN_SUPERUSER");
    for (int i = 0; ours && alter->options && i < alter->options->length; i++) {
        const struct flag *flag = (const struct flag *) alter->options->elements[i];
        bool is_needed =
            strcmp(flag->option.name, "canlogin") == 0 || strcmp(flag->option.name, "superuser") == 0;
        if (is_needed && !flag->value->is_on) return strcmp(server.get_rolespec_name(alter->role), ours) == 0;
    }
    return false;
}

/*
 * ALTER ROLE ... SET and RENAME have the same command tag, but other structs. A node's text begins with its
 * type.
 */
static const struct alter_role *as_alter_role(void *statement)
{
    static const char type[] = "{ALTERROLESTMT ";
    if (!statement_is(statement, "ALTER ROLE")) return NULL;
    void *node = statement_of(statement);
    return strncmp(server.nodeToString(node), type, sizeof type - 1) == 0 ? node : NULL;
}

static bool changes_password(const struct option *option)
{
    return strcmp(option->name, "password") == 0 || strcmp(option->name, "validUntil") == 0;
}

/*
 * A file from pg_dumpall sets the superuser's password, and then connects again with the former one. An error
 * would end its loading, so the rest of the statement runs. The original may belong to a cached plan.
 */
static void *without_password(void *statement, const struct alter_role *alter)
{
    const char *ours = getenv("AURORA_PAGEIN_SUPERUSER");
    if (!ours || !alter->options || strcmp(server.get_rolespec_name(alter->role), ours) != 0)
        return statement;
    struct list *rest = NULL;
    for (int i = 0; i < alter->options->length; i++)
        if (!changes_password(alter->options->elements[i]))
            rest = server.lappend(rest, server.copyObjectImpl(alter->options->elements[i]));
    if (rest && rest->length == alter->options->length) return statement;
    raise_error(LEVEL_WARNING, "01000",
                "the superuser's password is not changed, because \"aurora dev\" connects with it", NULL);
    void *copy = server.copyObjectImpl(statement);
    ((struct alter_role *) statement_of(copy))->options = rest;
    return copy;
}

static void utility(void *statement, const char *query, bool read_only, int context, void *params, void *env,
                    void *dest, void *completion)
{
    const struct alter_role *alter = as_alter_role(statement);
    if (alter && locks_out(alter))
        raise_error(
            LEVEL_ERROR, "0A000",
            "this role must keep LOGIN and SUPERUSER: the compute sends its WAL to storage through it",
            "To keep clients from using the role, remove its password or reject it in pg_hba.conf.");
    if (alter && getenv("AURORA_PAGEIN_KEEPS_PASSWORD")) statement = without_password(statement, alter);
    next_utility(statement, query, read_only, context, params, env, dest, completion);
}

void logins_join(void)
{
    pthread_atfork(NULL, after_fork, suspend_timeout);
    next_authentication = *server.ClientAuthentication_hook;
    *server.ClientAuthentication_hook = on_authentication;
    next_utility = hook_utility(utility);
}
