#define _GNU_SOURCE
#include "session-state.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"

struct name {
    struct name *next;
    /* Whether it exists as of the last commit, and whether it will if the current transaction commits. */
    bool exists, will_exist;
    char text[];
};

static struct names {
    const char *kind;
    struct name *first;
    bool is_marked;
} channels = {.kind = "listen"}, cursors = {.kind = "cursor"};

static utility_hook next_utility;

static void mark(struct names *names, bool wanted)
{
    char name[64], path[PATH_MAX];
    if (names->is_marked == wanted) return;
    snprintf(name, sizeof name, "session.%d.%s", getpid(), names->kind);
    if (map_path(path, name) == 0 && (wanted ? make_sparse(path, 0) : real.unlink(path)) == 0)
        names->is_marked = wanted;
    else complain("%s: could not be %s: %s", name, wanted ? "created" : "removed", strerror(errno));
}

static void unmark(void)
{
    mark(&channels, false);
    mark(&cursors, false);
}

static void add(struct names *names, const char *text)
{
    static bool unmarks_at_exit;
    if (!unmarks_at_exit) unmarks_at_exit = atexit(unmark) == 0;
    struct name *name = names->first;
    while (name && strcmp(name->text, text) != 0) name = name->next;
    if (!name) {
        name = calloc(1, sizeof *name + strlen(text) + 1);
        if (!name) raise_error(LEVEL_ERROR, "53200", "out of memory", NULL);
        strcpy(name->text, text);
        name->next = names->first;
        names->first = name;
    }
    name->will_exist = true;
}

/* NULL means all channels. A savepoint may still be rolled back, and it is safer to stay awake. */
static void unlisten(const char *text)
{
    if (server.IsSubTransaction()) return;
    for (struct name *name = channels.first; name; name = name->next)
        if (!text || strcmp(name->text, text) == 0) name->will_exist = false;
}

static void settle(struct names *names, bool is_commit)
{
    for (struct name **link = &names->first, *name; (name = *link);) {
        name->exists = name->will_exist = is_commit ? name->will_exist : name->exists;
        if (name->exists) link = &name->next;
        else {
            *link = name->next;
            free(name);
        }
    }
    mark(names, names->first != NULL);
}

static void on_transaction(int event, void *unused)
{
    (void) unused;
    if (event != XACT_COMMIT && event != XACT_ABORT) return;
    /* By the time of this event, a commit has closed all cursors but those WITH HOLD. */
    for (struct name *name = cursors.first; name; name = name->next)
        name->will_exist = server.GetPortalByName(name->text) != NULL;
    settle(&cursors, event == XACT_COMMIT);
    settle(&channels, event == XACT_COMMIT);
}

static void utility(void *statement, const char *query, bool read_only, int context, void *params, void *env,
                    void *dest, void *completion)
{
    const struct naming *naming = statement_of(statement);
    if (statement_is(statement, "LISTEN")) add(&channels, naming->name);
    else if (statement_is(statement, "DECLARE CURSOR")) add(&cursors, naming->name);
    else if (statement_is(statement, "UNLISTEN")) unlisten(naming->name);
    else if (statement_is(statement, "DISCARD ALL")) unlisten(NULL);
    next_utility(statement, query, read_only, context, params, env, dest, completion);
}

void session_state_join(void)
{
    next_utility = hook_utility(utility);
    server.RegisterXactCallback(on_transaction, NULL);
}
