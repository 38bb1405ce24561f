/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Prevents a container from bypassing its egress rules with a checksum that is written after the verdict. With checksum
 * offload, a packet carries the offset of its checksum. The kernel's TCP, UDP and SCTP set the right offset, but a
 * packet socket (PACKET_VNET_HDR), an XDP socket or a tap device can set any, such as that of the port. Programs can
 * neither read that offset nor complete the checksum. So such a packet takes a detour through a veth pair without
 * offload, where the kernel completes it, and then arrives at the container's device again:
 *
 *   from_container ──► weirsum ──► weirsump: from_checksum ──► from_container
 *
 * A packet without a socket takes the detour, too. It may be from a packet socket: the container's kernel removes the
 * socket from packets that it forwards or splits into segments.
 */
#pragma once
#include <linux/pkt_cls.h>
#include "../packet/packet.h"

#define SOCKET_INET 2 /* AF_INET; <sys/socket.h> needs libc headers */
#define SOCKET_INET6 10

/*
 * Device of a container with egress rules -> device of the detour. If that does not exist, the packet is dropped.
 * @map device of a container with egress rules → device of the checksum guard, on which the kernel completes a packet's
 * checksum before the rules apply | agent | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 16384);
	__type(key, __u32);
	__type(value, __u32);
} weir_checksum SEC(".maps");

/*
 * Whether the checksum is left to offload. Only then does bpf_l4_csum_replace change nothing, so this tries it on the
 * Ethernet header, and restores that. Also true if a helper fails.
 */
static __always_inline bool checksum_is_pending(struct __sk_buff *skb)
{
	const __u32 at = offsetof(struct ethhdr, h_proto);
	__be16 before, after;

	if (bpf_skb_load_bytes(skb, at, &before, sizeof(before)) || bpf_l4_csum_replace(skb, at, 0, 1, 0) ||
	    bpf_skb_load_bytes(skb, at, &after, sizeof(after)))
		return true;
	return after == before || bpf_skb_store_bytes(skb, at, &before, sizeof(before), 0);
}

/*
 * Whether an IPv4 or IPv6 socket has sent the packet. Raw IP sockets count too, because they cannot use checksum
 * offload.
 */
static __always_inline bool is_of_ip_socket(struct __sk_buff *skb)
{
	const struct bpf_sock *socket = skb->sk;

	return socket && (socket->family == SOCKET_INET || socket->family == SOCKET_INET6);
}

/*
 * Redirects a container's packet to the detour if its checksum is pending and it has egress rules. Returns whether it
 * did.
 */
static __noinline bool checksum_detour(struct __sk_buff *skb)
{
	__u32 ifindex = skb->ifindex;
	const __u32 *detour = bpf_map_lookup_elem(&weir_checksum, &ifindex);

	if (!detour || !checksum_is_pending(skb))
		return false;
	/* The hash carries the container's device, because a veth pair clears the mark on Linux 5.10. */
	bpf_set_hash(skb, ifindex);
	bpf_redirect(*detour, 0);
	return true;
}

/* Ends the detour. Returns the tc action. */
static __always_inline int checksum_return(struct __sk_buff *skb)
{
	__u32 ifindex = skb->hash;

	/* If offload was turned on for the detour, the checksum is still pending, and the packet would loop. */
	if (!bpf_map_lookup_elem(&weir_checksum, &ifindex) || checksum_is_pending(skb))
		return TC_ACT_SHOT;
	bpf_set_hash_invalid(skb);
	return bpf_redirect(ifindex, BPF_F_INGRESS);
}
