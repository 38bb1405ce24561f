/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/* Packets that a container sends. */
#pragma once
#include "gateway/arp.h"
#include "dns/dns-proxy.h"
#include "service/external.h"
#include "service/family.h"
#include "gateway/multicast.h"
#include "connection/multihome.h"
#include "gateway/nd.h"
#include "overlay/overlay.h"
#include "packet/parse.h"
#include "router/router.h"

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
 * packet to that address. Returns 0 or a drop reason. Further addresses of a container are left to `router_source`.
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

static __always_inline bool is_gateway(const struct device *device, const struct addr *address)
{
	return addr_equal(address, &device->gateway4) || nd_is_gateway(device, address);
}

/*
 * Resolves a destination that is an address of the host or of a service: a frontend, or the reply to a client whose
 * address was translated (a hairpin connection, an IPv6 client). Sets `found` and the flow's real destination in both
 * cases, and `mapping` for replies. Returns the destination's endpoint, if it is on this host.
 */
static __always_inline const struct endpoint *host_port_find(struct context *context, struct nat_entry **mapping,
							     bool *found)
{
	struct packet *packet = &context->packet;
	const bool is_virtual = context->destination.ipcache_flags & IPCACHE_SERVICE;
	/* a SYN is no reply, and most services are used with TCP */
	const bool is_opening = is_virtual && packet->protocol == IPPROTO_TCP && !ct_is_resumed(packet);
	struct nat_entry *nat = is_opening ? 0 : nat_find(&packet->tuple);
	const struct endpoint *endpoint;

	*mapping = nat;
	if (nat) {
		context->rewrite.old_address = packet->destination;
		context->rewrite.old_port = packet->tuple.destination_port;
		packet->destination = packet->tuple.destination = nat->address;
		packet->tuple.destination_port = nat->port;
	}
	*found = nat || frontend_resolve(context, is_virtual);
	if (!*found)
		return 0;
	endpoint = side_resolve(&packet->destination, &context->destination);
	if (addr_is_loopback6(&packet->destination) || addr_is_loopback4(&packet->destination))
		context->destination.identity = IDENTITY_HOST;
	return endpoint;
}

/* Translates an admitted packet of a container if its connection uses a published port. Returns 0 or a drop reason. */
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
		/* its kernel would drop a packet from its own address as spoofed */
		return context->delivery.hairpin ? frontend_masquerade(skb, context, &context->service.frontend)
						 : rewrite_destination(skb, context, outside, outside_port);
	reason = frontend_rewrite_source(skb, context);
	if (!reason && context->delivery.hairpin)
		reason = rewrite_destination(skb, context, outside, outside_port);
	return reason;
}

/*
 * Whether the addresses of source and destination are on the same Docker network. Networks without isolation have one
 * network group in common, but each has its own gateway.
 */
static __always_inline bool is_on_link(const struct context *context, const struct device *device)
{
	__u32 ifindex = context->destination.end.ifindex;
	const struct device *peer;

	if (context->source.network != context->destination.network)
		return false;
	peer = bpf_map_lookup_elem(&weir_device, &ifindex);
	return peer && addr_equal(&peer->gateway4, &device->gateway4) && addr_equal(&peer->gateway6, &device->gateway6);
}

