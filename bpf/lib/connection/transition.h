/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * SYN-ACK, first ACK, FIN and RST between containers of this host, for the fast path. They change the connection's entry
 * and emit events as on the slow path, but both sides are taken from the entry instead of the maps of endpoints. The
 * functions are global, so that the verifier checks them once, and therefore work on a copy of the entry in the context.
 */
#pragma once
#include "../policy/verdict.h"

/* Initializes the context. Returns false if the agent has not configured the host. */
__noinline int transition_begin(void)
{
	return context_reset(DIRECTION_EGRESS) != 0;
}

/* Fills the context from its tuple and its entry. */
static __always_inline void transition_resolve(struct context *context)
{
	const struct ct_entry *entry = &context->entry;
	struct side *initiator = initiator_of(context), *responder = responder_of(context);

	initiator->identity = entry->source_identity;
	initiator->endpoint = entry->source_endpoint;
	responder->identity = entry->destination_identity;
	responder->endpoint = entry->destination_endpoint;
	context->packet.source = context->packet.tuple.source;
	context->packet.destination = context->packet.tuple.destination;
	context->packet.protocol = IPPROTO_TCP;
	context->guessed = entry->path & CT_GUESSED;
	context->ct_state = context->reply ? CT_REPLY : CT_ESTABLISHED;
}

/* Applies the packet to the entry in the context, as `ct_advance` does for all other connections. */
__noinline int transition_apply(void)
{
	struct context *context = context_get();
	struct ct_entry *entry;

	if (!context)
		return 0;
	transition_resolve(context);
	entry = &context->entry;
	context->ct_flags = entry->flags;
	entry->flags = ct_flags_after(ct_flags_of(entry), &context->packet, context->reply);
	context->changed = entry->flags != context->ct_flags;
	if (ct_is_acknowledged(&context->packet)) {
		if (!entry->acknowledged)
			entry->acknowledged = true;
		if (!entry->answered)
			entry->answered = !context->reply && (entry->flags & CT_REPLIED);
		ct_finish(entry, &context->packet, context->reply);
	}
	context->expires = context_tick(context) + ct_lifetime(IPPROTO_TCP, entry);
	context->stamped = true;
	if (ct_closes(entry, entry->flags, context)) {
		ct_key_of(&context->packet.tuple, &context->key);
		context->key.upstream = context->upstream;
		entry->place = recent_add();
	}
	if (entry->acknowledged)
		direction_store();
	trace_send(context, TRACE_TO_ENDPOINT);
	return 0;
}
