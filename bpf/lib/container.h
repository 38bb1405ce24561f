/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The slow path for packets that a container sends: everything that the fast path (connection/fast.h) has not
 * forwarded. Two things make this hard. A container can put any source into its packets. And the destination in the
 * header is often not the real one: it may be a published port, a service or a masquerade port, while policy has to
 * decide on the two real ends.
 *
 * So a packet passes four stages. `container_frame` parses it, checks the Ethernet header, and handles ARP, neighbour
 * discovery and multicast. `container_packet` checks the source address and intercepts DNS. `container_decide`, in
 * target.h, finds the real destination and gets the verdict; it changes only the context, not the frame.
 * `container_send` then translates the frame and delivers it to a container, the host, another host or the world.
 *
 * Example: web (10.210.0.2) connects to 192.0.2.10:8080, a port of its host that is published for api (10.210.0.3:80).
 * `container_decide` replaces the destination in the context by 10.210.0.3:80, so policy sees web -> api on port 80,
 * and the connection entry stores 192.0.2.10:8080 as the frontend. `container_send` writes the new destination into the
 * packet and redirects it to api's interface. api's replies get the frontend as their source.
 */
#pragma once
#include "gateway/arp.h"
#include "dns/dns-proxy.h"
#include "service/family.h"
#include "gateway/multicast.h"
#include "connection/multihome.h"
#include "gateway/nd.h"
#include "overlay/overlay.h"
#include "packet/parse.h"
#include "router/router.h"
#include "target.h"

/*
 * Checks the Ethernet header: from the endpoint's MAC to the gateway's MAC, without a VLAN tag, which could lead into
 * another network behind the uplink. Returns 0 or a drop reason.
 */
static __always_inline int frame_check(struct __sk_buff *skb, const struct endpoint *endpoint)
{
	const struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);

	if (!eth)
		return DROP_INVALID;
	if (skb->vlan_present)
		return DROP_VLAN;
	if (!mac_equal(eth->h_source, endpoint->mac))
		return DROP_INVALID_SOURCE_MAC;
	if (!mac_equal(eth->h_dest, endpoint->gateway_mac))
		return eth->h_dest[0] & 1 ? DROP_MULTICAST : DROP_INVALID_DESTINATION_MAC;
	return 0;
}

/*
 * Rejects spoofed sources: the source address must belong to the device's container, and an ICMP error must quote a
 * packet to that address. Returns 0 or a drop reason. If this fails, `router_source` checks whether the label
 * weir.sources allows the address.
 */
static __always_inline int source_check(struct context *context, const struct device *device)
{
	const struct packet *packet = &context->packet;
	const struct endpoint *owner = device_owner(device, &packet->source);

	if (!owner || (packet->is_error && !addr_equal(&packet->source, &packet->tuple.source)))
		return DROP_INVALID_SOURCE_IP;
	if (owner != &device->endpoint)
		side_of_endpoint(owner, &context->source);
	return 0;
}

/*
 * Translates an admitted packet of a container if its connection uses a published port or a service. `outside` and
 * `outside_port` are the destination that is still in the frame. Returns 0 or a drop reason.
 */
static __always_inline int container_translate(struct __sk_buff *skb, struct context *context,
					       const struct addr *outside, __be16 outside_port)
{
	int reason;

	if (addr_is_loopback4(&context->packet.destination))
		return rewrite_destination(skb, context, outside, outside_port);
	if (!context->service.translated)
		return 0;
	if (becomes_ipv4(&context->packet))
		return family_to_ipv4(skb);
	if (!context->ct.reply)
		/*
		 * A hairpin request is masqueraded, because the container's kernel would drop a packet from its own
		 * address as spoofed.
		 */
		return context->delivery.hairpin ? frontend_masquerade(skb, context, &context->service.frontend)
						 : rewrite_destination(skb, context, outside, outside_port);
	reason = frontend_rewrite_source(skb, context);
	if (!reason && context->delivery.hairpin)
		reason = rewrite_destination(skb, context, outside, outside_port);
	return reason;
}

/*
 * Decides on a packet with a valid source, translates it and delivers it. A destination with `end.ifindex` is a
 * container of this host or the L7 proxy. `hop` is the next hop (router/next-hop.h) if the packet is routed via another
 * container or uses a secondary address, else 0. Returns 0 or a drop reason.
 */
static __always_inline int container_send(struct __sk_buff *skb, struct context *context, __u64 hop)
{
	const struct addr outside = context->packet.destination;
	const __be16 outside_port = context->packet.tuple.destination_port;
	const struct side *destination = &context->destination;
	int reason = hop ? router_admit(hop >> 32, hop) : container_admit(source_device(context));

	if (reason)
		return reason;
	fragment_store(&context->packet, &outside, outside_port);
	reason = remap_apply(skb, context);
	if (reason)
		return reason;
	/* A reply to an IPv6 client of a container that has only IPv4. */
	if (context->service.to_ipv6)
		return family_reply(skb);
	/* A reply to a client of another host's published port, or a request to a backend there (service/relay.h). */
	if (is_relayed(context))
		return relay_reply(skb);
	if (!destination->end.ifindex && needs_relay(context))
		return relay_forward_own(skb);
	if (!destination->end.ifindex && destination->identity != IDENTITY_HOST && !context->delivery.link)
		return is_for_overlay(context) ? overlay_send(skb) : deliver_world(skb);
	context->delivery.hairpin = context->delivery.link ||
				    (destination->end.ifindex && destination->container == context->source.container);
	reason = container_translate(skb, context, &outside, outside_port);
	if (reason)
		return reason;
	if (destination->end.ifindex)
		return deliver_local(skb, context);
	return context->delivery.link ? deliver_link(skb, context) : deliver_host(context);
}

