/*
 * The postmaster keeps a copy of the certificate and key that it has loaded, for the gateways of its host
 * that end their clients' TLS. Only it knows which settings are in force, and the copy lasts while it sleeps.
 */
#ifndef OPENAURORA_PAGEIN_CERTIFICATE_H
#define OPENAURORA_PAGEIN_CERTIFICATE_H

#include <stdbool.h>

#pragma GCC visibility push(hidden)

void certificate_join(void);
/* Whether the server offers TLS. */
bool certificate_is_loaded(void);
/* In the postmaster: writes or removes the copy, if the settings were reloaded since the last call. */
void certificate_share(void);

#pragma GCC visibility pop
#endif
