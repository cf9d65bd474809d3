/*
 * During an instant restore, sessions make their reads themselves, as with io_method = sync. A read may wait
 * a minute for the backups. An I/O worker could not be cancelled meanwhile, and the reads of all other
 * sessions would queue behind it.
 */
#ifndef OPENAURORA_PAGEIN_OWN_READS_H
#define OPENAURORA_PAGEIN_OWN_READS_H

#pragma GCC visibility push(hidden)

/* Call it before the first fork. It does nothing unless the maps directory has the file "restoring". */
void own_reads_join(void);

#pragma GCC visibility pop
#endif
