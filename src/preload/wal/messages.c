#define _GNU_SOURCE
#include "messages.h"

#include <stdio.h>
#include <string.h>

#include "../base/server.h"
#include "senders.h"
#include "walgate.h"

#define PREFIX "aurora."

static utility_hook next_utility;

static void log_message(const char *prefix, const char *hex)
{
    char end_text[24];
    size_t digits = strlen(hex);
    char *content = server.palloc(digits / 2 + 1);
    struct message header = {.prefix_size = strlen(prefix) + 1,
                             .content_size = server.hex_decode(hex, digits, content)};
    server.XLogBeginInsert();
    server.XLogRegisterData(&header, sizeof header);
    server.XLogRegisterData(prefix, (uint32_t) header.prefix_size);
    server.XLogRegisterData(content, (uint32_t) header.content_size);
    uint64_t end = server.XLogInsert(RM_LOGICALMSG, 0);
    server.XLogFlush(end);
    if (walgate_active()) senders_owe(end);
    snprintf(end_text, sizeof end_text, "%X/%X", (unsigned) (end >> 32), (unsigned) end);
    server.SetConfigOption(PREFIX "logged", end_text, CONTEXT_USER, SOURCE_SESSION);
}

static void utility(void *statement, const char *query, bool read_only, int context, void *params, void *env,
                    void *dest, void *completion)
{
    bool is_daemon = *server.application_name && strcmp(*server.application_name, SHIPPER_NAME) == 0;
    const struct notify *notify =
        is_daemon && statement_is(statement, "NOTIFY") ? statement_of(statement) : NULL;
    if (notify && notify->payload && strncmp(notify->channel, PREFIX, sizeof PREFIX - 1) == 0)
        log_message(notify->channel, notify->payload);
    else next_utility(statement, query, read_only, context, params, env, dest, completion);
}

void messages_join(void) { next_utility = hook_utility(utility); }
