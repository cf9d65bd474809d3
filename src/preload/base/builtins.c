#define _GNU_SOURCE
#include "builtins.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "real.h"
#include "server.h"

/*
 * Returns the protection of an address, or -1 with errno. The linker may put the table on a page with code or
 * with variables.
 */
static int protection_of(uintptr_t address)
{
    FILE *maps = real.fopen("/proc/self/maps", "re");
    if (!maps) return -1;
    unsigned long begin, end;
    char mode[5];
    int protection = -1;
    while (protection < 0 && fscanf(maps, "%lx-%lx %4s%*[^\n]", &begin, &end, mode) == 3)
        if (begin <= address && address < end)
            protection = PROT_READ | (mode[1] == 'w' ? PROT_WRITE : 0) | (mode[2] == 'x' ? PROT_EXEC : 0);
    fclose(maps);
    if (protection < 0) errno = EFAULT;
    return protection;
}

/* The table is read-only. The page that is modified here is this process's private copy. */
static int store(sql_function *place, sql_function value)
{
    uintptr_t size = (uintptr_t) sysconf(_SC_PAGESIZE);
    void *page = (void *) ((uintptr_t) place / size * size);
    int protection = protection_of((uintptr_t) place);
    if (protection < 0 || mprotect(page, size, protection | PROT_WRITE) < 0) return -1;
    *place = value;
    return mprotect(page, size, protection);
}

int replace_builtin(const char *name, sql_function replacement, sql_function *original)
{
    for (struct builtin *one = server.fmgr_builtins; one < server.fmgr_builtins + *server.fmgr_nbuiltins;
         one++) {
        if (strcmp(one->name, name) != 0) continue;
        *original = one->function;
        return store(&one->function, replacement);
    }
    errno = ENOENT;
    return -1;
}
