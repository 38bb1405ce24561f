/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Sends and receives the packets of containers through WireGuard, if traffic between hosts is encrypted or goes to
 * another cluster of the mesh. weir's WireGuard devices have no address and no route: the programs hand packets to
 * them, and take packets from them.
 *
 * The receiver must learn the sender's identity. So inside WireGuard, a packet gets a further IP header and a GRE
 * header (RFC 2890), whose key field is the identity. The addresses in that IP header are no real ones, but numbers
 * that stand for the WireGuard keys of both hosts. WireGuard chooses the peer by the destination, and accepts a source
 * only from the peer that has this key. So the source proves which host has sent the packet.
 *
 * Between clusters, the sender's egress policy may have allowed a packet for a container whose address belongs to
 * another container by now. So the IP header also has a "tag", a short hash of the identity that the sender expects at
 * the destination. The receiver drops a packet with the wrong tag.
 */
#pragma once
#include "../config.h"
#include "format.h"
#include "node.h"
#include "../packet/packet.h"
#include "../policy/ipcache.h"

#define WIREGUARD_PORT 8473 /* UDP port of the first device; the second one has the next port */
#define WIREGUARD_TTL 64
#define WIREGUARD_PREFIX6 bpf_htonl(0xfd776569) /* of IPv6 addresses; the number of a key is the last word */
#define WIREGUARD_ADMITTED 0x77656972		/* mark of a packet for the host, on its way to the VXLAN device */
#define GRE_HAS_KEY bpf_htons(0x2000)

/* The path to a host that has NODE_WIREGUARD. */
struct wireguard {
	__u32 ifindex;
	__u32 number; /* number of the other host's key */
	__u32 own_number;
};

/*
 * @map address of another host → the WireGuard device that leads to it, and the numbers that stand for its key and this
 * host's key | agent | rebuilt
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 8192);
	__type(key, struct addr);
	__type(value, struct wireguard);
} weir_wireguard SEC(".maps");

/* @map number that stands for a WireGuard key → the other host that has this key | agent | rebuilt */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 16384);
	__type(key, __u32);
	__type(value, struct addr);
} weir_node_key SEC(".maps");

/*
 * The outer header has the same IP version as the packet, because programs cannot change the version before Linux 6.3.
 */
struct wireguard_header4 {
	struct iphdr ip;
	struct gre_header gre;
};

struct wireguard_header6 {
	struct ipv6hdr ip;
	struct gre_header gre;
};

/*
 * Returns the tag of an identity. The tag's low byte is sent as the TTL, and its high byte as the TOS without the ECN
 * bits, or as the end of the flow label: segmentation copies these fields. The high byte is never 0, which stands for
 * no tag. The tag is this short because a further header field would lower the MTU of running containers. So one in
 * 16,128 changes of identity keeps its tag, and is not detected.
 */
static __always_inline __u32 tag_of(__u32 identity)
{
	return (1 + (identity >> 8) % 63) << 10 | (identity & 0xff);
}

/* The value without a tag: an ordinary TTL, and no bit of TAG_HIGH. */
#define TAG_NONE WIREGUARD_TTL
#define TAG_HIGH 0xfc00

static __always_inline bool destination_read(struct __sk_buff *skb, struct addr *address)
{
	*address = addr_from4(0);
	if (skb->protocol == bpf_htons(ETH_P_IP))
		return !bpf_skb_load_bytes(skb, ETH_HLEN + offsetof(struct iphdr, daddr), &address->word[3], 4);
	return !bpf_skb_load_bytes(skb, ETH_HLEN + offsetof(struct ipv6hdr, daddr), address, sizeof(*address));
}

/* Returns the tag for a packet to another cluster. Probes have none. */
static __always_inline __u32 tag_expected(struct __sk_buff *skb)
{
	const struct ipcache_entry *entry;
	struct addr destination;

	if (!destination_read(skb, &destination))
		return TAG_NONE;
	entry = ipcache_lookup(&destination);
	return entry && entry->announced ? tag_of(entry->announced) : TAG_NONE;
}

/* Whether a packet has the tag of another identity than that of its destination. */
static __noinline bool tag_is_outdated(struct __sk_buff *skb, __u32 tag)
{
	const struct endpoint *endpoint;
	struct addr destination;

	if (!(tag & TAG_HIGH) || !destination_read(skb, &destination))
		return false;
	endpoint = bpf_map_lookup_elem(&weir_endpoint, &destination);
	return endpoint && tag_of(endpoint->identity) != tag;
}

/* Whether no packet in the clear may be sent to another host or accepted from one. */
static __always_inline bool encryption_is_required(void)
{
	const struct config *config = config_get();

	return config && (config->flags & CONFIG_ENCRYPTED);
}

/* Whether packets to a host must be dropped, because the device or a key is missing. `node` may be NULL. */
static __always_inline bool wireguard_is_missing(const struct node *node)
{
	return !(node && (node->flags & NODE_WIREGUARD)) && encryption_is_required();
}

static __always_inline bool is_wireguard_port(__be16 port)
{
	return (port == bpf_htons(WIREGUARD_PORT) || port == bpf_htons(WIREGUARD_PORT + 1)) && encryption_is_required();
}

static __always_inline __sum16 ip_checksum(const struct iphdr *ip)
{
	const __u16 *words = (const __u16 *)ip;
	__u32 sum = 0;

#pragma unroll
	for (int i = 0; i < sizeof(*ip) / 2; i++)
		sum += words[i];
	sum = (sum & 0xffff) + (sum >> 16);
	return ~((sum & 0xffff) + (sum >> 16));
}

/*
 * Inserts a header behind that of Ethernet. The flags for encapsulation are passed only for a packet that needs
 * segmenting (GSO), because the kernel refuses them for a packet that the container has encapsulated already.
 */
