/*
 * ProcessInterrupts() has no hook. But when a certain flag is set, it checks for messages from parallel apply
 * workers, which is harmless if there are none, and resets a private memory context for that
 * (ProcessParallelApplyMessages, applyparallelworker.c). A reset runs the context's callbacks.
 */
#include "safe-point.h"

#include <string.h>

#include "../base/server.h"

static volatile struct memory_context *context;
static struct reset_callback callback;

bool safe_point_join(void (*visit)(void *unused))
{
    /* The first call creates the context, as the newest child of the top one. */
    server.ProcessParallelApplyMessages();
    context = (*server.TopMemoryContext)->first_child;
    callback.call = visit;
    return context && strcmp(context->name, server_major->apply_messages) == 0;
}

void safe_point_request(void)
{
    /*
     * Not by MemoryContextRegisterResetCallback(): a second request before the visit would link the callback
     * to itself.
     */
    context->callbacks = &callback;
    context->is_reset = false;
    *server.ParallelApplyMessagePending = 1;
    *server.InterruptPending = 1;
}
