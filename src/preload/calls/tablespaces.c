/*
 * The WAL of a server that the volume follows may create a tablespace with a location. Replay would link to
 * that directory: on another host it does not exist, and on the same host it holds the other server's own
 * files. So the location is removed from the decoded record, and PostgreSQL creates an in-place tablespace,
 * as storage does.
 */
#include "tablespaces.h"

#include "../base/server.h"

static void (*real_redo)(struct wal_reader *reader);

static void redo_in_place(struct wal_reader *reader)
{
    struct decoded_record *record = reader->record;
    if ((record->info & RM_INFO_MASK) == TABLESPACE_CREATE) record->main_data[TABLESPACE_PATH_AT] = '\0';
    real_redo(reader);
}

void tablespaces_join(void)
{
    real_redo = server.RmgrTable[RM_TABLESPACE].redo;
    server.RmgrTable[RM_TABLESPACE].redo = redo_in_place;
}
