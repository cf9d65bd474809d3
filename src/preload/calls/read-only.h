/*
 * Makes all transactions of applications read-only while main follows a database by logical replication.
 * default_transaction_read_only would not do, because any session can override it.
 */
#ifndef OPENAURORA_PAGEIN_READ_ONLY_H
#define OPENAURORA_PAGEIN_READ_ONLY_H

#pragma GCC visibility push(hidden)

void read_only_join(void);

#pragma GCC visibility pop
#endif
