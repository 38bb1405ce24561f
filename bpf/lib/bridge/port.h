/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The slow path at a port of one of Docker's bridges. It decides as on a weir network, but delivers nothing: an admitted
 * frame continues unchanged, and Docker's bridge, its NAT and the host's firewall do the rest. Only DNS and connections
 * with L7 rules take a detour.
 *
 * A connection between two containers is decided at the client's port, for both, and the server's port finds its entry.
 * So only its own port gives a client the identity of a container. If the server's port finds no entry, NAT has changed
 * the packet on its way, and the client is "hidden" (published.h).
 *
 * A direction without rules is "open". There, a frame also passes if policy cannot be applied to it, because it has
 * another protocol or the connection table is full.
 *
 * Example: web (172.18.0.2) connects to db (172.18.0.3:5432). `port_send` evaluates the rules of both at web's port, and
 * marks the SYN with ORIGIN_OWN. The bridge forwards it. `port_receive` finds the mark and the entry at db's port. If a
 * third container sends the same SYN, it has another mark, and reaches db only if db's ingress is open.
 */
#pragma once
#include "../container.h"
#include "../stack/forwarded.h"
#include "dns.h"
#include "link.h"
#include "proxy.h"
#include "transit.h"

/* Prepares the context. Returns false while all frames pass. */
static __always_inline bool port_begin(struct context *context, const struct bridges *bridges)
{
	context->packet.tuple.scope = SCOPE_BRIDGE;
	context->stack.way = WAY_NETFILTER;
	context->bridge.is_adopting = bridges->phase == PHASE_ADOPTING;
	context->outcome.action = TC_ACT_UNSPEC;
	return bridges->phase != PHASE_PASSING;
}

/* Whether the side is a container on a bridge with rules, in either direction. */
static __always_inline bool side_has_rules(const struct side *side)
{
	return side->endpoint && !(port_is_open(side->end.ifindex, DIRECTION_INGRESS) &&
				   port_is_open(side->end.ifindex, DIRECTION_EGRESS));
}

/* Returns 0 if the reason is not one of the rules, and the port is open in the direction. Else returns the reason. */
__noinline int unless_open(__u32 reason, __u32 direction)
{
	const struct context *context = context_get();

	if (!context || is_policy_drop(reason) || reason == DROP_NO_REQUEST_PROXY || reason == DROP_LEFT_PROXY)
		return reason;
	/* Rules would drop a later packet of a connection without an entry, for a reason that hides the cause. */
	if ((reason == DROP_SHARE_FULL || reason == DROP_CT_INSERT_FAILED) &&
	    (side_has_rules(&context->source) || side_has_rules(&context->destination)))
		return reason;
	return port_is_open(context->frame.ifindex, direction) ? 0 : reason;
}

/* The result of `port_parse` for a packet to which policy applies. */
#define PORT_PARSED -1
#define VLAN_ID_MASK 0xfff

/*
 * Whether a packet that `parse` has refused could still reach docker-proxy. Its port is unknown, so the deny rules of the
 * container behind that port could not be applied (published.h).
 */
__noinline int may_reach_relay(__u32 reason)
{
	const struct context *context = context_get();
	const struct packet *packet;

	if (!context || context->outcome.direction != DIRECTION_EGRESS)
		return false;
	packet = &context->packet;
	if (!is_host(&packet->destination) && !addr_is_link_local6(&packet->destination))
		return false;
	if (reason == DROP_INVALID_EXTENSION_HEADER)
		return packet->protocol != IPPROTO_AH;
	return reason && reason != DROP_FRAGMENT_NOT_FOUND &&
	       (packet->protocol == IPPROTO_TCP || packet->protocol == IPPROTO_UDP || packet->protocol == IPPROTO_SCTP);
}

/* Parses a frame, and decides on it unless policy has to. Returns 0, a drop reason or PORT_PARSED. */
static __always_inline int port_parse(struct __sk_buff *skb, struct context *context, const struct device *port,
				      __u32 sender)
{
	int reason = parse(skb), of_link;

	if (reason == DROP_MULTICAST && group_is_parsed(&context->packet))
		reason = 0;
	/* Linux ignores a tag with the VLAN 0. */
	if (!reason && !(skb->vlan_present && (skb->vlan_tci & VLAN_ID_MASK)))
		return PORT_PARSED;
	of_link = reason ? link_check(skb, port, sender, reason) : LINK_OTHER;
	if (of_link != LINK_OTHER)
		return of_link;
	if (may_reach_relay(reason))
		return reason;
	return unless_open(reason ? reason : DROP_VLAN, context->outcome.direction);
}

/* Fills the side of the port's container. Returns false if the packet does not have its addresses (transit.h). */
__noinline int own_resolve(__u32 is_sent)
{
	struct context *context = context_get();
	const struct device *port = context ? port_get(context->frame.ifindex) : 0;
	const struct endpoint *owner;
	const struct packet *packet;

	if (!context || !port)
		return false;
	packet = &context->packet;
	owner = port_owner(port, is_sent ? &packet->tuple.source : &packet->destination);
	if (!owner || !is_routable(is_sent ? &packet->destination : &packet->tuple.source) ||
	    (is_sent && packet->is_error && !port_owner(port, &packet->source)))
		return false;
	if (owner != &port->endpoint)
		side_of_endpoint(owner, is_sent ? &context->source : &context->destination);
	return true;
}

