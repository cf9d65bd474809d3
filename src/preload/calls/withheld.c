#define _GNU_SOURCE
#include "withheld.h"

#include <stdio.h>
#include <string.h>

#include "../base/server.h"

/* LOGICAL_SUBSCRIPTION of engine/copies/logical-state.ts. A branch or a promotion drops it. */
#define SUBSCRIPTION "aurora_follower"
#define INSUFFICIENT_PRIVILEGE "42501"
#define SERIALIZATION_FAILURE "40001"

static permission_hook next_check;

struct version {
    /* The transaction that wrote the relation's row of pg_class; 0 if there is none. */
    uint32_t xmin;
    bool is_withheld;
};

/* withholding() of compute/logical/schema/privileges.ts writes this list. */
static bool is_withheld(const struct tuple *row, void *columns)
{
    bool is_null;
    uint64_t value =
        server.SPI_getbinval((void *) row, columns, server.SPI_fnumber(columns, "relacl"), &is_null);
    if (is_null) return false;
    const struct access_list *list = server.pg_detoast_datum((void *) value);
    return list->dimensions == 1 && list->count == 1 && list->grantee == BOOTSTRAP_SUPERUSER &&
           list->privileges == PRIVILEGE_SELECT;
}

/* Without a snapshot, it is the newest version. */
static struct version version_of(uint32_t relation, void *snapshot)
{
    struct scan_key key;
    server.ScanKeyInit(&key, 1, STRATEGY_EQUAL, OID_EQUAL, relation);
    struct relation *catalog = server.table_open(PG_CLASS, ACCESS_SHARE_LOCK);
    void *scan = server.systable_beginscan(catalog, PG_CLASS_BY_OID, true, snapshot, 1, &key);
    const struct tuple *row = server.systable_getnext(scan);
    struct version found = {0, false};
    if (row) {
        memcpy(&found.xmin, row->header + T_XMIN, sizeof found.xmin);
        found.is_withheld = is_withheld(row, catalog->columns);
    }
    server.systable_endscan(scan);
    server.table_close(catalog, ACCESS_SHARE_LOCK);
    return found;
}

static void refuse(const char *sqlstate, const char *format, uint32_t relation, const char *hint)
{
    char message[256];
    snprintf(message, sizeof message, format, server.get_rel_name(relation));
    raise_error(LEVEL_ERROR, sqlstate, message, hint);
}

static bool reads_follower(void)
{
    return server.get_subscription_oid(SUBSCRIPTION, true) != 0 &&
           strcmp(server.GetConfigOption("session_replication_role", false, false), "replica") != 0;
}

/* Queries and COPY come here, with every relation that they name, or that their views and policies do. */
static bool check(void *range_table, struct list *relations, bool reports)
{
    /* All transactions of a follower's applications are read-only, so other servers' writers pay nothing. */
    for (int i = 0; *server.XactReadOnly && relations && i < relations->length; i++) {
        uint32_t relation = ((const struct permission *) relations->elements[i])->relation;
        if (relation < FIRST_USER_OID) continue;
        if (!reads_follower()) break;
        struct version now = version_of(relation, NULL);
        if (now.is_withheld)
            refuse(INSUFFICIENT_PRIVILEGE,
                   "permission denied for \"%s\", which main withholds at this moment", relation,
                   "Try again, or use a later moment. \"aurora follow status\" says why.");
        /* Copied rows are frozen, so an older snapshot would see them beside older rows of other tables. */
        if (server.ActiveSnapshotSet() && version_of(relation, server.GetActiveSnapshot()).xmin != now.xmin)
            refuse(
                SERIALIZATION_FAILURE,
                "could not serialize access to \"%s\", which main has changed since this snapshot was taken",
                relation, "Run the transaction again.");
    }
    return !next_check || next_check(range_table, relations, reports);
}

void withheld_join(void)
{
    next_check = *server.ExecutorCheckPerms_hook;
    *server.ExecutorCheckPerms_hook = check;
}
