#define _GNU_SOURCE
#include "bulk-load-limit.h"

#include <errno.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#include "../base/server.h"
#include "safe-point.h"
#include "walgate.h"

#define SECOND 1000000000ull
/*
 * The WAL that a process may write regardless of the rate limit: bytes per second, and in one burst. The
 * small transactions of a busy session stay below this.
 */
#define FREE_RATE (1u << 20)
#define FREE_BYTES (1u << 20)
/*
 * A load flushes its WAL in steps, several per window, so that the quorum has work while the next step is
 * written. A small transaction is less than one step.
 */
#define STEPS_OF_WINDOW 4
#define STEP_BYTES_MIN (32u << 10)
/* The kernel rounds this up to its tick. */
#define TIMER_US 1000
/*
 * A load that is ahead of the quorum may write many windows in one tick. So after a wait it is checked
 * sooner, at doubling intervals.
 */
#define RECHECK_US_MIN 100
#define RECHECK_US_MAX 3200
/*
 * So is an index build while the window is narrow, which means that the quorum is slow or its rate unknown.
 */
#define RECHECK_US_INDEX 200
#define NARROW_BYTES (512u << 10)
/*
 * So is all work while the quorum is known to accept less than 1 MB/s: one tick's WAL would keep it busy for
 * a second.
 */
#define RECHECK_US_SLOW 400
#define SLOW_BYTES (256u << 10)
/* A wait checks again after an eighth of its duration so far, within these bounds. */
#define PAUSE_NS_MIN (SECOND / 4000)
#define PAUSE_NS_MAX (SECOND / 100)
/* The longest single wait for the rate limit. The daemon computes a new rate only when WAL arrives. */
#define TURN_NS_MAX SECOND
/* A reservation may start this far in the past, so the time spent producing the WAL counts towards it. */
#define SLACK_NS (SECOND / 50)
/* A quorum that accepts nothing for this long is considered unavailable. */
#define AWAY_NS (2 * SECOND)

/*
 * Shared by all processes: the time at which all WAL reserved so far will have been written at the daemon's
 * rate.
 */
static uint64_t *booked_until;
/* This process's WAL byte count when it was last checked against the window, and against the rate. */
static volatile uint64_t in_window, in_rate;
/* Only processes that run transactions are limited, and only they have the timer. */
static volatile sig_atomic_t has_timer, has_recheck, is_visiting, recheck_us = RECHECK_US_MAX;
static timer_t recheck;

static uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t) now.tv_sec * SECOND + (uint64_t) now.tv_nsec;
}

static uint64_t logged_bytes(void) { return server.pgWalUsage->bytes; }

static bool has_step_for_window(void)
{
    uint64_t window = walgate_window(), bytes = logged_bytes() - in_window;
    return window != 0 && bytes >= STEP_BYTES_MIN && bytes >= window / STEPS_OF_WINDOW;
}

static bool has_step_for_rate(void)
{
    return walgate_rate() != 0 && logged_bytes() - in_rate >= STEP_BYTES_MIN;
}

/*
 * Sleeps briefly within a wait that began at `since`. Returns false if the wait must end because PostgreSQL
 * has an interrupt to handle.
 */
static bool pause_in_wait(uint64_t since)
{
    static uint32_t event;
    if (*server.InterruptPending) return false;
    uint64_t ns = (now_ns() - since) / 8;
    if (ns >= PAUSE_NS_MAX && server_is_orphan()) quick_exit(1); /* the WAL will never be durable */
    struct timespec pause = {0, (long) (ns < PAUSE_NS_MIN   ? PAUSE_NS_MIN
                                        : ns < PAUSE_NS_MAX ? ns
                                                            : PAUSE_NS_MAX)};
    if (event == 0) event = server.WaitEventExtensionNew("AuroraBulkLoad");
    **server.my_wait_event_info = event;
    nanosleep(&pause, NULL);
    return true;
}

