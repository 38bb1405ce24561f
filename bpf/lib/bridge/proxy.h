/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Leads the connections of containers on Docker's bridges through the L7 proxy (l7/legs.h). The proxy sits at one port:
 * the client's if that is a container on a bridge, else the server's. Towards that port's container, its packets are
 * delivered directly. All others enter the bridge at that port, as if the container had sent them, and their replies are
 * taken there. So Docker's isolation and NAT and the host's firewall apply as without the proxy.
 *
 *   client ──► port ──► proxy ──► the same port ──► bridge ──► server
 */
#pragma once
#include <linux/if_packet.h>
#include "../policy/verdict.h"
#include "maps.h"

/* Whether a packet of the proxy belongs to a container on a bridge. */
__noinline int proxy_is_bridged(void)
{
	const struct context *context = context_get();
	const struct tuple *tuple;

	if (!context)
		return false;
	tuple = &context->packet.tuple;
	if (!bpf_map_lookup_elem(&weir_bridged, &tuple->source) &&
	    !bpf_map_lookup_elem(&weir_bridged, &tuple->destination))
		return false;
	return !bpf_map_lookup_elem(&weir_endpoint, &tuple->source) &&
	       !bpf_map_lookup_elem(&weir_endpoint, &tuple->destination);
}

/* Returns the MAC address by which a container reaches a peer, unless it has routes of its own. */
static __always_inline const __u8 *next_mac(const struct endpoint *container, const struct addr *peer)
{
	const struct endpoint *neighbour = bpf_map_lookup_elem(&weir_bridged, peer);

	return neighbour && neighbour->network == container->network ? neighbour->mac : container->gateway_mac;
}

/*
 * Delivers an admitted packet from a port to the proxy. The proxy's own packets must take the same way as this one, or
 * they could bypass a VPN gateway. Returns 0 or a drop reason.
 */
static __noinline int bridged_to_proxy(struct __sk_buff *skb, const struct device *port, __u32 is_sent)
{
	struct context *context = context_get();
	struct ethhdr *eth;

	if (!context || !proxy_is_bridged())
		return DROP_NOT_ROUTABLE;
	eth = HEADER_AT(skb, 0, struct ethhdr);
	if (!eth)
		return DROP_INVALID;
	if (is_sent && !mac_equal(eth->h_dest, next_mac(&port->endpoint, &context->packet.destination)))
		return DROP_NOT_ROUTABLE;
	mac_copy(eth->h_dest, context->destination.end.mac);
	mac_copy(eth->h_source, context->destination.end.gateway_mac);
	bpf_skb_change_type(skb, PACKET_HOST);
	if (is_sent)
		context->outcome.action = bpf_redirect_peer(context->config.proxy, 0);
	else
		context->outcome.action = bpf_redirect(context->config.proxy, 0);
	return 0;
}

/* Sends a proxy's packet into the bridge, at the port of its source address. Returns 0 or a drop reason. */
static __noinline int port_enter(struct __sk_buff *skb)
{
	struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);
	const struct bridges *bridges = bridges_get();
	struct context *context = context_get();
	const struct endpoint *sender;

	if (!eth || !bridges || !context)
		return DROP_INVALID;
	sender = bpf_map_lookup_elem(&weir_bridged, &context->packet.tuple.source);
	if (!sender)
		return DROP_STALE_OR_UNROUTABLE;
	mac_copy(eth->h_dest, next_mac(sender, &context->packet.destination));
	mac_copy(eth->h_source, bridges->proxy_mac);
	context->outcome.action = bpf_redirect(sender->ifindex, BPF_F_INGRESS);
	return 0;
}

/* Delivers an admitted packet of the proxy. Returns 0 or a drop reason. */
static __noinline int bridged_from_proxy(struct __sk_buff *skb)
{
	struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);
	struct context *context = context_get();

	if (!eth || !context)
		return DROP_INVALID;
	if (context->destination.endpoint && (context->ct.reply || !context->source.endpoint)) {
		mac_copy(eth->h_dest, context->destination.end.mac);
		mac_copy(eth->h_source, context->destination.end.gateway_mac);
		context->outcome.action = bpf_redirect_peer(context->destination.end.ifindex, 0);
		return 0;
	}
	return port_enter(skb);
}

/* Handles a packet of the proxy for which `proxy_is_bridged` is true. Returns 0 or a drop reason. */
static __always_inline int bridged_proxy_send(struct __sk_buff *skb, struct context *context)
{
	int reason;

	context->packet.tuple.scope = SCOPE_BRIDGE;
	context->stack.way = WAY_NETFILTER;
	context->l7.from_proxy = true;
	bridged_resolve(/* is_source */ true);
	bridged_resolve(/* is_source */ false);
	reason = flow_verdict(/* is_reply */ false);
	if (reason)
		return reason;
	trace_forward(context, TRACE_TO_ENDPOINT);
	return bridged_from_proxy(skb);
}

/* Whether the packet continues an upstream leg that the proxy has opened at a neighbour's port. */
__noinline int is_from_neighbours_proxy(void)
{
	const struct context *context = context_get();
	struct ct_key key;

	if (!context || !context->source.endpoint)
		return false;
	ct_key_of(&context->packet.tuple, &key);
	key.upstream = true;
	return bpf_map_lookup_elem(&weir_ct, &key) != 0;
}
