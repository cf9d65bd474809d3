#define _GNU_SOURCE
#include "defaults.h"

#include <dlfcn.h>
#include <stdio.h>

#include "../base/server.h"

/* `value` is in the setting's own unit. */
static const struct {
    const char *name;
    int value;
    bool is_boolean;
} defaults[] = {
    /* If a client's host disappears, its session keeps its locks until TCP gives up: two hours by default. */
    {.name = "tcp_keepalives_idle", .value = 60},
    {.name = "tcp_keepalives_interval", .value = 10},
    {.name = "tcp_keepalives_count", .value = 3},
    {.name = "tcp_user_timeout", .value = 90000},
    /*
     * Zero-filling a new WAL segment makes later syncs cheaper, but this disk is never synced, and every
     * commit would wait for the zeros.
     */
    {.name = "wal_init_zero", .value = false, .is_boolean = true},
};

void defaults_join(void)
{
    for (size_t i = 0; i < sizeof defaults / sizeof *defaults; i++) {
        const char *name = defaults[i].name;
        struct setting *setting =
            (void *) (server.find_option(name, false, true, LEVEL_FATAL) + server_major->variable_at);
        char text[16];
        snprintf(text, sizeof text, "%d", defaults[i].value);
        server.SetConfigOption(name, text, CONTEXT_POSTMASTER, SOURCE_DYNAMIC_DEFAULT);
        /*
         * A setting that is removed from the files reverts to its boot value. The address of its variable
         * confirms that the struct has the expected layout.
         */
        if (setting->variable != dlsym(RTLD_DEFAULT, name))
            complain("%s: a reset will restore PostgreSQL's own default until the next start", name);
        else if (defaults[i].is_boolean) setting->boot.boolean = defaults[i].value;
        else setting->boot.integer = defaults[i].value;
    }
}