/* Waits until another step like the last one fits into the window. Returns whether it had to wait. */
static bool keep_to_window(void)
{
    /* The durable LSN at which this process is waiting, and since when; 0 once it can continue. */
    static uint64_t stuck_at, stuck_since;
    uint64_t end = *server.XactLastRecEnd, step = logged_bytes() - in_window, since = now_ns();
    /*
     * On its own, PostgreSQL lets up to a segment accumulate, which the next commit would have to wait for.
     */
    server.XLogFlush(end);
    bool has_waited = false;
    for (;; has_waited = true) {
        uint64_t window = walgate_window(), durable = walgate_durable();
        /* A step may be one record. */
        uint64_t in_flight = end - durable > step ? end - durable : step;
        if (window == 0 || end <= durable || in_flight + step <= window) {
            stuck_since = 0;
            break;
        }
        if (stuck_since == 0 || durable != stuck_at) stuck_at = durable, stuck_since = now_ns();
        /* A query that only prunes pages must be able to continue without a quorum. */
        if (now_ns() - stuck_since >= AWAY_NS && server.GetTopTransactionIdIfAny() == 0) break;
        if (!pause_in_wait(since)) return true;
    }
    in_window = logged_bytes();
    return has_waited;
}

/* WAL that this process has written since the last call, beyond its free allowance. */
static uint64_t beyond_free(uint64_t now)
{
    static uint64_t looked_at;
    static double credit;
    uint64_t written = logged_bytes() - in_rate;
    in_rate += written;
    credit += (double) (now - looked_at) / SECOND * FREE_RATE;
    if (credit > FREE_BYTES) credit = FREE_BYTES;
    looked_at = now;
    credit -= (double) written;
    if (credit >= 0) return 0;
    uint64_t beyond = (uint64_t) -credit;
    credit = 0;
    return beyond;
}

/* Reserves the time that these bytes take, after the reservations of other processes. Returns its end. */
static uint64_t book(uint64_t bytes, uint64_t rate, uint64_t now)
{
    uint64_t takes = (uint64_t) ((double) bytes / (double) rate * SECOND);
    uint64_t begin, until = __atomic_load_n(booked_until, __ATOMIC_RELAXED);
    do begin = until + SLACK_NS > now ? until : now - SLACK_NS;
    while (!__atomic_compare_exchange_n(booked_until, &until, begin + takes, false, __ATOMIC_RELAXED,
                                        __ATOMIC_RELAXED));
    return begin + takes;
}

static void keep_to_rate(void)
{
    uint64_t rate = walgate_rate(), since = now_ns(), beyond = beyond_free(since);
    if (rate == 0 || beyond == 0) return;
    uint64_t until = book(beyond, rate, since);
    if (until > since + TURN_NS_MAX) until = since + TURN_NS_MAX;
    while (walgate_rate() != 0 && now_ns() < until && pause_in_wait(since)) continue;
}

/* Zero cancels it. Safe in a signal handler, and preserves errno. */
static void set_recheck(int us)
{
    int saved = errno;
    if (has_recheck) timer_settime(recheck, 0, &(struct itimerspec){.it_value.tv_nsec = us * 1000L}, NULL);
    errno = saved;
}

static void recheck_in(int us) { set_recheck(recheck_us = us); }

/* Autovacuum is left out: the signal would cut its pauses short. */
static bool is_quorum_slow(void)
{
    return has_timer && walgate_window() != 0 && walgate_window() < SLOW_BYTES &&
           *server.MyBackendType != server_major->autovacuum_worker;
}

/*
 * A process that waits for others needs no recheck. An index build can WAL two records of 256 KiB within
 * RECHECK_US_SLOW.
 */
static void plan_recheck(void)
{
    uint32_t event = **server.my_wait_event_info;
    if (event != 0 && event >> 24 != WAIT_CLASS_IO) return;
    if (is_quorum_slow())
        recheck_in(server.InSecurityRestrictedOperation() ? RECHECK_US_MIN : RECHECK_US_SLOW);
    else if (recheck_us < RECHECK_US_MAX) recheck_in(2 * recheck_us);
}