/* Finds the real destination of a container's packet, and decides on it. Returns 0 or a drop reason. */
static __always_inline int container_decide(struct context *context, const struct device *device)
{
	const struct packet *packet = &context->packet;
	struct side *destination = &context->destination;
	struct nat_entry *mapping = 0;
	const struct endpoint *endpoint;
	bool found = false, is_external;
	int reason;

	if (tunnel_is_forged(packet))
		return DROP_FOREIGN_SENDER;
	if (!is_forwardable(&packet->destination))
		return DROP_UNKNOWN_L3_TARGET;
	endpoint = side_resolve(&packet->destination, destination);
	/* the proxy uses the addresses that the server is to see, so there is nothing to translate */
	if (!endpoint && leg_is_upstream(context))
		return context->l7.from_proxy && (destination->ipcache_flags & IPCACHE_UNROUTABLE)
			       ? DROP_STALE_OR_UNROUTABLE
			       : flow_verdict(false);
	/* only the host can have the gateway's address, or an IPv6 client that is translated to it */
	if (is_gateway(device, &packet->destination) && !endpoint && destination->identity != IDENTITY_HOST) {
		if (!nat_find(&packet->tuple))
			return DROP_UNKNOWN_L3_TARGET;
		destination->identity = IDENTITY_HOST;
	}
	is_external = is_for_external(context);
	if (is_external || destination->identity == IDENTITY_HOST || (destination->ipcache_flags & IPCACHE_SERVICE))
		endpoint = host_port_find(context, &mapping, &found);
	if ((is_external && !found) || (destination->ipcache_flags & IPCACHE_SERVICE) ||
	    ((destination->ipcache_flags & IPCACHE_FLOATING) && !is_icmp(packet->tuple.protocol)))
		return DROP_NO_BACKEND;
	/* the backend of a service may be outside */
	if ((destination->ipcache_flags & IPCACHE_UNROUTABLE) ||
	    (found && !endpoint && !context->service.backend && !becomes_ipv6(packet) &&
	     !addr_is_loopback4(&packet->destination) && !addr_is_link_local6(&packet->destination))) {
		destination->identity = IDENTITY_UNKNOWN;
		return DROP_STALE_OR_UNROUTABLE;
	}
	context->delivery.on_link = endpoint && (!found || context->service.backend) && is_on_link(context, device);
	reason = flow_verdict(mapping != 0);
	if (is_policy_drop(reason) && context->outcome.direction == DIRECTION_EGRESS && !context->ct.reply &&
	    (context->source.flags & ENDPOINT_REJECTS)) {
		context->config.flags |= CONFIG_DENY_ICMP;
		context->outcome.is_refused = true;
	}
	/* the reset comes from the address that the client has used */
	if (context->outcome.is_refused && context->service.translated)
		frontend_undo(context);
	if (reason)
		return reason;
	if (mapping) {
		mapping->expires = context->ct.expires;
		remap_unmasquerade(context);
	}
	balance_track(context);
	multihome_track(context);
	context->service.to_ipv6 = found && becomes_ipv6(packet);
	return 0;
}

/* As a global function, it hides its many paths from the verifier, which would check the delivery for each of them. */
__noinline int container_admit(__u32 ifindex)
{
	const struct device *device = bpf_map_lookup_elem(&weir_device, &ifindex);
	struct context *context = context_get();

	return context && device ? container_decide(context, device) : DROP_NO_CONFIGURATION;
}

/* `hop` is the next hop if the packet is for `router_admit`, else 0. Returns 0 or a drop reason. */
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
	if (context->service.to_ipv6)
		return family_reply(skb);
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

/* Sends a packet of the proxy for requests, as the container for which it stands would. Returns 0 or a drop reason. */
static __always_inline int proxy_send(struct __sk_buff *skb, struct context *context)
{
	const struct endpoint *owner = side_resolve(&context->packet.tuple.source, &context->source);

	if (!owner)
		owner = bpf_map_lookup_elem(&weir_endpoint, &context->packet.destination);
	if (!owner)
		return DROP_STALE_OR_UNROUTABLE;
	context->l7.from_proxy = true;
	context->l7.owner = owner->ifindex;
	return container_send(skb, context, 0);
}

/* Handles a packet to port 53. Returns 0 if it is done with, DNS_NOT_ANSWERED if it is to be sent, or a drop reason. */
static __always_inline int container_dns(struct __sk_buff *skb, struct context *context, const struct device *device,
					 bool is_routed)
{
	int reason = is_dns(&context->packet) ? dns_answer(skb) : DNS_NOT_ANSWERED;
	bool is_for_gateway, is_required;

	if (reason != DNS_NOT_ANSWERED || is_routed)
		return reason;
	is_for_gateway =
		(context->source.flags & ENDPOINT_NO_RESOLVER) && is_gateway(device, &context->packet.destination);
	is_required = is_for_gateway && (context->source.flags & ENDPOINT_NO_WORLD);
	if (is_required && is_dns(&context->packet))
		return dns_deny(skb);
	is_required = is_required || proxy_is_required(context);
	reason = is_required || is_for_gateway ? proxy_require(skb) : PROXY_SERVER;
	/* without the agent, the host may have a server of its own */
	if (!is_required && reason != PROXY_AGENT)
		reason = PROXY_SERVER;
	if (reason == PROXY_AGENT || (!reason && is_dns_stream(&context->packet) && proxy_takes(skb, &context->packet)))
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
	/* `parse` reports IPv6 multicast itself */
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
