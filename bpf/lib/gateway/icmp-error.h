/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * When weir drops a container's packet, the sender would wait for a timeout. So the programs reply with an ICMP error
 * from the gateway's address, as a router would: destination unreachable, so that a connection fails at once, time
 * exceeded, or packet too large for the route (RFC 1191, RFC 8201). `icmp_error_reply` chooses the error for a drop
 * reason. The error overwrites the dropped frame, and quotes its IP header and the next eight bytes.
 *
 * Packets that policy denies get an error only with CONFIG_DENY_ICMP, which is set for the whole host by
 * `policy-deny-response: icmp`, or for one packet by the label weir.deny-response (ENDPOINT_REJECTS).
 */
#pragma once
#include "reply.h"

enum icmp_unreachable {
	ICMP_NET_UNREACHABLE = 0,
	ICMP_HOST_UNREACHABLE = 1,
	ICMP_PORT_UNREACHABLE = 3,
	ICMP_FRAGMENTATION_NEEDED = 4,
	ICMP_PROHIBITED = 13,
};
enum icmp6_unreachable {
	ICMP6_NO_ROUTE = 0,
	ICMP6_PROHIBITED = 1,
	ICMP6_ADDRESS_UNREACHABLE = 3,
	ICMP6_PORT_UNREACHABLE = 4,
};
#define ICMP6_PACKET_TOO_BIG 2
#define ICMP6_TIME_EXCEEDED 3

struct icmp_error4 {
	struct reply_header4 header;
	__u8 type;
	__u8 code;
	__u16 check;
	__be16 unused;
	__be16 mtu;
	__u8 quoted[sizeof(struct iphdr) + sizeof(union l4_start)];
} __attribute__((packed));

struct icmp_error6 {
	struct reply_header6 header;
	__u8 type;
	__u8 code;
	__u16 check;
	__be32 mtu;
	__u8 quoted[sizeof(struct ipv6hdr) + sizeof(union l4_start)];
	__u8 fragmented[EXTENSION_SIZE]; /* the L4 header, if a fragment header is before it */
} __attribute__((packed));

/* COVERED is the offset from which the checksum covers a frame. For IPv6, that includes the addresses. */
#define ICMP_ERROR_COVERED4 __builtin_offsetof(struct icmp_error4, type)
#define ICMP_ERROR_SIZE6 __builtin_offsetof(struct icmp_error6, fragmented)
#define ICMP_ERROR_COVERED6 __builtin_offsetof(struct icmp_error6, header.ip_source)

static __always_inline void icmp_error_send4(struct __sk_buff *skb, struct context *context,
					     const struct device *device, __u8 type, __u8 code)
{
	struct icmp_error4 frame __attribute__((aligned(8))) = {
		.header = { .ip_source = device->gateway4.word[3], .ip_destination = context->packet.source.word[3] },
		.type = type,
		.code = code,
		.mtu = bpf_htons(context->outcome.mtu),
	};

	if (!frame.header.ip_source || bpf_skb_load_bytes(skb, L3_OFFSET, frame.quoted, sizeof(frame.quoted)) < 0)
		return;
	reply_header4_fill(&frame.header, device, IPPROTO_ICMP, sizeof(frame) - sizeof(frame.header));
	frame.check =
		checksum_of((void *)&frame + ICMP_ERROR_COVERED4, sizeof(frame) - ICMP_ERROR_COVERED4, /* sum */ 0);
	frame_replace(skb, context, &frame, sizeof(frame));
}

static __always_inline void icmp_error_send6(struct __sk_buff *skb, struct context *context,
					     const struct device *device, __u8 type, __u8 code)
{
	const bool is_fragment = context->packet.fragment;
	const __u32 size = is_fragment ? sizeof(struct icmp_error6) : ICMP_ERROR_SIZE6;
	struct icmp_error6 frame __attribute__((aligned(8))) = {
		.type = type,
		.code = code,
		.mtu = bpf_htonl(context->outcome.mtu),
	};

	if (addr_is_none(&device->gateway6) ||
	    bpf_skb_load_bytes(skb, L3_OFFSET, frame.quoted, sizeof(frame.quoted)) < 0 ||
	    (is_fragment &&
	     bpf_skb_load_bytes(skb, L3_OFFSET + sizeof(frame.quoted), frame.fragmented, sizeof(frame.fragmented)) < 0))
		return;
	frame.header.ip_source = device->gateway6;
	frame.header.ip_destination = context->packet.source;
	reply_header6_fill(&frame.header, device, IPPROTO_ICMPV6, size - L4_OFFSET6);
	frame.check = checksum_of((void *)&frame + ICMP_ERROR_COVERED6, sizeof(frame) - ICMP_ERROR_COVERED6,
				  pseudo_sum(size - L4_OFFSET6, IPPROTO_ICMPV6));
	frame_replace(skb, context, &frame, size);
}

/*
 * Replies with an ICMP error to a packet of a container that was dropped for `reason`, if there is an error for that
 * reason. ICMP errors, and fragments other than the first, get no reply. The frame must be unchanged.
 */
static __noinline int icmp_error_reply(struct __sk_buff *skb, __u32 reason)
{
	struct context *context = context_get();
	__u32 ifindex = context ? source_device(context) : 0;
	const struct device *device = bpf_map_lookup_elem(&weir_device, &ifindex);
	__u8 type4 = ICMP_DEST_UNREACH, code4 = ICMP_NET_UNREACHABLE;
	__u8 type6 = ICMP6_UNREACH, code6 = ICMP6_NO_ROUTE;
	const struct packet *packet;

	if (!context || !device)
		return 0;
	packet = &context->packet;
	if (reason == DROP_STALE_OR_UNROUTABLE) {
		code4 = ICMP_HOST_UNREACHABLE;
		code6 = ICMP6_ADDRESS_UNREACHABLE;
	} else if (reason == DROP_TTL_EXCEEDED) {
		type4 = ICMP_TIME_EXCEEDED;
		type6 = ICMP6_TIME_EXCEEDED;
	} else if (reason == DROP_NO_BACKEND) {
		code4 = ICMP_PORT_UNREACHABLE;
		code6 = ICMP6_PORT_UNREACHABLE;
	} else if (reason == DROP_FRAGMENTATION_NEEDED && context->outcome.mtu) {
		code4 = ICMP_FRAGMENTATION_NEEDED;
		type6 = ICMP6_PACKET_TOO_BIG;
	} else if (is_policy_drop(reason) && (context->config.flags & CONFIG_DENY_ICMP)) {
		code4 = ICMP_PROHIBITED;
		code6 = ICMP6_PROHIBITED;
	} else if (reason != DROP_INTERNAL_NETWORK && reason != DROP_NO_UPLINK) {
		return 0;
	}
	if (packet->is_error || packet->fragment == FRAGMENT_LATER)
		return 0;
	/* the error quotes the ports that the container has sent */
	if (context->ct.is_remapped && remap_swap(skb, context))
		return 0;
	if (packet->is6 && packet->l4 == L4_OFFSET6 + (packet->fragment ? EXTENSION_SIZE : 0))
		icmp_error_send6(skb, context, device, type6, code6);
	else if (!packet->is6)
		icmp_error_send4(skb, context, device, type4, code4);
	return 0;
}
