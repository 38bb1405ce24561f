/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Lets a container act as a router for its "neighbours", the other containers of its network on this host, as a VPN
 * container does. This file decides on packets that a container routes via a neighbour, and on those from or to a
 * secondary address, which the label weir.sources allows (claims.h). Such packets go to a neighbour or are dropped.
 * They never take the fast path, which checks neither secondary addresses nor next hops.
 *
 * Policy sees the two containers. An address is "behind" a container if the container forwards for it. So that a router
 * is no way around egress rules, the client's rules must allow that address too. Its identity is put into `range` of
 * the source or destination ("side") in the context.
 *
 * For example, a container routes 192.168.7.0/24 via a VPN container. Its packet to 192.168.7.9 is delivered to the VPN
 * container if policy allows both that container and 192.168.7.9 as its destination.
 */
#pragma once
#include "../dns/dns-proxy.h"
#include "../policy/verdict.h"
#include "claims.h"
#include "next-hop.h"

/* Returns the identity of an address behind a container; 0 for the container's own and virtual addresses. */
static __noinline __u32 behind_identity(const struct device *device, const struct addr *address)
{
	const struct claim *claim = claim_find(device->endpoint.ifindex, address);
	const struct ipcache_entry *entry = ipcache_lookup(address);

	if ((claim && claim->holder) || device_owner(device, address))
		return 0;
	return entry ? entry->identity : IDENTITY_WORLD;
}

/* Returns 0 if the container may send with this address, or a drop reason. */
static __always_inline int sender_check(const struct device *device, const struct addr *address)
{
	return device_owner(device, address) ? 0 : claim_check(device, address);
}

/* Returns the device of the container that has or holds an address, if it is on the network of `device`; else NULL. */
static __always_inline const struct device *neighbour_find(const struct device *device, const struct addr *address)
{
	const struct endpoint *endpoint = bpf_map_lookup_elem(&weir_endpoint, address);
	const struct device *neighbour;
	__u32 ifindex;

	if (!endpoint && !is_claimable(device, address))
		return 0;
	ifindex = endpoint ? endpoint->ifindex : holder_find(address);
	neighbour = bpf_map_lookup_elem(&weir_device, &ifindex);
	if (!neighbour || neighbour == device || neighbour->endpoint.network != device->endpoint.network ||
	    !addr_equal(&neighbour->gateway4, &device->gateway4) ||
	    !addr_equal(&neighbour->gateway6, &device->gateway6))
		return 0;
	return neighbour;
}

/* Checks the source, and fills `range` of its side. Returns 0 or a drop reason. */
__noinline int router_source(void)
{
	struct context *context = context_get();
	const struct device *device = context ? bpf_map_lookup_elem(&weir_device, &context->frame.ifindex) : 0;
	int reason;

	if (!context || !device)
		return DROP_NO_CONFIGURATION;
	reason = sender_check(device, &context->packet.source);
	/* a router reports errors about packets to the addresses behind it */
	if (!reason && context->packet.is_error)
		reason = sender_check(device, &context->packet.tuple.source);
	if (!reason)
		context->source.range = behind_identity(device, &context->packet.tuple.source);
	return reason;
}

/*
 * Finds the container that gets the packet, and fills its side. `kind` and `word` are the next hop (next-hop.h).
 * Returns 0 or a drop reason.
 */
__noinline int router_destination(__u32 kind, __u32 word)
{
	struct context *context = context_get();
	const struct device *device = context ? bpf_map_lookup_elem(&weir_device, &context->frame.ifindex) : 0;
	const struct device *neighbour;
	const struct addr *destination;
	struct addr next;

	if (!context || !device)
		return DROP_NO_CONFIGURATION;
	destination = &context->packet.destination;
	side_resolve(destination, &context->destination); /* for the event */
	if (kind == HOP_NONE)
		next = *destination;
	else if (!hop_address(kind, word, device, &next))
		return DROP_NO_NEIGHBOUR;
	neighbour = neighbour_find(device, &next);
	if (!neighbour)
		return DROP_NO_NEIGHBOUR;
	/* the neighbour could not answer with such an address */
	if (!device_owner(neighbour, destination) && !is_claimable(device, destination))
		return DROP_NOT_ROUTABLE;
	side_of_endpoint(&neighbour->endpoint, &context->destination);
	context->destination.range = behind_identity(neighbour, destination);
	return 0;
}

/* Whether L7 rules apply to the flow. Such a flow is dropped, because the proxy would bypass the neighbour. */
static __always_inline bool router_needs_proxy(struct context *context)
{
	const struct side *initiator = initiator_of(context), *responder = responder_of(context);

	return context->l7.to_proxy ||
	       (responder->range && context->packet.tuple.protocol == IPPROTO_TCP &&
		side_set(DIRECTION_EGRESS, initiator->identity, responder->range, IDENTITY_WORLD));
}

/*
 * Decides on a routed packet whose source is checked. `kind` and `word` are the parts of its next hop. Returns 0 or a
 * drop reason.
 */
__noinline int router_admit(__u32 kind, __u32 word)
{
	struct context *context = context_get();
	int reason = router_destination(kind, word);

	if (reason || !context)
		return reason;
	/* The agent enforces DNS rules, and its query to the server would bypass the neighbour. */
	if ((is_dns(&context->packet) || is_dns_stream(&context->packet)) && proxy_is_required(context))
		return DROP_NOT_ROUTABLE;
	context->delivery.on_link = context->delivery.by_router = true;
	reason = flow_verdict(/* is_reply */ false);
	if (reason)
		return reason;
	return context->service.translated || router_needs_proxy(context) ? DROP_NOT_ROUTABLE : 0;
}

/*
 * Whether a packet with a checked source and this next hop is for `router_admit`: it is routed via a neighbour, or is
 * addressed to a virtual address.
 */
static __always_inline bool is_for_router(__u64 hop, const struct device *device, const struct packet *packet)
{
	if (hop != HOP_DIRECT)
		return hop;
	return claim_find(/* ifindex */ 0, &packet->destination) && is_claimable(device, &packet->destination);
}
