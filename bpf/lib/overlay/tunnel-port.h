/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Keeps others from injecting packets into the VXLAN tunnel between weir's hosts. A tunnel packet names its sender's
 * identity, by which policy decides, so a forged one could pass as any container. A host accepts packets on the
 * tunnel's UDP port, 8472, if their source address is that of another host.
 *
 * But others can get such an address too. Containers of other Docker drivers and machines behind a host get it by
 * masquerading, and containers may spoof it. `tunnel_is_misused` recognizes their packets to this port when they enter
 * the host, and its caller drops them.
 */
#pragma once
#include "../config.h"
#include "../connection/nat.h"
#include "../packet/parse6.h"
#include "tunnel.h"

/* Most extension headers of IPv6 that are skipped. A packet with more counts as one to the tunnel port. */
#define EXTENSIONS 6
#define AH_UNIT 4 /* an authentication header gives its length in units of this many bytes */

struct addresses {
	struct addr source;
	struct addr destination;
};

static __always_inline bool has_tunnel_port(struct __sk_buff *skb, __u32 l4)
{
	__be16 port = 0;

	return !bpf_skb_load_bytes(skb, l4 + offsetof(struct udphdr, dest), &port, sizeof(port)) &&
	       port == bpf_htons(TUNNEL_PORT);
}

/*
 * Whether an IPv4 packet is for the tunnel port; if so, it fills `addresses`. Later fragments are ignored: without the
 * first one, no datagram arrives.
 */
static __always_inline bool uses_tunnel_port4(struct __sk_buff *skb, struct addresses *addresses)
{
	struct iphdr ip;

	if (bpf_skb_load_bytes(skb, L3_OFFSET, &ip, sizeof(ip)) || ip.protocol != IPPROTO_UDP ||
	    (ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET)) || !has_tunnel_port(skb, L3_OFFSET + ip.ihl * 4))
		return false;
	addresses->source = addr_from4(ip.saddr);
	addresses->destination = addr_from4(ip.daddr);
	return true;
}

static __always_inline bool uses_tunnel_port6(struct __sk_buff *skb, struct addresses *addresses)
{
	__u32 at = L4_OFFSET6;
	struct ipv6hdr ip __attribute__((aligned(8)));
	__u8 header[4], next;

	if (bpf_skb_load_bytes(skb, L3_OFFSET, &ip, sizeof(ip)))
		return false;
	next = ip.nexthdr;
#pragma unroll
	for (int i = 0; i < EXTENSIONS && is_extension(next); i++) {
		if (bpf_skb_load_bytes(skb, at, header, sizeof(header)))
			return false;
		if (next == IPPROTO_FRAGMENT && (header[2] || header[3] & 0xf8))
			return false;
		at += next == IPPROTO_FRAGMENT ? EXTENSION_SIZE
		      : next == IPPROTO_AH     ? (header[1] + 2) * AH_UNIT
					       : (header[1] + 1) * EXTENSION_SIZE;
		next = header[0];
	}
	if (!is_extension(next) && (next != IPPROTO_UDP || !has_tunnel_port(skb, at)))
		return false;
	addresses->source = addr_from6(&ip.saddr);
	addresses->destination = addr_from6(&ip.daddr);
	return true;
}

/* Whether a device is a bridge of the host, or is not in weir_uplink at all. */
static __always_inline bool is_from_bridge(__u32 ifindex)
{
	const struct uplink *uplink = bpf_map_lookup_elem(&weir_uplink, &ifindex);

	return !uplink || uplink_is_bridge(uplink);
}

/*
 * Whether a packet to the tunnel port of this or another host must be dropped. That is so if it comes from a bridge,
 * behind which are containers of other drivers. It is also so if this host would forward it to another host, and its
 * source address belongs to no other host.
 */
static __noinline bool tunnel_is_misused(struct __sk_buff *skb)
{
	const struct config *config = config_get();
	const struct ipcache_entry *receiver;
	struct addresses addresses = {};
	bool is_used = false;

	if (!config || !config->overlay)
		return false;
	if (skb->protocol == bpf_htons(ETH_P_IP))
		is_used = uses_tunnel_port4(skb, &addresses);
	else if (skb->protocol == bpf_htons(ETH_P_IPV6))
		is_used = uses_tunnel_port6(skb, &addresses);
	else if (skb->protocol == bpf_htons(ETH_P_8021Q) || skb->protocol == bpf_htons(ETH_P_8021AD))
		return is_from_bridge(skb->ifindex); /* the kernel removes a second tag after this program */
	if (!is_used)
		return false;
	receiver = ipcache_lookup(&addresses.destination);
	if (!receiver || (receiver->identity != IDENTITY_HOST && receiver->identity != IDENTITY_REMOTE_NODE))
		return false;
	return is_from_bridge(skb->ifindex) ||
	       (receiver->identity == IDENTITY_REMOTE_NODE && !is_other_host(&addresses.source));
}
