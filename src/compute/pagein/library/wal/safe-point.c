/*
 * ProcessInterrupts() has no hook. But on a flag it looks for messages of parallel apply workers, which does nothing where there are none, and for that it
 * resets a memory context of its own (ProcessParallelApplyMessages, applyparallelworker.c). A reset calls the context's callbacks.
 */
#include "safe-point.h"

#include <string.h>

#include "../base/server.h"

static volatile struct memory_context *context;
static struct reset_callback callback;

bool safe_point_join(void (*visit)(void *unused))
{
    server.ProcessParallelApplyMessages(); /* the first call makes the context, as the newest child of the top one */
    context = (*server.TopMemoryContext)->first_child;
    callback.call = visit;
    return context && strcmp(context->name, "ProcessParallelApplyMessages") == 0;
}

void safe_point_request(void)
{
    /* Not by MemoryContextRegisterResetCallback(): a second request before the visit would link the callback to itself. */
    context->callbacks = &callback;
    context->is_reset = false;
    *server.ParallelApplyMessagePending = 1;
    *server.InterruptPending = 1;
}
