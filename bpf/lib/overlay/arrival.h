/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The first step for packets that containers of other hosts send to this host. They arrive on a network interface (an
 * uplink) in a VXLAN tunnel or unchanged ("native routing"), or on a WireGuard device. The programs take VXLAN packets
 * from the uplink before the kernel's VXLAN device sees them, which is faster.
 *
 * This file checks which host has sent a packet, removes the tunnel's headers, and tries the fast path, which delivers
 * packets of known connections. Other packets take the slow path (overlay.h). For that path, `context->arrival` keeps
 * what the removed headers said: the sending host, and the sending container's identity.
 */
#pragma once
#include <linux/if_packet.h>
#include "../connection/fast.h"
#include "overlay.h"

/* A result of `arrival_receive`: the caller must pass the packet to `arrival_deliver`. */
#define ARRIVAL_SLOW -2

/* Whether these are the headers of weir's tunnel around an IP packet. Stores identity and protocol in `arrival`. */
static __always_inline bool is_vxlan(const struct vxlan_header *vxlan, struct arrival *arrival)
{
	arrival->identity = bpf_ntohl(vxlan->vni) >> 8;
	arrival->protocol = vxlan->eth.h_proto;
	return vxlan->udp.dest == bpf_htons(TUNNEL_PORT) && vxlan->flags == VXLAN_HAS_VNI &&
	       (vxlan->eth.h_proto == bpf_htons(ETH_P_IP) || vxlan->eth.h_proto == bpf_htons(ETH_P_IPV6));
}

/* ECN bits of the IP header (RFC 3168). If both are set, the VXLAN device has to copy them to the inner packet. */
#define ECN_MASK 3

/* Whether a frame has VXLAN headers, without IP options, fragmentation or a congestion mark. Fills `arrival`. */
static __always_inline bool arrival_read(struct __sk_buff *skb, struct arrival *arrival)
{
	const struct tunnel_header4 *ip4 = HEADER_AT(skb, ETH_HLEN, struct tunnel_header4);
	const struct tunnel_header6 *ip6 = HEADER_AT(skb, ETH_HLEN, struct tunnel_header6);

	if (skb->protocol == bpf_htons(ETH_P_IP)) {
		if (!ip4 || *(const __u8 *)ip4 != 0x45 || ip4->ip.protocol != IPPROTO_UDP ||
		    (ip4->ip.tos & ECN_MASK) == ECN_MASK ||
		    (ip4->ip.frag_off & bpf_htons(IP_MORE_FRAGMENTS | IP_FRAGMENT_OFFSET)))
			return false;
		arrival->sender = addr_from4(ip4->ip.saddr);
		arrival->receiver = addr_from4(ip4->ip.daddr);
		return is_vxlan(&ip4->vxlan, arrival);
	}
	if (skb->protocol != bpf_htons(ETH_P_IPV6) || !ip6 || ip6->ip.nexthdr != IPPROTO_UDP ||
	    (ip6->ip.flow_lbl[0] >> 4 & ECN_MASK) == ECN_MASK)
		return false;
	__builtin_memcpy(&arrival->sender, &ip6->ip.saddr, sizeof(arrival->sender));
	__builtin_memcpy(&arrival->receiver, &ip6->ip.daddr, sizeof(arrival->receiver));
	return is_vxlan(&ip6->vxlan, arrival);
}

/* Whether a packet in the tunnel is for a container. Packets for the host itself are left to the VXLAN device. */
static __always_inline bool is_for_endpoint(struct __sk_buff *skb, __be16 protocol)
{
	const __u32 ip = ETH_HLEN + tunnel_size(skb);
	struct addr destination = addr_from4(0);

	if (protocol == bpf_htons(ETH_P_IP)
		    ? bpf_skb_load_bytes(skb, ip + offsetof(struct iphdr, daddr), &destination.word[3], 4) < 0
		    : bpf_skb_load_bytes(skb, ip + offsetof(struct ipv6hdr, daddr), &destination, 16) < 0)
		return false;
	return bpf_map_lookup_elem(&weir_endpoint, &destination);
}

/*
 * Delivers a packet from a container of another host. Returns the tc action, ARRIVAL_SLOW for a health probe (health.h)
 * and for a packet from the tunnel that needs the slow path, or FAST_MISS for all other packets, which are unchanged.
 */