/*
 * Sends a packet of the L7 proxy as if it came from the container that has its source address. If no container of this
 * host has it, the destination's device is used. Returns 0 or a drop reason.
 */
static __always_inline int proxy_send(struct __sk_buff *skb, struct context *context)
{
	const struct endpoint *owner = side_resolve(&context->packet.tuple.source, &context->source);

	if (!owner)
		owner = bpf_map_lookup_elem(&weir_endpoint, &context->packet.destination);
	if (!owner)
		return DROP_STALE_OR_UNROUTABLE;
	context->l7.from_proxy = true;
	context->l7.owner = owner->ifindex;
	return container_send(skb, context, /* hop */ 0);
}

/*
 * Handles a packet to port 53: answers it, redirects it to the agent, or leaves it to the caller. `is_routed` means
 * that it is for a neighbour (router/router.h), so the agent gets it only for block lists. Returns 0 if it was answered
 * or redirected, DNS_NOT_ANSWERED if the caller must send it, or a drop reason.
 */
static __always_inline int container_dns(struct __sk_buff *skb, struct context *context, const struct device *device,
					 bool is_routed)
{
	int reason = is_dns(&context->packet) ? dns_answer(skb) : DNS_NOT_ANSWERED;
	bool is_for_gateway, is_required;

	if (reason != DNS_NOT_ANSWERED || (is_routed && (!proxy_filters(context) || proxy_is_required(context))))
		return reason;
	/*
	 * Without Docker's DNS server, a container queries its gateway, where the agent answers. `is_required` means
	 * that the query must not bypass the agent.
	 */
	is_for_gateway =
		(context->source.flags & ENDPOINT_NO_RESOLVER) && is_gateway(device, &context->packet.destination);
	is_required = is_for_gateway && (context->source.flags & ENDPOINT_NO_WORLD);
	if (is_required && is_dns(&context->packet))
		return dns_deny(skb);
	/* PROXY_SERVER leaves the packet to the DNS server in its header. */
	is_required = is_required || proxy_is_required(context) || (proxy_filters(context) && proxy_may_be_query(skb));
	reason = is_required || is_for_gateway ? proxy_require(skb) : PROXY_SERVER;
	/*
	 * If the resolver is optional and does not take the query, send it on: the host may run a DNS server of its own.
	 */
	if (!is_required && reason != PROXY_RESOLVER)
		reason = PROXY_SERVER;
	if (reason == PROXY_RESOLVER ||
	    (!reason && is_dns_stream(&context->packet) && proxy_takes(skb, &context->packet)))
		return proxy_deliver(skb, context);
	return reason ? reason : DNS_NOT_ANSWERED;
}

/* Handles a parsed packet in a valid unicast frame. `hop` is from `hop_take`. Returns 0 or a drop reason. */
static __always_inline int container_packet(struct __sk_buff *skb, struct context *context, const struct device *device,
					    __u64 hop)
{
	const struct packet *packet = &context->packet;
	int reason = 0;

	if (source_check(context, device)) {
		reason = router_source();
		hop = hop ? hop : HOP_DIRECT;
	} else {
		hop = is_for_router(hop, device, packet) ? hop : 0;
		if (is_dns(packet) || is_dns_stream(packet)) {
			reason = container_dns(skb, context, device, hop);
			if (reason != DNS_NOT_ANSWERED)
				return reason;
			reason = 0;
		}
		if (!hop && (device->endpoint.flags & ENDPOINT_MULTIHOMED) && packet->tuple.protocol == IPPROTO_UDP)
			reason = multihome_reply(skb);
	}
	return reason ? reason : container_send(skb, context, hop);
}

/* Handles any frame of a container on the slow path. Returns 0 or a drop reason. */
static __always_inline int container_frame(struct __sk_buff *skb, struct context *context)
{
	__u32 ifindex = skb->ifindex;
	const struct device *device = bpf_map_lookup_elem(&weir_device, &ifindex);
	int reason, frame;
	__u64 hop;

	if (!device)
		return DROP_NO_CONFIGURATION;
	side_of_endpoint(&device->endpoint, &context->source);
	context->frame.socket = bpf_get_socket_cookie(skb);
	if (skb->protocol == bpf_htons(ETH_P_ARP))
		return arp_send(skb, context, device);
	reason = parse(skb);
	if (reason == DROP_FORBIDDEN_ICMP6)
		return nd_send(skb, context, device);
	/* `parse` returns DROP_MULTICAST for IPv6 multicast, which is handled below. */
	if (reason && reason != DROP_MULTICAST)
		return reason;
	hop = hop_take(skb, device, &context->packet);
	frame = frame_check(skb, &device->endpoint);
	if (frame == DROP_MULTICAST)
		return multicast_send(skb);
	if (reason || frame)
		return reason ? reason : frame;
	return container_packet(skb, context, device, hop);
}
