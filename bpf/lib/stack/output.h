/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Sends a container's reply so that the host's firewall sees it as the host's own packet. This is for the clients of
 * published ports that netfilter cannot translate, such as IPv6 clients of a container without IPv6 (input.h). With
 * Docker's bridge driver, docker-proxy sends their replies from a socket of the host, so the host's rules for output
 * and its IPsec policies apply, and weir keeps that behaviour.
 *
 * A BPF program cannot send such a packet, but netfilter can. So the reply goes to the loopback device with the
 * priority STACK_OUTPUT, and there weir's nftables table sends a copy as the host's own
 * (network/datapath/stack/port-rules.ts).
 */
#pragma once
#include "../packet/rewrite.h"
#include "handover.h"

/* The data of a fragment that fits through every link. */
#define OUTPUT_PIECE (1280 - sizeof(struct ipv6hdr) - EXTENSION_SIZE)
#define OUTPUT_DATA (L4_OFFSET6 + EXTENSION_SIZE)
#define OUTPUT_CHUNK 128
/* Data is moved in chunks, because a program needs a buffer of constant size. This many are enough for jumbo frames. */
#define OUTPUT_CHUNKS 72

/* Sends a reply to the loopback device, from where netfilter sends it as the host's own. Returns 0 or a drop reason. */
static __always_inline int deliver_output(struct __sk_buff *skb, struct context *context)
{
	struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);

	if (!eth)
		return DROP_INVALID;
	__builtin_memset(eth, 0, 2 * ETH_ALEN);
	skb->priority = STACK_OUTPUT;
	/* The device of a link-local client is passed in the source MAC address, where weir's table reads it. */
	__builtin_memcpy(eth->h_source, &context->delivery.link, sizeof(context->delivery.link));
	trace_forward(context, TRACE_TO_NETWORK);
	context->outcome.action = bpf_redirect(LOOPBACK_IFINDEX, 0); /* at the ingress, it would lose its priority */
	return 0;
}

/*
 * At the ingress of the loopback device: splits a fragment that may be too large. netfilter reassembles the datagram,
 * and the stack cuts it to the size of its largest fragment. The first OUTPUT_PIECE bytes are sent as a clone with a
 * shorter length in its header; the bytes behind that length are ignored. The remaining data is copied to the front,
 * because removing bytes would lose a checksum that is left to the network interface. That packet returns here, and is
 * split again if necessary. Returns the tc action.
 */
static __noinline int output_split(struct __sk_buff *skb)
{
	struct fragment_header *fragment = HEADER_AT(skb, L4_OFFSET6, struct fragment_header);
	struct ipv6hdr *ip = HEADER_AT(skb, L3_OFFSET, struct ipv6hdr);
	__u8 chunk[OUTPUT_CHUNK];
	__u32 rest;
	__be16 offset;

	if (!ip || !fragment || ip->nexthdr != IPPROTO_FRAGMENT ||
	    bpf_ntohs(ip->payload_len) <= EXTENSION_SIZE + OUTPUT_PIECE)
		return TC_ACT_UNSPEC;
	rest = bpf_ntohs(ip->payload_len) - EXTENSION_SIZE - OUTPUT_PIECE;
	offset = fragment->offset;
	ip->payload_len = bpf_htons(EXTENSION_SIZE + OUTPUT_PIECE);
	fragment->offset |= bpf_htons(IP6_MORE_FRAGMENTS);
	if (rest > OUTPUT_CHUNKS * OUTPUT_CHUNK || bpf_clone_redirect(skb, LOOPBACK_IFINDEX, 0) ||
	    bpf_skb_change_tail(skb, OUTPUT_DATA + OUTPUT_PIECE + rest + OUTPUT_CHUNK, 0))
		return TC_ACT_SHOT;
#pragma clang loop unroll(full)
	for (int chunks = 0; chunks < OUTPUT_CHUNKS; chunks++) {
		const __u32 at = chunks * OUTPUT_CHUNK;

		/* cannot fail: the packet is linear now, and long enough */
		if (at < rest && !bpf_skb_load_bytes(skb, OUTPUT_DATA + OUTPUT_PIECE + at, chunk, sizeof(chunk)))
			bpf_skb_store_bytes(skb, OUTPUT_DATA + at, chunk, sizeof(chunk), 0);
	}
	fragment = HEADER_AT(skb, L4_OFFSET6, struct fragment_header);
	ip = HEADER_AT(skb, L3_OFFSET, struct ipv6hdr);
	if (!ip || !fragment)
		return TC_ACT_SHOT;
	ip->payload_len = bpf_htons(EXTENSION_SIZE + rest);
	fragment->offset = bpf_htons(bpf_ntohs(offset) + OUTPUT_PIECE);
	return bpf_redirect(LOOPBACK_IFINDEX, 0);
}