/* Decides on a container's unicast packet. Returns 0 or a drop reason. */
static __always_inline int unicast_send(struct __sk_buff *skb, struct context *context, const struct device *port)
{
	const struct ethhdr *eth;
	int reason;
	__u32 via;

	bridged_resolve(/* is_source */ false);
	if (own_resolve(/* is_sent */ true)) {
		reason = port_dns(skb, context);
		if (reason != DNS_NOT_ANSWERED)
			return reason;
		if (query_is_forwarded(skb, /* is_answer */ true)) {
			skb->tc_index = ORIGIN_OWN;
			return 0;
		}
	} else {
		eth = HEADER_AT(skb, 0, struct ethhdr);
		if (!eth)
			return DROP_INVALID;
		via = mac_equal(eth->h_dest, port->endpoint.gateway_mac) ? VIA_GATEWAY
									 : port_with_mac(port, eth->h_dest);
		/* Only the MAC address tells who has a link-local address. An unknown one may lead to the host too. */
		if (!via && !is_routable(&context->packet.destination))
			return unless_open(DROP_INVALID_DESTINATION_MAC, DIRECTION_EGRESS);
		transit_resolve(/* is_sent */ true, via);
	}
	reason = flow_verdict(/* is_reply */ false);
	refusal_prepare(context, reason);
	if (reason)
		return unless_open(reason, DIRECTION_EGRESS);
	if (context->delivery.by_router && transit_invites_reply())
		return DROP_SOURCE_NOT_ALLOWED;
	if (context->delivery.by_router && transit_needs_proxy(/* is_sent */ true))
		return DROP_NOT_ROUTABLE;
	fragment_store(&context->packet, &context->packet.destination, context->packet.tuple.destination_port);
	trace_forward(context, context->destination.endpoint ? TRACE_TO_ENDPOINT : TRACE_TO_STACK);
	if (!context->delivery.by_router)
		skb->tc_index = ORIGIN_OWN;
	else if (context->destination.endpoint && !context->destination.range)
		skb->tc_index = ORIGIN_ROUTED;
	else
		skb->tc_index = ORIGIN_FORWARDED;
	/* The proxy takes the reply to a neighbour at that one's port. */
	if (!context->l7.to_proxy || (context->l7.upstream && context->destination.endpoint))
		return 0;
	return bridged_to_proxy(skb, port, /* is_sent */ true);
}

/* Handles any frame of a container. Returns 0 or a drop reason. */
static __always_inline int port_send(struct __sk_buff *skb, struct context *context)
{
	struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);
	const struct device *port = port_get(skb->ifindex);
	const struct bridges *bridges = bridges_get();
	int reason;

	skb->tc_index = ORIGIN_UNCHECKED;
	if (bridges && !port_begin(context, bridges))
		return 0;
	if (!bridges || !port || !eth)
		return DROP_NO_CONFIGURATION;
	if (mac_equal(eth->h_source, bridges->proxy_mac)) {
		mac_copy(eth->h_source, port->endpoint.mac);
		skb->tc_index = ORIGIN_PROXY;
		return 0;
	}
	side_of_endpoint(&port->endpoint, &context->source);
	context->bridge.container = port->endpoint.container;
	context->bridge.has_group_mac = eth->h_dest[0] & 1;
	context->frame.socket = bpf_get_socket_cookie(skb);
	if (mac_is_forged(eth, port))
		return DROP_INVALID_SOURCE_MAC;
	reason = port_parse(skb, context, port, skb->ifindex);
	if (reason != PORT_PARSED)
		return reason;
	if (!is_for_group(context->bridge.has_group_mac))
		return unicast_send(skb, context, port);
	/* A DNS server also resolves a query that arrives as a broadcast. */
	if (is_dns(&context->packet) && proxy_is_required(context))
		return DROP_MULTICAST;
	fragment_store(&context->packet, &context->packet.destination, context->packet.tuple.destination_port);
	if (!port_is_open(skb->ifindex, DIRECTION_EGRESS))
		skb->priority = group_tag();
	return 0;
}

/*
 * Checks whether a packet from the device `sender` may have the identity of its source address, and whether its client
 * is hidden if it opens a connection. Returns false if the address is that of a container or the host, who has not sent it,
 * or if the sender's port could not apply policy.
 */
__noinline int origin_check(__u32 sender, __u32 origin)
{
	const bool is_own = origin == ORIGIN_OWN || origin == ORIGIN_PROXY;
	struct context *context = context_get();

	if (!context || origin == ORIGIN_UNCHECKED)
		return false;
	if (context->source.identity == IDENTITY_HOST) {
		context->bridge.is_hidden = sender || socket_may_relay();
		return !origin_is_foreign(origin);
	}
	context->bridge.is_hidden = is_container(&context->source) || origin == ORIGIN_FORWARDED ||
				    (origin == ORIGIN_ROUTED && !identity_is_world(context->source.identity));
	/* The host's firewall refuses a connection in the name of its server. */
	return !context->source.endpoint || is_own || (!sender && is_refusal(&context->packet));
}

