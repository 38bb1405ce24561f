/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Sends packets of containers to other hosts in VXLAN (RFC 7348), and unpacks those that arrive. The programs add and
 * remove the headers themselves where they can, because the kernel's VXLAN device needs a route lookup, the host's
 * netfilter rules and another softirq for each packet. The device handles the rest, such as packets to a host on
 * another Ethernet segment. `node_send` chooses between these paths.
 *
 * A `node` is the path to another host (node.h). `identity` is the number by which policy refers to the sending
 * container, and is sent as the VXLAN network identifier.
 */
#pragma once
#include "../config.h"
#include "node.h"
#include "../packet/packet.h"
#include "wireguard.h"

#define TUNNEL_TTL 64
#define VXLAN_HAS_VNI bpf_htonl(0x08000000)
/* Flags of bpf_skb_adjust_room since Linux 6.3 */
#define ADJ_ROOM_DECAP_L3_IPV4 (1ull << 7)
#define ADJ_ROOM_DECAP_L3_IPV6 (1ull << 8)

/* The headers that VXLAN inserts between the Ethernet header and the container's packet. */
struct tunnel_header4 {
	struct iphdr ip;
	struct vxlan_header vxlan;
} __attribute__((packed));

struct tunnel_header6 {
	struct ipv6hdr ip;
	struct vxlan_header vxlan;
} __attribute__((packed));

#define ENCAPSULATE(family)                                                                                            \
	(BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_ENCAP_L3_##family | BPF_F_ADJ_ROOM_ENCAP_L4_UDP |                   \
	 BPF_F_ADJ_ROOM_ENCAP_L2(ETH_HLEN) | BPF_F_ADJ_ROOM_ENCAP_L2_ETH)

/* Fills the headers behind that of IP. Returns 0 or a negative error. */
static __always_inline int vxlan_fill(struct __sk_buff *skb, struct vxlan_header *vxlan, __u32 identity)
{
	/* the port distributes flows over paths and CPUs */
	vxlan->udp.source = bpf_htons(0x8000 | (bpf_get_hash_recalc(skb) & 0x7fff));
	vxlan->udp.dest = bpf_htons(TUNNEL_PORT);
	vxlan->udp.len = bpf_htons(skb->len - ETH_HLEN + sizeof(*vxlan));
	vxlan->flags = VXLAN_HAS_VNI;
	vxlan->vni = bpf_htonl(identity << 8);
	return bpf_skb_load_bytes(skb, 0, &vxlan->eth, ETH_HLEN);
}

static __always_inline int tunnel_push4(struct __sk_buff *skb, const struct node *node, __u32 identity)
{
	struct tunnel_header4 header __attribute__((aligned(8))) = {
		.ip = { .version = 4,
			.ihl = 5,
			.tot_len = bpf_htons(skb->len - ETH_HLEN + sizeof(header)),
			.frag_off = bpf_htons(IP_DONT_FRAGMENT),
			.ttl = TUNNEL_TTL,
			.protocol = IPPROTO_UDP,
			.saddr = node->own_address.word[3],
			.daddr = node->address.word[3] },
	};

	header.ip.check = ip_checksum(&header.ip);
	if (vxlan_fill(skb, &header.vxlan, identity) < 0 ||
	    bpf_skb_adjust_room(skb, sizeof(header), BPF_ADJ_ROOM_MAC, ENCAPSULATE(IPV4)) < 0)
		return -1;
	return bpf_skb_store_bytes(skb, ETH_HLEN, &header, sizeof(header), BPF_F_RECOMPUTE_CSUM);
}

static __always_inline int tunnel_push6(struct __sk_buff *skb, const struct node *node, __u32 identity)
{
	struct tunnel_header6 header __attribute__((aligned(8))) = {
		.ip = { .version = 6,
			.payload_len = bpf_htons(skb->len - ETH_HLEN + sizeof(header.vxlan)),
			.nexthdr = IPPROTO_UDP,
			.hop_limit = TUNNEL_TTL },
	};

	__builtin_memcpy(&header.ip.saddr, &node->own_address, sizeof(header.ip.saddr));
	__builtin_memcpy(&header.ip.daddr, &node->address, sizeof(header.ip.daddr));
	if (vxlan_fill(skb, &header.vxlan, identity) < 0 ||
	    bpf_skb_adjust_room(skb, sizeof(header), BPF_ADJ_ROOM_MAC, ENCAPSULATE(IPV6)) < 0)
		return -1;
	return bpf_skb_store_bytes(skb, ETH_HLEN, &header, sizeof(header), BPF_F_RECOMPUTE_CSUM);
}

/*
 * Whether a packet consists of several UDP datagrams (GSO). The kernel cannot segment it after a program has added or
 * removed headers. `protocol` is that of the IP header at `ip`.
 */
