/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * A container may route packets via another container of its network, such as a VPN gateway. weir has no bridge, so the
 * programs must find out that next hop themselves, and only the frame's destination MAC address shows it. So weir
 * answers ARP and neighbour discovery for each address other than the gateway's with a MAC address that encodes the
 * address, and needs no table:
 *
 *   0e | kind | last four bytes of the address
 *
 * Example: a container has a route via 10.210.0.5. Its ARP request gets 0e:04:0a:d2:00:05, from which `hop_take` and
 * `hop_address` restore 10.210.0.5.
 */
#pragma once
#include <linux/if_packet.h>
#include "../endpoint.h"
#include "../packet/packet.h"

#define HOP_MAC_PREFIX 0x0e /* locally administered, unicast */

enum hop_kind {
	HOP_NONE = 1, /* never in a MAC address: the frame is for the gateway, or for the packet's destination itself */
	HOP_IPV4 = 4,
	HOP_IPV6 = 6,	/* the other twelve bytes are those of the container's own address */
	HOP_FAR = 0x80, /* any other IPv6 address, with a hash of these bytes; it cannot be restored */
};

static __always_inline __u8 hop_kind_of(const struct device *device, const struct addr *address)
{
	if (addr_is4(address))
		return HOP_IPV4;
	if (address->half[0] == device->ip6.half[0] && address->word[2] == device->ip6.word[2])
		return HOP_IPV6;
	return HOP_FAR | hash_mix(hash_mix(hash_mix(address->word[0]) ^ address->word[1]) ^ address->word[2]);
}

static __always_inline __be32 hop_word(const __u8 *mac)
{
	const __u16 *parts = (const __u16 *)mac;

	return parts[1] | (__u32)parts[2] << 16;
}

/* Writes the MAC address of a neighbour. */
static __always_inline void hop_mac(__u8 *mac, const struct device *device, const struct addr *address)
{
	__u16 *parts = (__u16 *)mac;

	parts[0] = HOP_MAC_PREFIX | hop_kind_of(device, address) << 8;
	parts[1] = address->word[3];
	parts[2] = address->word[3] >> 16;
}

/*
 * For the fast path: whether a frame is for the destination of its packet. If so, it counts as addressed to this device,
 * which bpf_redirect_peer needs before Linux 6.15.
 */
static __always_inline bool hop_accept(struct __sk_buff *skb, const struct ethhdr *eth, const struct addr *destination)
{
	return eth->h_dest[0] == HOP_MAC_PREFIX && hop_word(eth->h_dest) == destination->word[3] &&
	       !bpf_skb_change_type(skb, PACKET_HOST);
}

/* Packs a next hop into one number: its enum hop_kind, and the last four bytes of its address. */
#define HOP_OF(kind, word) ((__u64)(kind) << 32 | (word))
#define HOP_DIRECT HOP_OF(HOP_NONE, 0)

/*
 * Readdresses a frame for a neighbour to the gateway, as all later steps expect. Returns the next hop: HOP_DIRECT if it
 * is the packet's destination, and 0 if the frame is not for a neighbour. Not inlined, to keep the stack frame of
 * `from_container` small.
 */
static __noinline __u64 hop_take(struct __sk_buff *skb, const struct device *device, const struct packet *packet)
{
	struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);
	__be32 word;
	__u8 kind;

	if (!eth || eth->h_dest[0] != HOP_MAC_PREFIX || mac_equal(eth->h_dest, device->endpoint.gateway_mac))
		return 0;
	kind = eth->h_dest[1];
	word = hop_word(eth->h_dest);
	if (kind != HOP_IPV4 && kind != HOP_IPV6 && kind < HOP_FAR)
		return 0;
	mac_copy(eth->h_dest, device->endpoint.gateway_mac);
	bpf_skb_change_type(skb, PACKET_HOST);
	if (word == packet->destination.word[3] && kind == hop_kind_of(device, &packet->destination))
		return HOP_DIRECT;
	return HOP_OF(kind, word);
}

/* Restores the address of a next hop. Returns false if that is not possible. */
static __always_inline bool hop_address(__u32 kind, __be32 word, const struct device *device, struct addr *address)
{
	*address = kind == HOP_IPV4 ? addr_from4(0) : device->ip6;
	address->word[3] = word;
	return kind < HOP_FAR;
}