static void visit(void *unused)
{
    (void) unused;
    int saved = errno;
    bool has_waited = false;
    /*
     * Do not wait after a commit, whose reply is due, or while reading from the client, where a cancel could
     * not end the wait.
     */
    if (*server.XactLastRecEnd != 0 && *server.QueryCancelHoldoffCount == 0) {
        uint32_t event = **server.my_wait_event_info;
        is_visiting = true;
        has_waited = has_step_for_window() && keep_to_window();
        if (has_step_for_rate()) keep_to_rate();
        else if (walgate_rate() == 0)
            __atomic_store_n(booked_until, 0, __ATOMIC_RELAXED); /* drop reservations at an earlier rate */
        is_visiting = false;
        **server.my_wait_event_info = event;
    }
    if (has_waited) recheck_in(RECHECK_US_MIN);
    else plan_recheck();
    errno = saved;
}

static void check_for_step(void)
{
    if (walgate_rate() == 0) in_rate = logged_bytes();
    if (has_step_for_window() || has_step_for_rate()) safe_point_request();
}

static void on_timer(int signal)
{
    (void) signal;
    if (is_visiting) return; /* a request would end its wait */
    check_for_step();
    plan_recheck();
}

/*
 * GIN, GiST and SP-GiST build a whole index without WAL, and then log its pages at memory speed with no
 * system call in between.
 */
static bool may_log_in_a_burst(void)
{
    uint64_t window = walgate_window();
    /* PostgreSQL builds indexes with the restricted rights of their owner. */
    return window != 0 && window <= NARROW_BYTES && server.InSecurityRestrictedOperation() &&
           server_waits_for("DataFileExtend");
}

void limit_bulk_load(void)
{
    if (!has_timer || is_visiting) return;
    check_for_step();
    if (recheck_us > RECHECK_US_INDEX && may_log_in_a_burst()) recheck_in(RECHECK_US_INDEX);
}

void bulk_load_limit_waits(bool begins)
{
    if (is_quorum_slow()) set_recheck(begins ? 0 : RECHECK_US_SLOW);
}

/*
 * The first timer counts only time in user mode, so it wakes no process and interrupts no system call. A fork
 * inherits neither timer.
 */
static void start_timer(void)
{
    static const struct itimerval every = {{0, TIMER_US}, {0, TIMER_US}};
    struct sigevent by_signal = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGVTALRM};
    has_recheck = setitimer(ITIMER_VIRTUAL, &every, NULL) == 0 &&
                  timer_create(CLOCK_MONOTONIC, &by_signal, &recheck) == 0;
    if (!has_recheck) complain("could not start the timers that slow bulk loads: %s", strerror(errno));
    has_timer = true;
    plan_recheck(); /* the first statement may arrive without a wait */
}

/*
 * A commit that has waited for the quorum leaves no WAL in flight. The WAL of transactions that have not
 * waited accumulates, beyond the free rate.
 */
static void on_transaction(int event, void *arg)
{
    static uint64_t ended_at;
    (void) arg;
    if (event != XACT_COMMIT && event != XACT_PREPARE && event != XACT_ABORT) return;
    if (!has_timer) start_timer(); /* every process that can write has a transaction while it starts */
    /* An error may have interrupted a visit. */
    is_visiting = false;
    recheck_us = RECHECK_US_MAX;
    uint64_t forgiven = logged_bytes() - in_window;
    if (event == XACT_ABORT || *server.synchronous_commit == COMMIT_OFF) {
        uint64_t now = now_ns(), allowed = (uint64_t) ((double) (now - ended_at) / SECOND * FREE_RATE);
        if (allowed < forgiven) forgiven = allowed;
        ended_at = now;
    }
    in_window += forgiven;
}

const char *bulk_load_limit_join(void)
{
    if (!walgate_active()) return NULL;
    if (!safe_point_join(visit)) return "this PostgreSQL handles its interrupts in an unknown way";
    void *shared =
        mmap(NULL, sizeof *booked_until, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    struct sigaction action = {.sa_handler = on_timer, .sa_flags = SA_RESTART | SA_ONSTACK};
    if (shared == MAP_FAILED || sigaction(SIGVTALRM, &action, NULL) < 0) return strerror(errno);
    booked_until = shared;
    server.RegisterXactCallback(on_transaction, NULL);
    return NULL;
}
