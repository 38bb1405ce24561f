/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Packets of connections whose entry was evicted. The packet has to show who opened the connection and through which
 * address, so that policy decides on the same connection again: one that was denied meanwhile must not come back as a
 * new connection in the opposite direction.
 */
#pragma once
#include "../policy/decision.h"
#include "direction.h"

/*
 * Whether packets to the world can have a published address as their source: it stands for all addresses, or is that of
 * the default uplink. The route of others may lead to another device.
 */
static __always_inline bool is_default_source(const struct addr *address)
{
	const struct config *config = config_get();
	const struct uplink *uplink;
	__u32 ifindex;

	if (addr_is_none(address) || !config)
		return true;
	ifindex = config->uplink;
	uplink = bpf_map_lookup_elem(&weir_uplink, &ifindex);
	return uplink && (addr_equal(address, &uplink->ip4) || addr_equal(address, &uplink->ip6));
}

/* Whether a client outside has opened the connection of a server's packet, through this port of the host. */
static __always_inline bool client_is_known(const struct context *context, __be16 port)
{
	const struct packet *packet = &context->packet;
	const struct tuple *tuple = &packet->tuple;

	if (packet->tcp_flags & TCP_FLAG_SYN_BIT)
		return awaited_find(&tuple->destination, tuple->destination_port, port, packet->sequence + 1);
	return established_find(context->source.endpoint, &tuple->destination, tuple->destination_port, port);
}

/* Whether connections that a container opens from the port behind a frontend have the frontend as their source. */
static __always_inline bool frontend_is_source(const struct context *context, const struct service *frontend)
{
	/* without masquerading, they keep the container's address */
	return is_default_source(&frontend->address) && !(context->source.flags & ENDPOINT_ROUTED) &&
	       !(context->destination.ipcache_flags & IPCACHE_NATIVE);
}

/*
 * Sets the published port that a container's packet to the world gets as its source, if the container's port has one
 * and the packet belongs to no known connection. Either the container sends first, or its client has opened the
 * connection and the entry was evicted: then policy decides on the client's connection. If no mark proves that, policy
 * has to allow both directions.
 */
__noinline int frontend_restore(void)
{
	struct context *context = context_get();
	const struct service *frontend;
	struct service_key key = {};
	const struct tuple *tuple;
	bool reply, is_known;

	if (!context)
		return 0;
	tuple = &context->packet.tuple;
	if (context->translated || !context->source.endpoint || context->destination.endpoint ||
	    (context->destination.ipcache_flags & IPCACHE_REMOTE) || context->destination.identity == IDENTITY_HOST ||
	    becomes_ipv6(&context->packet))
		return 0;
	key.address = tuple->source;
	key.port = tuple->source_port;
	key.protocol = tuple->protocol;
	frontend = bpf_map_lookup_elem(&weir_frontend, &key);
	if (!frontend)
		return 0;
	reply = ct_is_resumed(&context->packet) && !direction_is_outward(false);
	is_known = reply && client_is_known(context, frontend->port);
	if (reply && !is_known)
		context->guessed = CT_GUESSED;
	if (!is_known && !frontend_is_source(context, frontend))
		return 0;
	context->reply = reply;
	context->translated = true;
	context->frontend = frontend->address;
	context->frontend_port = frontend->port;
	return 0;
}

/* Whether policy allows the flow with the other end as its initiator. */
static __always_inline int reverse_decide(struct context *context)
{
	int reason;

	context->reply = !context->reply;
	reason = flow_decide();
	context->reply = !context->reply;
	return reason;
}

/*
 * Determines the initiator of a TCP connection between containers and hosts. If it is not known, policy must allow the
 * connection in both directions. The same applies if the container seems to be the server of a client outside. Returns
 * 0 or a drop reason.
 */
__noinline int direction_restore(void)
{
	struct context *context = context_get();
	const struct tuple *tuple;

	if (!context)
		return DROP_NO_CONFIGURATION;
	tuple = &context->packet.tuple;
	if (!ct_is_resumed(&context->packet))
		return 0;
	if (!is_directed(&context->source) && !context->backend)
		context->reply = direction_is_outward(true);
	if (context->translated || !is_directed(&context->source))
		return 0;
	if (is_directed(&context->destination)) {
		context->guessed = direction_find() ? 0 : CT_GUESSED;
		if (!context->reply || context->guessed ||
		    (is_container(&context->source) && is_container(&context->destination)))
			return 0;
		/* hosts may connect by default, so ports alone must not make a denied packet a reply */
		return reverse_decide(context);
	}
	/* clients outside choose their port, and reach a container without masquerading directly */
	if (identity_is_world(context->destination.identity) && !is_ephemeral(tuple->source_port) &&
	    (is_ephemeral(tuple->destination_port) || (context->source.flags & ENDPOINT_ROUTED)) &&
	    !direction_is_outward(false))
		context->guessed = CT_GUESSED;
	return 0;
}
