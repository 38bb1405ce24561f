/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * A packet that has the addresses and ports of an entry in the connection table does not always belong to that
 * connection. The client may reuse the port of a closed connection, the server may connect in the opposite direction,
 * or two published ports may lead to the same server port. If such a packet used the entry, it would get the other
 * connection's verdict and translation. `flow_classify` tells these cases apart. It changes nothing: policy/verdict.h
 * acts on the result.
 *
 * The "initiator" is the end that has opened the connection, and the "responder" is the other one. `service.translated`
 * means that the packet uses a frontend, and CT_SERVICE that the entry does. An entry is "answered" once the connection
 * has continued after a reply (state.h). "Relayed" means that the frontend is on another host, which forwards the
 * packets.
 */
#pragma once
#include "../context.h"

enum flow_kind {
	FLOW_NEW,	/* opens a connection, and replaces the entry if there is one */
	FLOW_KNOWN,	/* belongs to the entry's connection */
	FLOW_REOPENED,	/* a SYN of the initiator after a reset or one FIN: the connection may still be in use */
	FLOW_REVERSING, /* a SYN of the responder, while both containers may still have their sockets */
	FLOW_REVERSED,	/* the initiator accepts that SYN */
	FLOW_CLASH,	/* has the same ends through another frontend, so it needs another source port (remap.h) */
};

/*
 * Whether the responder has sent the packet. The key holds both ends in a fixed order, so this compares the position of
 * the packet's source in the key with the position of the initiator.
 */
static __always_inline bool ct_is_from_responder(const struct ct_entry *entry, const struct context *context)
{
	return context->ct.high != (entry->flags & CT_INITIATOR_HIGH);
}

/*
 * Whether the packet uses the same published address as its connection, or none if the connection uses none, and the same
 * port of the client.
 */
static __always_inline bool ct_frontend_matches(const struct ct_entry *entry, const struct context *context)
{
	if (entry->client_port != context->ct.client_port)
		return false;
	if (!(entry->flags & CT_SERVICE))
		return !context->service.translated;
	/*
	 * If a container has opened the connection from its own published port, only replies are addressed to that
	 * port.
	 */
	if (!context->service.translated)
		return entry->source_endpoint && !entry->destination_endpoint && !entry->backend;
	if (context->service.is_relayed)
		return entry->is_relayed && addr_equal(&entry->node, &context->service.relay);
	/* netfilter has translated the packet, and tells such connections apart itself */
	if (!context->service.frontend_port && addr_is_none(&context->service.frontend))
		return !entry->is_virtual && !entry->is_relayed;
	return entry->frontend_port == context->service.frontend_port &&
	       addr_equal(&entry->frontend, &context->service.frontend);
}

/*
 * Classifies a SYN without ACK. It opens a new connection if the entry's one has ended or never came about. It is a
 * retransmission (FLOW_KNOWN) if the same initiator sends it to the same frontend, and nothing has begun to close.
 */
static __always_inline enum flow_kind syn_classify(const struct ct_entry *entry, const struct context *context,
						   bool from_responder)
{
	if (from_responder) {
		const bool is_direct = !context->service.translated && !(entry->flags & CT_SERVICE) &&
				       is_container(&context->source) && is_container(&context->destination);

		return is_direct && entry->answered ? FLOW_REVERSING : FLOW_NEW;
	}
	if (ct_is_finished(entry) || (!entry->answered && ((entry->flags & CT_RESET) || (entry->path & CT_MIDSTREAM))))
		return FLOW_NEW;
	if (!ct_frontend_matches(entry, context))
		return FLOW_CLASH;
	if ((entry->flags & CT_RESET) || entry->initiator_closed || entry->responder_closed)
		return entry->answered ? FLOW_REOPENED : FLOW_NEW;
	return FLOW_KNOWN;
}

/*
 * Whether the entry has client and server swapped. That happens if a connection to a published port has lost its entry
 * and the server sends first, which creates a new one in mid-stream. Only netfilter knows which end is the client, and
 * this packet, which it has translated, shows it.
 */
static __always_inline bool ct_is_mistaken(const struct ct_entry *entry, const struct context *context)
{
	return (entry->path & CT_MIDSTREAM) && !entry->answered && !(entry->flags & CT_SERVICE) &&
	       context->service.translated && !context->service.frontend_port && !context->service.is_relayed &&
	       is_later_tcp_segment(&context->packet);
}

/* Classifies a packet that has the addresses and ports of this entry. */
static __always_inline enum flow_kind flow_classify(const struct ct_entry *entry, const struct context *context,
						    bool from_responder)
{
	const struct packet *packet = &context->packet;
	const bool is_syn = !packet->is_error && (packet->tcp_flags & TCP_FLAG_SYN_BIT);

	if (is_syn && !(packet->tcp_flags & TCP_FLAG_ACK_BIT))
		return syn_classify(entry, context, from_responder);
	if (is_syn && (entry->path & CT_REVERSING) && !from_responder && !context->service.translated)
		return FLOW_REVERSED;
	if ((from_responder && !context->service.translated) || ct_frontend_matches(entry, context))
		return FLOW_KNOWN;
	if (from_responder && ct_is_mistaken(entry, context))
		return FLOW_NEW;
	/* the responder sends to a published port of the initiator */
	return from_responder && packet->tuple.protocol != IPPROTO_TCP ? FLOW_NEW : FLOW_CLASH;
}
