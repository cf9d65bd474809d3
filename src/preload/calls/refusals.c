#define _GNU_SOURCE
#include "refusals.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "copies.h"

#define NOT_SUPPORTED "0A000"

static access_hook next_access;

/*
 * Refuses pg_backup_start(): an outside program that copies the files would find zeros wherever a block is
 * still in storage. pg_basebackup is not affected, because the server reads the files for it.
 */
static void on_access(int access, unsigned class_id, unsigned object_id, int sub_id, void *arg)
{
    if (next_access) next_access(access, class_id, object_id, sub_id, arg);
    if (access != ACCESS_FUNCTION_EXECUTE || object_id != PG_BACKUP_START) return;
    raise_error(LEVEL_ERROR, NOT_SUPPORTED,
                "a copy of the data directory is not a backup here: most pages are in storage and read as "
                "zeros in the files",
                "Use pg_basebackup -X stream, which reads them through the server, or pg_dump.");
}

void refuse_masked_backup(void)
{
    static const char command[] = "BASE_BACKUP";
    if (!server_joined || !*server.am_walsender || !getenv("AURORA_PAGEIN_MASKED")) return;
    const char *query = *server.debug_query_string;
    if (!query || strncmp(query + strspn(query, " \t\n\r\f\v"), command, sizeof command - 1) != 0) return;
    /* The cleanup after the error may list directories, too. */
    *server.debug_query_string = NULL;
    raise_error(LEVEL_ERROR, NOT_SUPPORTED,
                "a base backup of a masked branch would contain the rows from before its init SQL",
                "Use pg_dump, which reads only the present rows.");
}

void refusals_join(void)
{
    next_access = *server.object_access_hook;
    *server.object_access_hook = on_access;
}

/*
 * CREATE TABLESPACE with a location creates LOCATION/PG_<major>_<catalog version> before its link and before
 * anything is logged (create_tablespace_directories, tablespace.c), so a failure here is an ordinary error.
 * Storage could not replay the record, and a new data directory would not have the link. Other directories
 * that PostgreSQL creates have relative paths.
 */
static bool is_tablespace_elsewhere(const char *path)
{
    const char *name = strrchr(path, '/');
    return maps_active && path[0] == '/' && strncmp(name, "/PG_", 4) == 0 && name[4] >= '0' && name[4] <= '9';
}

int mkdir(const char *path, mode_t mode)
{
    ready();
    if (!is_tablespace_elsewhere(path)) {
        int result = real.mkdir(path, mode);
        if (result == 0) copy_directory_made(path);
        return result;
    }
    static const char what[] = "tablespaces cannot have a location here, because their files are in storage";
    static const char how[] = "SET allow_in_place_tablespaces = on; CREATE TABLESPACE name LOCATION ''";
    raise_error(LEVEL_ERROR, NOT_SUPPORTED, what, how);
    complain("%s: %s; use: %s", path, what, how);
    errno = ENOTSUP;
    return -1;
}