static __noinline int arrival_receive(struct __sk_buff *skb)
{
	const struct config *config = config_get();
	struct context *context = context_get();
	struct arrival *arrival;
	const struct addr *sender;
	const struct node *node;
	struct node_mac key = {};
	struct ethhdr *eth;
	int action;

	if (!config || !context || !config->overlay || skb->vlan_present || skb->pkt_type != PACKET_HOST)
		return FAST_MISS;
	/* the slow path or the VXLAN device drops what arrives in the clear */
	if (config->flags & CONFIG_ENCRYPTED)
		return FAST_MISS;
	arrival = &context->arrival;
	if (arrival_read(skb, arrival)) {
		node = bpf_map_lookup_elem(&weir_node, &arrival->sender);
		/* on other devices, such as bridges, any machine could spoof the address of a host */
		if (!node || !arrival->identity || node->ifindex != skb->ifindex ||
		    !addr_equal(&node->own_address, &arrival->receiver) ||
		    (!is_for_endpoint(skb, arrival->protocol) && arrival->identity != IDENTITY_HEALTH) ||
		    has_datagrams(skb, arrival->protocol, ETH_HLEN + tunnel_size(skb)) ||
		    tunnel_pop(skb, arrival->protocol) < 0)
			return FAST_MISS;
		action = fast_receive(skb, &arrival->sender, arrival->identity);
		return action == FAST_MISS ? ARRIVAL_SLOW : action;
	}
	/* Without a tunnel (native routing), the source MAC address identifies the sending host. */
	eth = HEADER_AT(skb, 0, struct ethhdr);
	if (!eth)
		return FAST_MISS;
	mac_copy(key.mac, eth->h_source);
	sender = bpf_map_lookup_elem(&weir_node_mac, &key);
	node = sender ? bpf_map_lookup_elem(&weir_node, sender) : 0;
	if (!node || node->ifindex != skb->ifindex)
		return FAST_MISS;
	action = fast_receive(skb, sender, /* identity */ 0);
	if (action != FAST_MISS || !health_is_probe(skb))
		return action;
	arrival->sender = node->address;
	arrival->identity = IDENTITY_HEALTH;
	return ARRIVAL_SLOW;
}

/* Delivers a packet from the tunnel, whose headers are removed. Returns the tc action. */
static __always_inline int arrival_deliver(struct __sk_buff *skb)
{
	struct context *context = context_begin(skb, DIRECTION_INGRESS);
	int reason = context ? tunnel_deliver(skb) : DROP_NO_CONFIGURATION;

	return reason ? drop(skb, DIRECTION_INGRESS, reason) : context->outcome.action;
}

/*
 * Drops a packet that another cluster has allowed for a former identity of its destination, as its tag shows
 * (wireguard.h). Returns the tc action.
 */
static __always_inline int arrival_refuse(struct __sk_buff *skb)
{
	struct context *context = context_begin(skb, DIRECTION_INGRESS);

	if (context && !parse(skb)) { /* for the event */
		tunnel_source(context);
		side_resolve(&context->packet.destination, &context->destination);
	}
	return drop(skb, DIRECTION_INGRESS, DROP_INVALID_IDENTITY);
}

/* Delivers a packet from a WireGuard device. Returns the tc action. */
static __always_inline int wireguard_receive(struct __sk_buff *skb)
{
	const struct config *config = config_get();
	struct context *context = context_get();
	int action, tag;

	if (!config || !context)
		return TC_ACT_SHOT;
	tag = wireguard_pop(skb, skb->ifindex == config->mesh, &context->arrival.sender, &context->arrival.identity);
	if (tag < 0) {
		context_begin(skb, DIRECTION_INGRESS);
		return drop(skb, DIRECTION_INGRESS, DROP_FOREIGN_SENDER);
	}
	if (tag_is_outdated(skb, tag))
		return arrival_refuse(skb);
	action = fast_receive(skb, &context->arrival.sender, context->arrival.identity);
	if (action == FAST_MISS)
		action = arrival_deliver(skb);
	if (action != TC_ACT_OK)
		return action;
	/* the host's routes to containers of other hosts have the VXLAN device, so its filters expect replies there */
	skb->mark = WIREGUARD_ADMITTED;
	return bpf_redirect(config->overlay, BPF_F_INGRESS);
}
