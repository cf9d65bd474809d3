#define _GNU_SOURCE
#include "databases.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "../agent/agent.h"
#include "../base/real.h"
#include "../base/server.h"

#define MAGIC 0x4450414fu /* OAPD */

/* The sorted list that database-directories.ts writes. It is followed by one state byte per entry. */
struct databases {
    uint32_t magic, count;
    struct place at[];
};

/* The agent writes the states. */
enum { WAITING = 0 };

static const struct databases *list;
static const uint8_t *states;

int databases_configure(const char *maps)
{
    char path[PATH_MAX];
    struct stat st;
    if (snprintf(path, sizeof path, "%s/databases", maps) >= (int) sizeof path) {
        errno = ENAMETOOLONG;
        return -1;
    }
    int fd = real.open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return errno == ENOENT ? 0 : -1;
    const struct databases *mapped = MAP_FAILED;
    if (fstat(fd, &st) == 0) mapped = mmap(NULL, (size_t) st.st_size, PROT_READ, MAP_SHARED, fd, 0);
    int saved = errno;
    real.close(fd);
    errno = saved;
    if (mapped == MAP_FAILED) return -1;
    size_t states_at = sizeof *mapped + mapped->count * sizeof mapped->at[0];
    if (mapped->magic != MAGIC || (size_t) st.st_size != states_at + mapped->count) {
        errno = EPROTO;
        return -1;
    }
    states = (const uint8_t *) mapped + states_at;
    list = mapped;
    return 0;
}

size_t place_of(const char *rel, struct place *place)
{
    int end = 0;
    if (strncmp(rel, "global", 6) == 0) {
        *place = (struct place){GLOBAL_TABLESPACE, 0};
        end = 6;
    } else if (sscanf(rel, "base/%u%n", &place->db, &end) == 1) place->spc = DEFAULT_TABLESPACE;
    else if (sscanf(rel, "pg_tblspc/%u/PG_%*[^/]/%u%n", &place->spc, &place->db, &end) != 2) return 0;
    return rel[end] == '/' || rel[end] == '\0' ? (size_t) end : 0;
}

/* Returns the index of the first entry that is not less than `place`. */
static size_t lower_bound(struct place place)
{
    size_t low = 0, high = list->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        const struct place *at = &list->at[middle];
        if (at->spc < place.spc || (at->spc == place.spc && at->db < place.db)) low = middle + 1;
        else high = middle;
    }
    return low;
}

bool database_waits(size_t i) { return __atomic_load_n(&states[i], __ATOMIC_ACQUIRE) == WAITING; }

int database_ready(const char *rel, size_t length, struct place place)
{
    char name[PATH_MAX], why[512] = "";
    size_t i = list ? lower_bound(place) : 0;
    if (!list || i == list->count || list->at[i].spc != place.spc || list->at[i].db != place.db) return 0;
    if (!database_waits(i)) return 1;
    snprintf(name, sizeof name, "%.*s", (int) length, rel);
    if (agent_make_directory(name, why, sizeof why) == 0) return 1;
    int reason =
        errno == HISTORY_GONE ? HISTORY_GONE : EIO; /* never "not found", which PostgreSQL would believe */
    complain("%s: could not create this directory, whose files are in storage: %s", name, why);
    errno = reason;
    return -1;
}

struct places databases_below(const char *rel)
{
    struct places none = {0, 0};
    uint32_t spc = DEFAULT_TABLESPACE;
    int end = 4;
    if (!list || server_starts()) return none;
    if (strncmp(rel, "base", 4) != 0 &&
        (sscanf(rel, "pg_tblspc/%u/PG_%*[^/]%n", &spc, &end) != 1 || end == 4))
        return none;
    if (rel[(size_t) end + strspn(rel + end, "/")] != '\0') return none;
    return (struct places){lower_bound((struct place){spc, 0}), lower_bound((struct place){spc + 1, 0})};
}

size_t database_named(struct places among, const char *name)
{
    char *end;
    unsigned long db = strtoul(name, &end, 10);
    if (*name < '1' || *name > '9' || *end != '\0' || among.first == among.end) return SIZE_MAX;
    size_t i = lower_bound((struct place){list->at[among.first].spc, (uint32_t) db});
    return i < among.end && list->at[i].db == db ? i : SIZE_MAX;
}

void database_name(size_t i, char *out, size_t size) { snprintf(out, size, "%u", list->at[i].db); }
