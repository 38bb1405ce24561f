/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Helpers for the packets with which weir tells a container that its packet was dropped: ICMP errors (icmp-error.h) and
 * TCP resets (tcp-reset.h). The container's gateway is not a real router that could send them, so the BPF programs
 * overwrite the dropped packet with the reply and send it back. This file fills the Ethernet and IP headers, computes
 * checksums, and returns the frame to the container.
 */
#pragma once
#include "../packet/rewrite.h"

#define REPLY_HOPS 64

struct reply_header4 {
	__u8 destination[6];
	__u8 source[6];
	__be16 ethertype;
	__be16 version;
	__be16 length;
	__be32 id;
	__u8 hops;
	__u8 protocol;
	__u16 header_check;
	__be32 ip_source;
	__be32 ip_destination;
} __attribute__((packed));

struct reply_header6 {
	__u8 destination[6];
	__u8 source[6];
	__be16 ethertype;
	__be32 version;
	__be16 length;
	__u8 protocol;
	__u8 hops;
	struct addr ip_source;
	struct addr ip_destination;
} __attribute__((packed));

/*
 * Returns the Internet checksum of `bytes`, whose size must be a multiple of 4. `sum` is the sum of other covered
 * parts, or 0.
 */
static __always_inline __u16 checksum_of(const void *bytes, __u32 size, __s64 sum)
{
	sum = bpf_csum_diff(0, 0, (void *)bytes, size, sum);
	sum = (sum & 0xffff) + (sum >> 16);
	return ~(sum + (sum >> 16));
}

/* Returns the sum of length and protocol in the pseudo header of a checksum. */
static __always_inline __s64 pseudo_sum(__u32 length, __u8 protocol)
{
	__be32 pseudo[2] = { bpf_htonl(length), bpf_htonl(protocol) };

	return bpf_csum_diff(0, 0, pseudo, sizeof(pseudo), 0);
}

/*
 * Replaces the frame by a message and delivers it to the container. No policy applies: the message may quote a flow
 * with translated addresses (see family.h).
 */
static __always_inline void frame_replace(struct __sk_buff *skb, struct context *context, const void *frame, __u32 size)
{
	if (!bpf_skb_change_tail(skb, size, 0) && !bpf_skb_store_bytes(skb, 0, frame, size, 0))
		context->outcome.action = bpf_redirect_peer(skb->ifindex, 0);
}

/* Fills the header of a message with `length` bytes after the IP header. */
static __always_inline void reply_header4_fill(struct reply_header4 *header, const struct device *device, __u8 protocol,
					       __u32 length)
{
	mac_copy(header->destination, device->endpoint.mac);
	mac_copy(header->source, device->endpoint.gateway_mac);
	header->ethertype = bpf_htons(ETH_P_IP);
	header->version = bpf_htons(0x4500);
	header->length = bpf_htons(sizeof(struct iphdr) + length);
	header->hops = REPLY_HOPS;
	header->protocol = protocol;
	header->header_check = checksum_of((void *)header + L3_OFFSET, sizeof(struct iphdr), /* sum */ 0);
}

static __always_inline void reply_header6_fill(struct reply_header6 *header, const struct device *device, __u8 protocol,
					       __u32 length)
{
	mac_copy(header->destination, device->endpoint.mac);
	mac_copy(header->source, device->endpoint.gateway_mac);
	header->ethertype = bpf_htons(ETH_P_IPV6);
	header->version = bpf_htonl(0x60000000);
	header->length = bpf_htons(length);
	header->protocol = protocol;
	header->hops = REPLY_HOPS;
}
