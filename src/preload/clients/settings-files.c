#define _GNU_SOURCE
#include "settings-files.h"

#include <stdlib.h>
#include <string.h>

#include "../base/real.h"
#include "../base/server.h"

/*
 * The addresses are compared, and not the names: the directive leads to the same name, and must get the file
 * itself. A backend gets the file too, so pg_hba_file_rules shows only the user's rules.
 */
char *access_rules_for(const char *path)
{
    if (!server_joined || *server.IsUnderPostmaster) return NULL;
    if (path == *server.HbaFileName) return getenv("AURORA_PAGEIN_HBA");
    return path == *server.IdentFileName ? getenv("AURORA_PAGEIN_IDENT") : NULL;
}

/* The copy is removed when the user has corrected the files. */
FILE *settings_copy_for(const char *path)
{
    static const char original[] = "postgresql.conf";
    const char *copy = getenv("AURORA_PAGEIN_FALLBACK"), *slash = copy ? strrchr(copy, '/') : NULL;
    if (!slash) return NULL;
    size_t directory = slash + 1 - copy;
    if (strncmp(path, copy, directory) != 0 || strcmp(path + directory, original) != 0) return NULL;
    return real.fopen(copy, "r");
}