static __always_inline bool has_datagrams(struct __sk_buff *skb, __be16 protocol, __u32 ip)
{
	__u8 inner = 0;

	if (!skb->gso_size)
		return false;
	ip += protocol == bpf_htons(ETH_P_IP) ? offsetof(struct iphdr, protocol) : offsetof(struct ipv6hdr, nexthdr);
	return bpf_skb_load_bytes(skb, ip, &inner, sizeof(inner)) < 0 || inner != IPPROTO_TCP;
}

/*
 * Adds the headers for a host on the same Ethernet segment. Returns 0 or a negative error; the packet is unchanged
 * then.
 */
static __noinline int tunnel_push(struct __sk_buff *skb, const struct node *node, __u32 identity)
{
	if (skb->len > 0xffff - sizeof(struct tunnel_header6))
		return -1;
	return addr_is4(&node->address) ? tunnel_push4(skb, node, identity) : tunnel_push6(skb, node, identity);
}

/* Returns the size of the headers, depending on the address family of the hosts. */
static __always_inline __u32 tunnel_size(struct __sk_buff *skb)
{
	return skb->protocol == bpf_htons(ETH_P_IP) ? sizeof(struct tunnel_header4) : sizeof(struct tunnel_header6);
}

/* Removes the headers. Returns 0 or a negative error; the packet is unchanged then. */
static __always_inline int tunnel_pop(struct __sk_buff *skb, __be16 protocol)
{
	const __s32 size = tunnel_size(skb);
	__u64 flags = BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_NO_CSUM_RESET;

	if (protocol != skb->protocol)
		flags |= protocol == bpf_htons(ETH_P_IP) ? ADJ_ROOM_DECAP_L3_IPV4 : ADJ_ROOM_DECAP_L3_IPV6;
	if (bpf_skb_adjust_room(skb, -size, BPF_ADJ_ROOM_MAC, flags) < 0)
		return -1;
	/* the network interface may have verified the checksum of the outer UDP header only */
	bpf_csum_level(skb, BPF_CSUM_LEVEL_DEC);
	return bpf_skb_store_bytes(skb, offsetof(struct ethhdr, h_proto), &protocol, sizeof(protocol), 0);
}

/*
 * Sets the host to which the VXLAN device sends a packet, and the identity of its sender. Returns 0 or a negative error.
 * Not inlined, so that its key is not on the stack during `wireguard_send`.
 */
static __noinline int tunnel_address(struct __sk_buff *skb, const struct addr *host, __u32 identity)
{
	struct bpf_tunnel_key key = { .tunnel_id = identity, .tunnel_ttl = TUNNEL_TTL };
	__u64 flags = BPF_F_ZERO_CSUM_TX;

	if (addr_is4(host)) {
		key.remote_ipv4 = bpf_ntohl(host->word[3]);
	} else {
		__builtin_memcpy(key.remote_ipv6, host, sizeof(key.remote_ipv6));
		flags = BPF_F_TUNINFO_IPV6;
	}
	return bpf_skb_set_tunnel_key(skb, &key, TUNNEL_KEY_SIZE, flags);
}

/* Sends a packet through the VXLAN device, or through WireGuard. Returns the tc action or a negative error. */
static __noinline int device_send(struct __sk_buff *skb, const struct addr *host, __u32 identity)
{
	const struct config *config = config_get();
	const struct node *node = bpf_map_lookup_elem(&weir_node, host);

	if (node && (node->flags & NODE_WIREGUARD))
		return wireguard_send(skb, host, identity);
	if (!config || !config->overlay || (config->flags & CONFIG_ENCRYPTED) || is_mesh_host(host) ||
	    tunnel_address(skb, host, identity) < 0)
		return -1;
	return bpf_redirect(config->overlay, 0);
}

/*
 * Sends a packet to another host: unchanged, with the headers of the tunnel, or by `device_send`. The last applies to
 * hosts without an `ifindex`: those on another segment, and those whose packets are encrypted. Returns the tc action or
 * a negative error.
 */
static __always_inline int node_send(struct __sk_buff *skb, const struct node *node, __u32 identity)
{
	const bool is_native = node->flags & NODE_NATIVE;
	struct ethhdr *eth;

	if (!node->ifindex || (!is_native && tunnel_push(skb, node, identity) < 0))
		return device_send(skb, &node->address, identity);
	eth = HEADER_AT(skb, 0, struct ethhdr);
	if (!eth)
		return -1;
	mac_copy(eth->h_dest, node->mac);
	mac_copy(eth->h_source, node->own_mac);
	if (!is_native)
		eth->h_proto = addr_is4(&node->address) ? bpf_htons(ETH_P_IP) : bpf_htons(ETH_P_IPV6);
	return bpf_redirect(node->ifindex, 0);
}
