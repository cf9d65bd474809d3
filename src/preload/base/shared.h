/* Large tables that all of a server's processes share, and their locks. */
#ifndef OPENAURORA_PAGEIN_SHARED_H
#define OPENAURORA_PAGEIN_SHARED_H

#include <pthread.h>
#include <stddef.h>

#pragma GCC visibility push(hidden)

/* Maps zeros, which take memory only as far as they are used. Call it before the first fork. NULL with errno.
 */
void *map_shared(const char *name, size_t size);

void init_shared_mutex(pthread_mutex_t *mutex);
void lock_shared_mutex(pthread_mutex_t *mutex);

#pragma GCC visibility pop
#endif
