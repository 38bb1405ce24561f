/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Keeps connections open when their packets begin to arrive through another host. That happens with a floating address.
 * The host that receives a client's packet forwards ("relays") it to the container that serves it, the backend
 * (relay.h). Replies must return through the same host, which is what "path" means here.
 *
 * For example, a client reaches a backend on host c through host a. Then the address moves to host b, or the router
 * chooses b as its next hop. netfilter on b picks the same backend (network/datapath/floating). On c, the packet has
 * the addresses and ports of an existing connection but another path, and would be dropped as a clash.
 * `connection_move` instead points the connection's entry at b.
 *
 * This code runs on the backend's host. The entry keeps its verdict, so a denied connection stays denied.
 */
#pragma once
#include "relayed.h"

/* How far a client's sequence number may be from the expected one: more than a send buffer of Linux holds. */
#define MOVE_WINDOW (1 << 23)

/* Whether a packet that arrives on another path can be from the client of this entry. */
static __always_inline bool move_fits(const struct ct_entry *entry, const struct packet *packet)
{
	if (packet->is_error)
		return false;
	if (packet->tuple.protocol != IPPROTO_TCP)
		return true;
	/* clients on Docker's bridges of two hosts can have the same address */
	if (!is_later_tcp_segment(packet))
		return !entry->answered;
	return !entry->expected || packet->sequence - entry->expected + MOVE_WINDOW < 2 * MOVE_WINDOW;
}

/*
 * Moves a connection to the path on which the client's packet has arrived, if the packet clashes with its entry only
 * for that reason. Returns whether it did.
 */
__noinline int connection_move(void)
{
	struct context *context = context_get();
	struct ct_entry *entry;
	const __u32 *backend;

	/* a relay and netfilter do not pass on the frontend */
	if (!context || !context->service.translated || context->service.frontend_port ||
	    !context->destination.endpoint || is_container(&context->source))
		return false;
	entry = bpf_map_lookup_elem(&weir_ct, &context->ct.key);
	backend = relayed_find(&context->packet.tuple);
	if (!entry || !backend || !(*backend & RELAYED_FLOATING) || !(entry->flags & CT_SERVICE) ||
	    entry->frontend_port || entry->client_port != context->ct.client_port ||
	    !move_fits(entry, &context->packet))
		return false;
	/* Clearing the ends takes the connection off the fast path. */
	entry->low.ifindex = entry->high.ifindex = 0;
	entry->path &= ~(CT_STACK | CT_CLASHED);
	entry->node = context->service.relay;
	entry->is_relayed = context->service.is_relayed;
	entry->way = context->stack.way;
	if (context->packet.tuple.protocol == IPPROTO_TCP)
		entry->flags |= CT_MOVED;
	return true;
}

/*
 * Returns whether to drop a packet of a connection that has moved. netfilter on the new host keeps a connection only
 * for minutes until it has seen a reply, and the server may be the next to send. So the client's bare acknowledgements
 * are dropped until a reply has passed, which makes the server repeat its segment on the new path. Data and keep-alive
 * probes pass, because the server answers them anyway.
 */
static __always_inline bool move_settle(struct ct_entry *entry, const struct context *context)
{
	const struct packet *packet = &context->packet;

	if (packet->is_error)
		return false;
	if (context->ct.reply) {
		entry->flags &= ~CT_MOVED;
		return false;
	}
	return !(packet->tcp_flags & (TCP_FLAG_SYN_BIT | TCP_FLAG_FIN_BIT | TCP_FLAG_RST_BIT)) &&
	       context->frame.length <= packet->l4 + packet->l4_length && packet->sequence + 1 != entry->expected;
}
