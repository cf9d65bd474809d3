/*
 * The library starts in two steps: it reads its environment when it is loaded, and joins the server when the
 * postmaster begins to listen.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "../agent/agent.h"
#include "../base/lost.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../base/trace.h"
#include "../buffers/discards.h"
#include "../buffers/lending.h"
#include "../cache/marks.h"
#include "../cache/sweep.h"
#include "../pool/pool.h"
#include "../sleep/postmaster.h"
#include "../sleep/session-state.h"
#include "../files/borrowed.h"
#include "../files/databases.h"
#include "../files/expected.h"
#include "../files/hints.h"
#include "../files/loan.h"
#include "../files/read-lsn.h"
#include "../files/small-maps.h"
#include "../wal/bulk-load-limit.h"
#include "../wal/commits.h"
#include "../wal/flushes.h"
#include "../wal/init-forks.h"
#include "../wal/messages.h"
#include "../wal/positions.h"
#include "../wal/posting-splits.h"
#include "../wal/segments.h"
#include "../wal/sequence-locks.h"
#include "../wal/slots.h"
#include "../wal/standbys.h"
#include "../wal/walgate.h"
#include "announced.h"
#include "../clients/certificate.h"
#include "copies.h"
#include "defaults.h"
#include "../clients/forwarded.h"
#include "last-buffers.h"
#include "../clients/logins.h"
#include "outbound.h"
#include "own-reads.h"
#include "prewarm.h"
#include "read-only.h"
#include "refusals.h"
#include "tablespaces.h"
#include "withheld.h"
#include "zero-pages.h"

static bool keeps_cache, borrows;

/*
 * Asks the kernel to stop this process when the daemon dies. A fork clears this, so backends are left to the
 * postmaster.
 */
static void end_with_parent(void)
{
    const char *on = getenv("AURORA_PDEATHSIG"), *pid = getenv("AURORA_PARENT_PID");
    if (!on || strcmp(on, "1") != 0 || !pid) return;
    pid_t parent = (pid_t) atol(pid);
    if (getppid() == parent) prctl(PR_SET_PDEATHSIG, SIGQUIT);
    /*
     * The daemon may have died before prctl. Our own children (archive commands) get here too, with a living
     * grandparent.
     */
    if (getppid() != parent && kill(parent, 0) < 0 && errno == ESRCH) _exit(1);
}

__attribute__((constructor)) static void start(void)
{
    ready();
    if (getenv("AURORA_PAGEIN_PROBE")) {
        static const char hello[] = "openaurora-pagein 1\n";
        _exit(real.write(1, hello, sizeof hello - 1) == (ssize_t) sizeof hello - 1 ? 0 : 1);
    }
    end_with_parent();
    outbound_configure();
    const char *maps = getenv("AURORA_PAGEIN_MAPS"), *data = getenv("AURORA_PAGEIN_DATA");
    const char *agent = getenv("AURORA_PAGEIN_SOCKET"), *timeout = getenv("AURORA_PAGEIN_TIMEOUT_MS");
    if (!maps || !data || !agent) return;
    if (paths_configure(maps, data) < 0) {
        complain("AURORA_PAGEIN_MAPS or AURORA_PAGEIN_DATA is too long");
        _exit(1); /* without maps, absent blocks would read as zeros */
    }
    if (databases_configure(maps) < 0) {
        complain("%s/databases: cannot be used: %s", maps, strerror(errno));
        _exit(1);
    }
    agent_configure(agent, timeout ? atoi(timeout) : 0);
    const char *sweeps = getenv("AURORA_PAGEIN_SWEEPS"), *sweeper = getenv("AURORA_PAGEIN_SWEEPER");
    if (sweeps && sweeps_configure(sweeps, sweeper != NULL) < 0) {
        complain("%s: cannot be used: %s", sweeps, strerror(errno));
        _exit(1);
    }
    if (sweeps && sweeper) _exit(sweep_main());
    if (read_lsn_configure() < 0) {
        complain("%s/read-lsn: cannot be used: %s", maps, strerror(errno));
        _exit(1);
    }
    const char *prewarm = getenv("AURORA_PAGEIN_PREWARM");
    if (prewarm) _exit(prewarm_main(prewarm));
    /* These are not for the prewarmer, which is to fill the disk. */
    borrows = borrowing_configure();
    bool drops_hints = getenv("AURORA_PAGEIN_DROPS_HINTS") != NULL;
    if (pool_configure(maps) || borrows || drops_hints) hints_configure(drops_hints);
    keeps_cache = getenv("AURORA_PAGEIN_KEEP") != NULL;
    const char *gate = getenv("AURORA_PAGEIN_WALGATE"), *keeper = getenv("AURORA_PARENT_PID");
    if (gate && walgate_configure(gate, keeper ? (pid_t) atol(keeper) : 0) < 0) {
        complain("%s: cannot be used: %s", gate, strerror(errno));
        _exit(1);
    }
    const char *activator = getenv("AURORA_PAGEIN_ACTIVATOR");
    if (activator && keeper && !postmaster_configure(activator, (pid_t) atol(keeper))) {
        complain("AURORA_PAGEIN_ACTIVATOR is too long");
        _exit(1);
    }
}

/*
 * Hooks into the server as a library in shared_preload_libraries would, but leaves that setting to the user.
 * When the postmaster begins to listen, those libraries are loaded and nothing has been forked yet, so every
 * process inherits the hooks.
 */
static void join(void)
{
    const char *missing = server_find_symbols();
    if (missing) {
        /* Continuing would acknowledge commits that no quorum has. */
        complain("could not start: this PostgreSQL does not export \"%s\"", missing);
        _exit(1);
    }
    const char *failure = bulk_load_limit_join();
    if (failure) {
        complain("could not start the limit on bulk loads: %s", failure);
        _exit(1);
    }
    init_forks_join();
    if (slots_join() < 0 || flushes_join() < 0 || posting_splits_join() < 0) {
        complain("could not start: PostgreSQL's table of built-in functions cannot be changed: %s",
                 strerror(errno));
        _exit(1);
    }
    if (positions_join() < 0 || standbys_join() < 0) {
        complain("could not start: no shared memory for the positions in the WAL: %s", strerror(errno));
        _exit(1);
    }
    if (lost_join() < 0 || expected_join() < 0 || small_maps_join() < 0 || segments_join() < 0) {
        complain("could not start: the server's files cannot be recorded: %s", strerror(errno));
        _exit(1);
    }
    server_joined = true;
    trace_join();
    zero_pages_return();
    defaults_join();
    commits_join();
    own_reads_join();
    messages_join();
    sequence_locks_join();
    lending_join();
    discards_join();
    refusals_join();
    outbound_join();
    read_only_join();
    withheld_join();
    tablespaces_join();
    logins_join();
    forwarded_join();
    certificate_join();
    session_state_join();
    copies_join();
    if (borrows) loans_join();
    if (keeps_cache) last_buffers_join();
    announced_join();
}

int listen(int fd, int backlog)
{
    ready();
    if (maps_active && !server_joined) join();
    return postmaster_listen(fd, backlog);
}
