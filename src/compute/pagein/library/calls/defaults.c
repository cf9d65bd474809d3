#define _GNU_SOURCE
#include "defaults.h"

#include <dlfcn.h>
#include <stdio.h>

#include "../base/server.h"

/* `value` is in the setting's own unit. `variable` is PostgreSQL's, if its name is not the setting's. */
static const struct {
    const char *name, *variable;
    int value;
    bool is_boolean;
} defaults[] = {
    /* A client whose host is gone holds its session, and all that this has locked, for as long as TCP believes in it: two hours, by default. */
    {.name = "tcp_keepalives_idle", .value = 60},
    {.name = "tcp_keepalives_interval", .value = 10},
    {.name = "tcp_keepalives_count", .value = 3},
    {.name = "tcp_user_timeout", .value = 90000},
    /* Zeros in a new WAL segment make later syncs cheaper, and this disk is never synced. Every commit would wait while they are written. */
    {.name = "wal_init_zero", .value = false, .is_boolean = true},
    /* For volumes whose postgresql.conf is older than these lines of templates/postgresql.conf. */
    {.name = "max_slot_wal_keep_size", .variable = "max_slot_wal_keep_size_mb", .value = 10 * 1024},
    {.name = "idle_replication_slot_timeout", .variable = "idle_replication_slot_timeout_secs", .value = 7 * 24 * 3600},
};

void defaults_join(void)
{
    for (size_t i = 0; i < sizeof defaults / sizeof *defaults; i++) {
        const char *name = defaults[i].name;
        char text[16];
        snprintf(text, sizeof text, "%d", defaults[i].value);
        server.SetConfigOption(name, text, CONTEXT_POSTMASTER, SOURCE_DYNAMIC_DEFAULT);
        /* A setting that leaves the files returns to its boot value. The address of its variable shows that the struct is the one expected. */
        struct setting *setting = server.find_option(name, false, false, LEVEL_FATAL);
        if (setting->variable != dlsym(RTLD_DEFAULT, defaults[i].variable ? defaults[i].variable : name))
            complain("%s: after a reset it has PostgreSQL's own default until the next start", name);
        else if (defaults[i].is_boolean) setting->boot.boolean = defaults[i].value;
        else setting->boot.integer = defaults[i].value;
    }
}
