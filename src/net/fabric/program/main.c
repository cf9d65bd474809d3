/* The command line of the fabric program (fabric.h). */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "reader.h"
#include "server.h"

/* Registered memory counts as locked. */
static void allow_locked_memory(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_MEMLOCK, &limit) < 0) return;
    limit.rlim_cur = limit.rlim_max;
    setrlimit(RLIMIT_MEMLOCK, &limit);
}

int main(int argc, char **argv)
{
    const char *pool = getenv("POOL_FILE");
    bool serves = argc == 5 && pool && strcmp(argv[1], "serve") == 0;
    if (!serves && !(argc == 8 && strcmp(argv[1], "read") == 0)) die("this program is run by the daemons");
    struct address address = {argv[2], argv[3], argv[4]};
    uint8_t secret[SECRET_BYTES];
    if (read(STDIN_FILENO, secret, sizeof secret) != sizeof secret) die("no secret on standard input");
    signal(SIGPIPE, SIG_IGN);
    setvbuf(stdout, NULL, _IOLBF, 0);
    allow_locked_memory();
    if (serves) serve(address, secret, pool);
    else answer_sessions(address, secret, argv[5], (struct timing){atoi(argv[6]), atoi(argv[7])});
    _exit(0);
}
