/*
 * A standby promoted by PostgreSQL itself (pg_promote(), pg_ctl promote) would accept writes that never reach
 * the volume. Both methods create a file named "promote" and signal the postmaster, which looks for it with
 * stat(). So the server cannot create that file, and one created from outside is removed before it is seen.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <stddef.h>
#include <string.h>

#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "promote.h"

static bool is_promotion(const char *path)
{
    const char *rel = maps_active ? below_data_dir(path) : NULL;
    return rel && strcmp(rel, "promote") == 0;
}

static void say_how(void)
{
    complain("this standby cannot be promoted by PostgreSQL, because the volume would not know of it; use: "
             "aurora promote NAME");
}

bool refuses_promotion(const char *path)
{
    if (!is_promotion(path)) return false;
    say_how();
    errno = EPERM;
    return true;
}

bool takes_promotion(const char *path)
{
    if (!is_promotion(path)) return false;
    if (real.unlink(path) == 0) say_how();
    return true;
}
