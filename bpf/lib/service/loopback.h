/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Lets a process of the host connect over IPv6 to a published port whose container has only IPv4, as `curl
 * http://[::1]:8080` does. The host's other connections to published ports get the container's address in the socket,
 * before there is a packet (socket.h). That does not work here: the kernel refuses to send a datagram of an IPv6 socket
 * to an IPv4 address, and so does a socket with IPV6_V6ONLY.
 *
 * Packets to any address of the host pass the loopback device. So a program there takes these packets, applies policy,
 * translates them to IPv4 (family.h) and delivers them to the container.
 */
#pragma once
#include "family.h"
#include "../packet/parse.h"

/*
 * Whether an IPv6 frame is for a published port of a container without IPv6. All other frames on the device are left
 * alone.
 */
static __always_inline bool loopback_needs_ipv4(struct __sk_buff *skb)
{
	const struct ipv6hdr *ip = HEADER_AT(skb, L3_OFFSET, struct ipv6hdr);
	const union l4_start *l4 = HEADER_AT(skb, L4_OFFSET6, union l4_start);
	const struct service *service;
	struct addr address;

	if (!ip || !l4 || (ip->nexthdr != IPPROTO_TCP && ip->nexthdr != IPPROTO_UDP))
		return false;
	address = addr_from6(&ip->daddr);
	service = service_find(&address, l4->destination, ip->nexthdr, /* has_own_ports */ false);
	return service && addr_is4(&service->address) && !addr_is_link_local6(&address) && !is_floating(&address);
}

/*
 * Removes the route that the sender's stack has attached to the packet, which leads to a socket of the host. Kernels
 * before 6.16 keep it in bpf_redirect_peer. No helper deletes a route, but setting empty tunnel metadata replaces it,
 * and the receiver ignores that.
 */
static __always_inline int route_clear(struct __sk_buff *skb)
{
	struct bpf_tunnel_key none = {};

	return bpf_skb_set_tunnel_key(skb, &none, TUNNEL_KEY_SIZE, 0) < 0 ? DROP_WRITE_ERROR : 0;
}

/* Decides on a packet of the host, translates it to IPv4 and delivers it. Returns 0 or a drop reason. */
static __always_inline int loopback_enter(struct __sk_buff *skb, struct context *context)
{
	const struct packet *packet = &context->packet;
	const struct endpoint *endpoint = side_resolve(&packet->destination, &context->destination);
	int reason;

	context->source.identity = IDENTITY_HOST;
	if (!endpoint)
		return DROP_STALE_OR_UNROUTABLE;
	reason = flow_verdict(/* is_reply */ false);
	if (!reason)
		reason = remap_apply(skb, context);
	if (!reason)
		reason = route_clear(skb);
	if (!reason)
		reason = family_to_ipv4(skb);
	return reason ? reason : deliver_local(skb, context);
}

/* Handles a frame for which `loopback_needs_ipv4` is true. Returns the tc action. */
static __always_inline int loopback_receive(struct __sk_buff *skb)
{
	struct context *context = context_begin(skb, DIRECTION_INGRESS);
	int reason;

	if (!context || parse(skb) || !frontend_resolve(context, /* is_virtual */ false) ||
	    !becomes_ipv4(&context->packet))
		return TC_ACT_UNSPEC;
	reason = loopback_enter(skb, context);
	return reason ? drop(skb, context->outcome.direction, reason) : context->outcome.action;
}