static __always_inline int wireguard_insert(struct __sk_buff *skb, const void *header, __u32 size, __u64 family)
{
	const __u64 flags = skb->gso_size ? BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_ENCAP_L4_GRE | family : 0;

	if (bpf_skb_adjust_room(skb, size, BPF_ADJ_ROOM_MAC, flags) < 0)
		return -1;
	return bpf_skb_store_bytes(skb, ETH_HLEN, header, size, BPF_F_RECOMPUTE_CSUM);
}

static __always_inline int wireguard_push4(struct __sk_buff *skb, const struct wireguard *way, __u32 identity,
					   __u32 tag)
{
	struct wireguard_header4 header = {
		.ip = { .version = 4,
			.ihl = 5,
			.tos = tag >> 8,
			.tot_len = bpf_htons(skb->len - ETH_HLEN + sizeof(header)),
			.frag_off = bpf_htons(IP_DONT_FRAGMENT),
			.ttl = tag,
			.protocol = IPPROTO_GRE,
			.saddr = bpf_htonl(way->own_number),
			.daddr = bpf_htonl(way->number) },
		.gre = { GRE_HAS_KEY, bpf_htons(ETH_P_IP), bpf_htonl(identity) },
	};

	header.ip.check = ip_checksum(&header.ip);
	return wireguard_insert(skb, &header, sizeof(header), BPF_F_ADJ_ROOM_ENCAP_L3_IPV4);
}

static __always_inline int wireguard_push6(struct __sk_buff *skb, const struct wireguard *way, __u32 identity,
					   __u32 tag)
{
	struct wireguard_header6 header = {
		.ip = { .version = 6,
			.flow_lbl = { 0, 0, tag >> 8 },
			.payload_len = bpf_htons(skb->len - ETH_HLEN + sizeof(header.gre)),
			.nexthdr = IPPROTO_GRE,
			.hop_limit = tag,
			.saddr.in6_u.u6_addr32 = { WIREGUARD_PREFIX6, 0, 0, bpf_htonl(way->own_number) },
			.daddr.in6_u.u6_addr32 = { WIREGUARD_PREFIX6, 0, 0, bpf_htonl(way->number) } },
		.gre = { GRE_HAS_KEY, bpf_htons(ETH_P_IPV6), bpf_htonl(identity) },
	};

	return wireguard_insert(skb, &header, sizeof(header), BPF_F_ADJ_ROOM_ENCAP_L3_IPV6);
}

/* Sends a packet to a host through WireGuard. Returns the tc action or a negative error. */
static __noinline int wireguard_send(struct __sk_buff *skb, const struct addr *host, __u32 identity)
{
	const struct wireguard *way = bpf_map_lookup_elem(&weir_wireguard, host);
	const __u32 tag = is_mesh_host(host) ? tag_expected(skb) : TAG_NONE;
	int error;

	if (!way)
		return -1;
	error = skb->protocol == bpf_htons(ETH_P_IP) ? wireguard_push4(skb, way, identity, tag)
						     : wireguard_push6(skb, way, identity, tag);
	return error < 0 ? -1 : bpf_redirect(way->ifindex, 0);
}

/*
 * Replaces the headers of a packet from a WireGuard device by an Ethernet header. Sets the host that has sent it and
 * `identity`. `is_mesh` means that the device is the one for other clusters. Returns the tag, or a negative number if
 * the packet has other headers or no host has the key.
 */
static __always_inline int wireguard_pop(struct __sk_buff *skb, bool is_mesh, struct addr *sender, __u32 *identity)
{
	const __be16 protocol = skb->protocol;
	const bool is4 = protocol == bpf_htons(ETH_P_IP);
	const __s32 size = is4 ? sizeof(struct wireguard_header4) : sizeof(struct wireguard_header6);
	const struct addr *known;
	struct gre_header gre;
	union {
		struct wireguard_header4 v4;
		struct wireguard_header6 v6;
	} header = {};
	__u32 number;

	if (is4 ? bpf_skb_load_bytes(skb, 0, &header, sizeof(header.v4)) < 0 || header.v4.ip.ihl != 5 ||
			    header.v4.ip.protocol != IPPROTO_GRE
		: bpf_skb_load_bytes(skb, 0, &header, sizeof(header.v6)) < 0 || header.v6.ip.nexthdr != IPPROTO_GRE)
		return -1;
	gre = is4 ? header.v4.gre : header.v6.gre;
	if (gre.flags != GRE_HAS_KEY || gre.protocol != protocol || !gre.key)
		return -1;
	number = bpf_ntohl(is4 ? header.v4.ip.saddr : header.v6.ip.saddr.in6_u.u6_addr32[3]);
	if (is_mesh) {
		*sender = (struct addr){ .word = { MESH_PREFIX0, MESH_PREFIX1, 0, bpf_htonl(number) } };
	} else {
		known = bpf_map_lookup_elem(&weir_node_key, &number);
		if (!known)
			return -1;
		*sender = *known;
	}
	*identity = bpf_ntohl(gre.key);
	if (bpf_skb_adjust_room(skb, -size, BPF_ADJ_ROOM_MAC, BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_NO_CSUM_RESET) <
		    0 ||
	    bpf_skb_change_head(skb, ETH_HLEN, 0) < 0 ||
	    bpf_skb_store_bytes(skb, offsetof(struct ethhdr, h_proto), &protocol, sizeof(protocol), 0) < 0)
		return -1;
	if (is4)
		return (header.v4.ip.tos << 8 & TAG_HIGH) | header.v4.ip.ttl;
	return (header.v6.ip.flow_lbl[2] << 8 & TAG_HIGH) | header.v6.ip.hop_limit;
}
