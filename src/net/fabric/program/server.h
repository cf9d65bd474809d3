/* The node's side: makes a file readable for those who know the secret. */
#ifndef OPENAURORA_FABRIC_SERVER_H
#define OPENAURORA_FABRIC_SERVER_H

#include "fabric.h"

/* Prints "ready PORT", and returns when standard input ends. */
void serve(struct address address, const uint8_t *secret, const char *file);

#endif
