/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Decides on a packet that passes a container's port with an address that Docker has not given to that container. It may
 * be a router or a VPN gateway, have a second address, or use a link-local one. Policy treats the packet as the
 * container's own, so no address gives it another identity.
 *
 * Example: app routes 192.168.7.0/24 via the container vpn. At app's port, its packet is an ordinary connection to
 * 192.168.7.9. At the port of vpn, it is a connection from app to vpn. Rules have to allow both, as on a weir network.
 * The two connections have the same addresses and ports, so each has its own `scope` in the connection table.
 */
#pragma once
#include "../router/router.h"
#include "maps.h"

#define TRANSIT_SCOPES 126
/* In place of a neighbour's ifindex: the frame is from or to the bridge's own MAC address. */
#define VIA_GATEWAY 0xffffffff

/* Returns a scope that differs between containers, and between the packet's way into a router and out of it. */
static __always_inline __u8 transit_scope(const struct context *context, const struct side *own, bool is_sent)
{
	const struct tuple *tuple = &context->packet.tuple;
	const bool own_is_high = addr_less(&tuple->destination, &tuple->source) == is_sent;

	return SCOPE_BRIDGE + 1 + (2u * own->endpoint + own_is_high) % TRANSIT_SCOPES;
}

/*
 * Makes the container at the other end of the link the peer, if there is one. `via` is its ifindex. Both sides are
 * filled already: the port's own by its endpoint, and the other one by its address.
 */
__noinline int transit_resolve(__u32 is_sent, __u32 via)
{
	const struct device *neighbour = port_get(via);
	struct context *context = context_get();
	const struct addr *address;
	struct side *peer;
	__u32 behind;

	if (!context)
		return 0;
	peer = is_sent ? &context->destination : &context->source;
	address = is_sent ? &context->packet.tuple.destination : &context->packet.tuple.source;
	behind = is_routable(address) && identity_is_world(peer->identity) ? peer->identity : 0;
	if (neighbour) {
		side_of_endpoint(&neighbour->endpoint, peer);
		peer->range = behind;
	} else if (via == VIA_GATEWAY && !is_routable(address)) {
		peer->identity = IDENTITY_HOST;
	}
	context->packet.tuple.scope =
		transit_scope(context, is_sent ? &context->source : &context->destination, is_sent);
	context->delivery.by_router = true;
	return 0;
}

/*
 * Whether an admitted packet would make a container or the host reply to an address outside that the sender may not reach
 * itself. Replies always pass, so two containers could open a way out for each other.
 */
__noinline int transit_invites_reply(void)
{
	struct context *context = context_get();
	const struct ipcache_entry *entry;
	const struct tuple *tuple;
	__u32 identity;

	if (!context || context->ct.reply || identity_is_world(context->destination.identity) ||
	    port_is_open(context->frame.ifindex, DIRECTION_EGRESS))
		return false;
	tuple = &context->packet.tuple;
	if (!is_routable(&tuple->source) || bpf_map_lookup_elem(&weir_bridged, &tuple->source))
		return false;
	entry = ipcache_lookup(&tuple->source);
	identity = entry ? entry->identity : IDENTITY_WORLD;
	side_lookup(DIRECTION_EGRESS, context->source.identity, identity,
		    identity_is_world(identity) ? IDENTITY_WORLD : PEER_ANY, policy_port(tuple, /* reply */ true));
	return context->policy.verdict.reason != 0;
}

/* Whether an admitted packet in transit has rules that need a proxy, which cannot follow the container's routes. */
__noinline int transit_needs_proxy(__u32 is_sent)
{
	struct context *context = context_get();

	if (!context)
		return true;
	if (is_sent && (is_dns(&context->packet) || is_dns_stream(&context->packet)) && proxy_is_required(context))
		return true;
	return router_needs_proxy(context);
}
