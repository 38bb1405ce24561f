/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Decides on the frames of a bridge that belong to no connection: those that make the link work, and broadcast and
 * multicast. ARP, neighbour discovery and group membership pass under any rules. But no container may announce the IP
 * address of a neighbour or of the gateway, or send with their MAC address, because it would get their traffic.
 */
#pragma once
#include "../gateway/arp.h"
#include "../gateway/nd.h"
#include "../stack/handover.h"
#include "maps.h"

/* The result of `link_check` for a frame that is no message of the link. */
#define LINK_OTHER -1

enum link_message {
	LINK_LISTENER_QUERY = 130,
	LINK_ROUTER_SOLICITATION = 133,
	LINK_SOLICITATION = 135,
	LINK_ADVERTISEMENT = 136,
	LINK_LISTENER_REPORT = 143,
};
#define LINK_HOPS 255

/* Whether the source MAC address of a container's frame belongs to a neighbour or to the bridge. */
static __always_inline bool mac_is_forged(const struct ethhdr *eth, const struct device *port)
{
	return !mac_equal(eth->h_source, port->endpoint.mac) &&
	       (mac_equal(eth->h_source, port->endpoint.gateway_mac) || port_with_mac(port, eth->h_source));
}

/* Checks an address that the device `sender` announces on the bridge of `port`. Returns 0 or a drop reason. */
static __noinline int announcement_check(const struct device *port, __u32 sender, const struct addr *address)
{
	const struct endpoint *owner = bpf_map_lookup_elem(&weir_bridged, address);

	if (!sender) /* the host */
		return 0;
	if (owner)
		return owner->network == port->endpoint.network && owner->ifindex != sender ? DROP_INVALID_SOURCE_IP
											    : 0;
	if (!addr_equal(address, &port->gateway4) && !addr_equal(address, &port->gateway6))
		return 0;
	return is_host(address) ? DROP_INVALID_SOURCE_IP : 0;
}

/* Whether the packet is for a multicast group, and has a TTL of 1, so that no router forwards it. */
static __always_inline bool is_link_multicast(struct __sk_buff *skb, const struct packet *packet)
{
	const __u32 offset = packet->is6 ? offsetof(struct ipv6hdr, hop_limit) : offsetof(struct iphdr, ttl);
	__u8 hops = 0;

	if (bpf_skb_load_bytes(skb, L3_OFFSET + offset, &hops, sizeof(hops)) || hops != 1)
		return false;
	return packet->is6 ? addr_is_multicast6(&packet->destination) : addr_is_multicast4(&packet->destination);
}

/* Whether the packet is a message of IGMP or MLD, without which a bridge that snoops would withhold multicast. */
static __always_inline bool is_membership(struct __sk_buff *skb, const struct packet *packet)
{
	__u8 start[EXTENSION_SIZE + 1] = {};

	if (!is_link_multicast(skb, packet))
		return false;
	if (!packet->is6)
		return packet->protocol == IPPROTO_IGMP;
	if (packet->protocol != IPPROTO_HOPOPTS || bpf_skb_load_bytes(skb, L4_OFFSET6, start, sizeof(start)) ||
	    start[0] != IPPROTO_ICMPV6 || start[1])
		return false;
	return start[EXTENSION_SIZE] == LINK_LISTENER_REPORT ||
	       (start[EXTENSION_SIZE] >= LINK_LISTENER_QUERY && start[EXTENSION_SIZE] < LINK_ROUTER_SOLICITATION);
}

/* Whether a message of neighbour discovery stays on the link, so that it cannot carry data past the rules. */
static __always_inline bool nd_is_on_link(struct __sk_buff *skb, const struct packet *packet, const struct device *port,
					  bool is_sent)
{
	const struct ipv6hdr *ip = HEADER_AT(skb, L3_OFFSET, struct ipv6hdr);
	const struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);
	const struct endpoint *owner;

	if (!ip || !eth || ip->hop_limit != LINK_HOPS || packet->l4 != L4_OFFSET6)
		return false;
	if (!is_routable(&packet->destination))
		return true;
	if (!is_sent)
		return port_owner(port, &packet->destination);
	owner = bpf_map_lookup_elem(&weir_bridged, &packet->destination);
	if (owner)
		return owner->network == port->endpoint.network;
	if (is_host(&packet->destination))
		return true;
	/* An unknown MAC address may be that of the port itself, for which the host routes too. */
	return packet->destination.half[0] == port->ip6.half[0] &&
	       !mac_equal(eth->h_dest, port->endpoint.gateway_mac) && !port_with_mac(port, eth->h_dest);
}

