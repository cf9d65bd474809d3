/*
 * Makes CREATE DATABASE copy files unless the statement names a strategy. PostgreSQL's default writes every
 * page of the template to the WAL: several megabytes that three storage nodes would store and replay. With
 * file_copy it logs only the fact, and storage copies its own pages. The usual cost, two checkpoints, is
 * small when nothing is synced to disk and no full pages are logged.
 *
 * If the compute's disk is too small, blocks that storage has are left out of the copy. They are REMOTE in
 * the new files, and are read as of the copy's record or later. A compute with enough free space copies
 * everything, so that the first session need not wait for storage to make its own copy.
 */
#define _GNU_SOURCE
#include "copies.h"

#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../agent/agent.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../cache/marks.h"
#include "blocks.h"

/* Special LSNs that tell the agent that a copy has begun or failed, and so has no record. */
enum { COPY_BEGUN = 0, COPY_FAILED = 1 };

static utility_hook next_utility;
static bool may_skip;
static int target = -1;
/* A file of the new database, once the agent knows of the copy. */
static char announced[PATH_MAX];

static bool tell(uint64_t lsn)
{
    char why[512] = "";
    if (agent_copied(announced, lsn, why, sizeof why) == 0) return true;
    complain("%s: blocks of a new database cannot be left in storage: %s", announced, why);
    return false;
}

void copy_created(int fd) { target = fd; }

static bool is_stored(const struct tracked *t, uint32_t block)
{
    return state_of(t, block) == REMOTE || state_of(t, block) == PRESENT;
}

ssize_t copy_skip(int fd, size_t size)
{
    if (may_skip && map_marks(target) < 0) return -1;
    const struct tracked *from = tracked(fd), *to = tracked(target);
    struct stat st;
    if (!may_skip || !to || !file_may_leave(to->rel) || sweeps() == 0 || !server_waits_for("CopyFileRead") ||
        strcmp(basename(from->rel), basename(to->rel)) != 0)
        return (ssize_t) size;
    if (!announced[0]) {
        snprintf(announced, sizeof announced, "%s", to->rel);
        if (!(may_skip = tell(COPY_BEGUN))) return (ssize_t) size;
    }
    off_t at = real.lseek(fd, 0, SEEK_CUR);
    if (at < 0 || fstat(fd, &st) < 0) return -1;
    if (at % BLOCK_SIZE != 0 || st.st_size % BLOCK_SIZE != 0 || at >= st.st_size) return (ssize_t) size;

    struct range rest = blocks_of(from, at, (size_t) (st.st_size - at)), stored = {rest.first, rest.first};
    while (stored.end < rest.end && is_stored(from, stored.end)) stored.end++;
    if (stored.first < stored.end) {
        at = (off_t) stored.end * BLOCK_SIZE;
        if (append_remote(to, target, stored) < 0 || real.lseek(fd, at, SEEK_SET) < 0 ||
            real.lseek(target, at, SEEK_SET) < 0)
            return -1;
    }
    for (uint32_t n = 1; stored.end + n < rest.end && (size_t) n * BLOCK_SIZE < size; n++)
        if (is_stored(from, stored.end + n)) return (ssize_t) n * BLOCK_SIZE;
    return (ssize_t) size;
}

/* Tells the agent the outcome of the copy, before any session can use the new database. */
static void on_transaction(int event, void *arg)
{
    (void) arg;
    bool skipped = may_skip;
    may_skip = false;
    if (!announced[0]) return;
    if (event == XACT_PRE_COMMIT && skipped) {
        server.XLogFlush(*server.XactLastRecEnd);
        if (!tell(*server.XactLastRecEnd))
            raise_error(LEVEL_ERROR, "58030",
                        "could not copy the database: the compute's daemon does not answer",
                        "See \"aurora status\".");
    } else tell(COPY_FAILED);
    announced[0] = '\0';
}

static bool is_create_database(void *statement)
{
    return statement &&
           strcmp(server.GetCommandTagName(server.CreateCommandTag(statement)), "CREATE DATABASE") == 0;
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
    if (!is_create_database(create) || has_strategy(create->options)) return planned;
    create->options =
        server.lappend(create->options, server.makeDefElem("strategy", server.makeString("file_copy"), -1));
    return copy;
}

static void utility(void *statement, const char *query, bool read_only, int context, void *params, void *env,
                    void *dest, void *completion)
{
    if (is_create_database(statement)) {
        statement = with_strategy(statement);
        may_skip = true;
    }
    next_utility(statement, query, read_only, context, params, env, dest, completion);
}

void copies_join(void)
{
    next_utility = hook_utility(utility);
    server.RegisterXactCallback(on_transaction, NULL);
}
