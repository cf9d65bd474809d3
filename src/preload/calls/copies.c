#define _GNU_SOURCE
#include "copies.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "../agent/agent.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../files/copy-table.h"
#include "../wal/walgate.h"

/* Special LSNs that tell the agent that a copy has begun or failed, and so has no record. */
enum { COPY_BEGUN = 0, COPY_FAILED = 1 };

static utility_hook next_utility;
/* The statement that this process is running. */
static enum { OTHER_STATEMENT, CREATES_DATABASE, DROPS_DATABASE } running;
/* The new directory, and whether its template has yet to be listed. */
static char target[DIRECTORY_BYTES];
static bool awaits_files;
/* A file of the new database, once the agent knows of the copy. */
static char announced[PATH_MAX];

static bool tell(uint64_t lsn)
{
    char why[512] = "";
    if (agent_copied(announced, lsn, why, sizeof why) == 0) return true;
    complain("%s: blocks of a new database cannot be left in storage: %s", announced, why);
    return false;
}

/* Returns the path below the data directory if it is a database's directory, or else NULL. */
static const char *database_directory(const char *path, struct place *place)
{
    const char *rel = server_joined ? mappable(path) : NULL;
    size_t length = rel ? place_of(rel, place) : 0;
    return length > 0 && rel[length] == '\0' && length < DIRECTORY_BYTES ? rel : NULL;
}

void copy_directory_made(const char *path)
{
    struct place place;
    const char *rel = running == CREATES_DATABASE ? database_directory(path, &place) : NULL;
    awaits_files = rel != NULL;
    if (rel) strcpy(target, rel);
}

enum listing_use listing_use_of(const char *path)
{
    struct place place, made;
    if (running == OTHER_STATEMENT || !database_directory(path, &place)) return LISTS_OTHERWISE;
    if (running == DROPS_DATABASE) return LISTS_TO_DROP;
    /* After a failure, PostgreSQL removes the new directories. */
    if (place_of(target, &made) > 0 && made.db == place.db) return LISTS_OTHERWISE;
    if (!awaits_files) return LISTS_TO_TEST;
    awaits_files = false;
    if (announced[0]) return LISTS_TO_COPY;
    snprintf(announced, sizeof announced, "%s/1", target);
    if (tell(COPY_BEGUN)) return LISTS_TO_COPY;
    running = OTHER_STATEMENT;
    return LISTS_OTHERWISE;
}

const char *copy_target(void) { return target; }

int rmdir(const char *path)
{
    char maps[PATH_MAX];
    struct place place;
    ready();
    if (real.rmdir(path) < 0) return -1;
    const char *rel = database_directory(path, &place);
    if (!rel) return 0;
    copy_remove(place);
    /* A copy that was never used has none. */
    if (map_path(maps, rel) == 0) real.rmdir(maps);
    return 0;
}

/* Tells the agent the outcome of the copy, before any session can use the new database. */
static void on_transaction(int event, void *arg)
{
    (void) arg;
    bool is_shared = running == CREATES_DATABASE;
    running = OTHER_STATEMENT;
    target[0] = '\0';
    awaits_files = false;
    if (!announced[0]) return;
    if (event == XACT_PRE_COMMIT && is_shared) {
        server.XLogFlush(*server.XactLastRecEnd);
        if (!tell(*server.XactLastRecEnd))
            raise_error(LEVEL_ERROR, "58030",
                        "could not copy the database: the compute's daemon does not answer",
                        "See \"aurora status\".");
    } else tell(COPY_FAILED);
    announced[0] = '\0';
}

static bool has_strategy(const struct list *options)
{
    for (int i = 0; options && i < options->length; i++)
        if (strcmp(options->elements[i]->name, "strategy") == 0) return true;
    return false;
}

/* A prepared statement may be executed again, so a copy of it is modified. */
static void *with_strategy(void *planned)
{
    void *copy = server.copyObjectImpl(planned);
    struct create_database *create = statement_of(copy);
    if (has_strategy(create->options)) return planned;
    create->options =
        server.lappend(create->options, server.makeDefElem("strategy", server.makeString("file_copy"), -1));
    return copy;
}

static void utility(void *statement, const char *query, bool read_only, int context, void *params, void *env,
                    void *dest, void *completion)
{
    if (statement_is(statement, "CREATE DATABASE")) {
        statement = with_strategy(statement);
        /* Without the gate, the WAL does not go to storage. */
        if (walgate_active()) running = CREATES_DATABASE;
    } else if (statement_is(statement, "DROP DATABASE")) running = DROPS_DATABASE;
    next_utility(statement, query, read_only, context, params, env, dest, completion);
}

void copies_join(void)
{
    copy_table_join();
    next_utility = hook_utility(utility);
    server.RegisterXactCallback(on_transaction, NULL);
}