/*
 * Decides on a frame for which `parse` has returned `reason`. `sender` is the device on which it has reached the host.
 * Returns 0, a drop reason or LINK_OTHER.
 */
static __noinline int link_check(struct __sk_buff *skb, const struct device *port, __u32 sender, int reason)
{
	const struct context *context = context_get();
	struct addr address = addr_from4(0);
	const struct packet *packet;

	if (!context)
		return DROP_NO_CONFIGURATION;
	packet = &context->packet;
	if (skb->protocol == bpf_htons(ETH_P_ARP)) {
		if (bpf_skb_load_bytes(skb, offsetof(struct arp_frame, sender_ip), &address.word[3], sizeof(__be32)))
			return LINK_OTHER;
		return announcement_check(port, sender, &address);
	}
	if (reason != DROP_FORBIDDEN_ICMP6)
		return is_membership(skb, packet) ? 0 : LINK_OTHER;
	address = packet->source;
	if (packet->icmp_type == LINK_ADVERTISEMENT)
		bpf_skb_load_bytes(skb, offsetof(struct nd_frame, target), &address, sizeof(address));
	if (announcement_check(port, sender, &address))
		return DROP_INVALID_SOURCE_IP;
	if (!nd_is_on_link(skb, packet, port, sender == skb->ifindex))
		return LINK_OTHER;
	if (packet->icmp_type == LINK_SOLICITATION || packet->icmp_type == LINK_ADVERTISEMENT ||
	    packet->icmp_type == LINK_ROUTER_SOLICITATION)
		return 0;
	/* The remaining messages change routes. */
	return port_get(sender) ? LINK_OTHER : 0;
}

/* Whether `parse` has found all that policy needs in an IPv6 multicast packet, for which it returns no other reason. */
static __always_inline bool group_is_parsed(const struct packet *packet)
{
	return packet->tuple.destination_port || (packet->protocol == PROTOCOL_VRRP && packet->l4);
}

/*
 * Whether the packet is a broadcast or multicast. `has_group_mac` alone does not say so, because Linux also accepts a
 * packet to its own address in such a frame, and a broadcast in a frame to its own MAC address.
 */
__noinline int is_for_group(__u32 has_group_mac)
{
	const struct context *context = context_get();
	const struct addr *address;

	if (!context)
		return false;
	address = &context->packet.destination;
	if (!is_routable(address))
		return is_group_address(address);
	return (has_group_mac || bpf_map_lookup_elem(&weir_broadcast, address)) &&
	       !bpf_map_lookup_elem(&weir_bridged, address) && !is_host(address);
}

/*
 * Returns the tag for a broadcast or multicast of a container with egress rules. The port of each neighbour decides on its
 * own copy. The host and other machines on the bridge have no such port, so the gate drops their copies by this tag
 * (features/bridges/gate.ts).
 */
__noinline int group_tag(void)
{
	struct context *context = context_get();

	if (!context)
		return STACK_FOR_NEIGHBOURS;
	side_lookup(DIRECTION_EGRESS, context->source.identity, IDENTITY_HOST, PEER_ANY,
		    policy_port(&context->packet.tuple, /* reply */ false));
	copy_amend(DIRECTION_EGRESS, context->source.identity, PEER_ANY, context->packet.tuple.destination_port);
	return context->policy.verdict.reason ? STACK_FOR_NEIGHBOURS : STACK_FOR_HOST_TOO;
}

/* Decides on one receiver's copy, as if the device `sender` had sent it to that container. Returns 0 or a drop reason. */
__noinline int group_admit(__u32 sender)
{
	const struct device *neighbour = port_get(sender);
	struct context *context = context_get();

	if (!context)
		return DROP_NO_CONFIGURATION;
	if (neighbour)
		side_of_endpoint(&neighbour->endpoint, &context->source);
	else
		side_of_ipcache(&context->packet.source, &context->source);
	if (!sender)
		context->source.identity = IDENTITY_HOST;
	else if (!neighbour && !identity_is_world(context->source.identity))
		context->source.identity = IDENTITY_WORLD;
	context->delivery.is_copy = true;
	return flow_decide();
}