/* Whether the packet is for a neighbour with ingress rules, and has gone astray, as after a forged announcement. */
__noinline int is_diverted(void)
{
	const struct context *context = context_get();
	const struct endpoint *owner = context ? bpf_map_lookup_elem(&weir_bridged, &context->packet.destination) : 0;

	return context && owner && owner->container != context->bridge.container &&
	       owner->network == context->destination.network && !port_is_open(owner->ifindex, DIRECTION_INGRESS);
}

/*
 * Decides on a frame for another MAC address, which the bridge floods, or which is for a machine inside the container.
 * Most are for a container that has just stopped, so they are dropped without an event.
 */
static __always_inline int stray_receive(struct context *context, __u32 sender)
{
	if (!port_is_open(context->frame.ifindex, DIRECTION_INGRESS) || is_diverted() ||
	    (port_get(sender) && !port_is_open(sender, DIRECTION_EGRESS)))
		context->outcome.action = TC_ACT_SHOT;
	return 0;
}

/*
 * Whether the frame has the MAC address of another container. The sender's port may have decided on it as a packet
 * through that one (transit.h), so it is a stray even with this container's IP address.
 */
static __always_inline bool is_for_neighbour(struct __sk_buff *skb, const struct device *port)
{
	const struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);

	return eth && !mac_equal(eth->h_dest, port->endpoint.mac) && port_with_mac(port, eth->h_dest);
}

/* Decides on a unicast packet to a container. Returns 0 or a drop reason. */
static __always_inline int unicast_receive(struct __sk_buff *skb, struct context *context, const struct device *port)
{
	const __u32 sender = skb->ingress_ifindex;
	const struct ethhdr *eth;
	int reason;

	if (is_for_neighbour(skb, port))
		return stray_receive(context, sender);
	bridged_resolve(/* is_source */ true);
	if (own_resolve(/* is_sent */ false)) {
		if (!origin_check(sender, skb->tc_index))
			return unless_open(DROP_INVALID_SOURCE_IP, DIRECTION_INGRESS);
		if (skb->tc_index == ORIGIN_PROXY &&
		    (is_from_neighbours_proxy() || query_is_forwarded(skb, /* is_answer */ false)))
			return 0;
		if (query_is_forwarded(skb, /* is_answer */ true))
			return answer_take(skb);
		context->bridge.is_counted = context->source.endpoint != 0;
	} else {
		eth = HEADER_AT(skb, 0, struct ethhdr);
		if (!eth || !mac_equal(eth->h_dest, port->endpoint.mac))
			return stray_receive(context, sender);
		if (is_diverted())
			return DROP_NOT_ROUTABLE;
		if (!port_get(sender) && !origin_check(sender, skb->tc_index))
			return unless_open(DROP_INVALID_SOURCE_IP, DIRECTION_INGRESS);
		/* No other port decides between the two containers. */
		if (context->source.endpoint)
			context->bridge.is_hidden = false;
		transit_resolve(/* is_sent */ false, sender ? sender : VIA_GATEWAY);
	}
	reason = flow_verdict(/* is_reply */ false);
	if (reason)
		return unless_open(reason, DIRECTION_INGRESS);
	if (context->delivery.by_router && transit_needs_proxy(/* is_sent */ false))
		return DROP_NOT_ROUTABLE;
	fragment_store(&context->packet, &context->packet.destination, context->packet.tuple.destination_port);
	if (!context->source.endpoint)
		trace_forward(context, TRACE_TO_ENDPOINT);
	if (!context->delivery.by_router)
		answer_observe(skb, context);
	return context->l7.to_proxy ? bridged_to_proxy(skb, port, /* is_sent */ false) : 0;
}

/* Handles any frame for a container. Returns 0 or a drop reason. */
static __always_inline int port_receive(struct __sk_buff *skb, struct context *context)
{
	const struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);
	const struct device *port = port_get(skb->ifindex);
	const struct bridges *bridges = bridges_get();
	int reason;

	if (bridges && !port_begin(context, bridges))
		return 0;
	if (!port || !eth)
		return DROP_NO_CONFIGURATION;
	side_of_endpoint(&port->endpoint, &context->destination);
	context->bridge.container = port->endpoint.container;
	context->bridge.has_group_mac = eth->h_dest[0] & 1;
	context->frame.socket = skb->ingress_ifindex ? 0 : bpf_get_socket_cookie(skb);
	reason = port_parse(skb, context, port, skb->ingress_ifindex);
	/* A container gets all broadcasts of its bridge, and DROP_MULTICAST keeps those of other protocols out of the flows. */
	if (reason != PORT_PARSED)
		return reason && context->bridge.has_group_mac ? DROP_MULTICAST : reason;
	if (!is_for_group(context->bridge.has_group_mac))
		return unicast_receive(skb, context, port);
	reason = group_admit(skb->ingress_ifindex);
	if (!reason)
		fragment_store(&context->packet, &context->packet.destination, context->packet.tuple.destination_port);
	return reason;
}
