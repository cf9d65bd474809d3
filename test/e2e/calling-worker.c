/*
 * A library for shared_preload_libraries that calls 127.0.0.1:PORT as an extension calls a web service: from
 * a background worker, once at each start, and from the function call_out(). The declarations that it needs
 * are made by hand, because a PostgreSQL may be installed without its headers.
 */
#include <arpa/inet.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <unistd.h>

struct magic {
    int len, version, funcmaxargs, indexmaxkeys, namedatalen, float8byval;
    char abi_extra[32];
#if MAJOR >= 18
    const char *name, *module_version;
#endif
};

struct worker {
    char name[96], type[96];
    int flags, start_time, restart_time;
    char library[1024], function[96];
    uintptr_t argument;
    char extra[128];
    int notify_pid;
};

enum { SHMEM_ACCESS = 1, CONSISTENT_STATE = 1, NEVER_RESTART = -1, ERROR = 21 };

extern void RegisterBackgroundWorker(struct worker *worker);
extern bool errstart(int level, const char *domain);
extern int errmsg_internal(const char *format, ...);
extern void errfinish(const char *file, int line, const char *function);

static bool call(void)
{
    struct sockaddr_in address = {AF_INET, htons(PORT), {htonl(INADDR_LOOPBACK)}, {0}};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    bool is_done = connect(fd, (struct sockaddr *) &address, sizeof address) == 0;
    close(fd);
    return is_done;
}

/* The file tells the test that the worker has had its turn. */
void work(void)
{
    bool is_done = call();
    FILE *file = fopen("pg_stat_tmp/called", "w");
    fputs(is_done ? "connected" : "refused", file);
    fclose(file);
}

uintptr_t call_out(void)
{
    if (!call() && errstart(ERROR, NULL)) {
        errmsg_internal("the service is not available");
        errfinish(__FILE__, __LINE__, __func__);
    }
    return 0;
}

const int *pg_finfo_call_out(void)
{
    static const int api_version = 1;
    return &api_version;
}

void _PG_init(void)
{
    static struct worker worker = {"caller",      "caller", SHMEM_ACCESS, CONSISTENT_STATE,
                                   NEVER_RESTART, LIBRARY,  "work"};
    RegisterBackgroundWorker(&worker);
}

const struct magic *Pg_magic_func(void)
{
    static const struct magic magic = {sizeof magic, MAJOR * 100, 100, 32, 64, 1, "PostgreSQL"};
    return &magic;
}
