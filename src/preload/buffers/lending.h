/*
 * The lender's side of a loan (docs/architecture/borrowing.md). The daemon gives its orders as NOTIFY, which
 * needs no function in any database. Only a superuser's count. Both end at the statement's timeout.
 *
 *   NOTIFY "aurora write buffers", 'MS'
 *       writes dirty buffers for at most so long, and makes their stamps durable
 *   NOTIFY "aurora lend", 'LSN'
 *       lists in MAPS/lent-buffers.PID the blocks whose files may lack a change up to that decimal LSN
 */
#ifndef OPENAURORA_PAGEIN_LENDING_H
#define OPENAURORA_PAGEIN_LENDING_H

#pragma GCC visibility push(hidden)

void lending_join(void);

#pragma GCC visibility pop
#endif
