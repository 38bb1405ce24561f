/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Answers a container's dropped TCP segment with a reset, as a closed port would, so that the client fails at once. An
 * ICMP error is slower: during connect(), the client's kernel handles it only after a second. A reset is sent for a new
 * connection to a service without backends, for an open connection that cannot continue, and for denied egress of a
 * container with the label weir.deny-response=icmp (ENDPOINT_REJECTS).
 *
 * A client that only waits for data sends nothing to answer. On Docker's bridges, it gets a reset in place of its server's
 * segment (`tcp_reset_substitute`).
 */
#pragma once
#include "reply.h"

#define TCP_HEADER_WORDS 5

struct tcp_reset {
	__be16 source;
	__be16 destination;
	__be32 sequence;
	__be32 acknowledged;
	__u8 offset;
	__u8 flags;
	__be16 window;
	__u16 check;
	__be16 urgent;
} __attribute__((packed));

struct tcp_reset4 {
	struct reply_header4 header;
	struct tcp_reset tcp;
} __attribute__((packed));

struct tcp_reset6 {
	struct reply_header6 header;
	struct tcp_reset tcp;
} __attribute__((packed));

/* Offsets of the two addresses, which the TCP checksum covers as part of the pseudo header. */
#define TCP_RESET_COVERED4 __builtin_offsetof(struct tcp_reset4, header.ip_source)
#define TCP_RESET_COVERED6 __builtin_offsetof(struct tcp_reset6, header.ip_source)

/* Fills the reset that answers `packet`, with the sequence numbers that make its sender accept it (RFC 9293). */
static __always_inline void tcp_reset_fill(struct tcp_reset *tcp, const struct packet *packet, __s64 pseudo_sum)
{
	tcp->source = packet->tuple.destination_port;
	tcp->destination = packet->tuple.source_port;
	tcp->offset = TCP_HEADER_WORDS << 4;
	if (packet->tcp_flags & TCP_FLAG_ACK_BIT) {
		tcp->sequence = bpf_htonl(packet->acknowledged);
		tcp->flags = TCP_FLAG_RST_BIT;
	} else {
		tcp->acknowledged = bpf_htonl(packet->sequence + 1);
		tcp->flags = TCP_FLAG_RST_BIT | TCP_FLAG_ACK_BIT;
	}
	tcp->check = checksum_of(tcp, sizeof(*tcp), pseudo_sum);
}

static __always_inline void tcp_reset_send4(struct __sk_buff *skb, struct context *context, const struct device *device)
{
	const struct packet *packet = &context->packet;
	struct tcp_reset4 frame __attribute__((aligned(8))) = {
		.header = { .ip_source = packet->destination.word[3], .ip_destination = packet->source.word[3] },
	};

	reply_header4_fill(&frame.header, device, IPPROTO_TCP, sizeof(frame.tcp));
	tcp_reset_fill(&frame.tcp, packet,
		       bpf_csum_diff(0, 0, (void *)&frame + TCP_RESET_COVERED4, 2 * sizeof(__be32),
				     pseudo_sum(sizeof(frame.tcp), IPPROTO_TCP)));
	frame_replace(skb, context, &frame, sizeof(frame));
}

static __always_inline void tcp_reset_send6(struct __sk_buff *skb, struct context *context, const struct device *device)
{
	const struct packet *packet = &context->packet;
	struct tcp_reset6 frame __attribute__((aligned(8))) = {
		.header = { .ip_source = packet->destination, .ip_destination = packet->source },
	};

	reply_header6_fill(&frame.header, device, IPPROTO_TCP, sizeof(frame.tcp));
	tcp_reset_fill(&frame.tcp, packet,
		       bpf_csum_diff(0, 0, (void *)&frame + TCP_RESET_COVERED6, 2 * sizeof(struct addr),
				     pseudo_sum(sizeof(frame.tcp), IPPROTO_TCP)));
	frame_replace(skb, context, &frame, sizeof(frame));
}

/* Whether a reset answers the packet: a SYN that opens a connection, or with `is_open` a later segment. */
static __always_inline bool tcp_reset_fits(const struct packet *packet, bool is_open)
{
	return packet->protocol == IPPROTO_TCP && !packet->fragment &&
	       (packet->tcp_flags & (TCP_FLAG_SYN_BIT | TCP_FLAG_ACK_BIT | TCP_FLAG_RST_BIT)) ==
		       (is_open ? TCP_FLAG_ACK_BIT : TCP_FLAG_SYN_BIT);
}

/* Whether a reset answers a container's packet that was dropped for `reason`. */
static __always_inline bool tcp_reset_is_due(const struct context *context, int reason)
{
	const struct packet *packet = &context->packet;

	/*
	 * Containers of a cluster that has left the mesh: an open connection ignores ICMP errors, so it gets a reset.
	 * The client of a service gets none, because it expects another source address.
	 */
	if (reason == DROP_STALE_OR_UNROUTABLE && (context->destination.ipcache_flags & IPCACHE_DISCONNECTED))
		return !context->service.translated && tcp_reset_fits(packet, /* is_open */ true);
	return (reason == DROP_NO_BACKEND || context->outcome.is_refused) &&
	       (tcp_reset_fits(packet, reason == DROP_LEFT_PROXY) ||
		(is_policy_drop(reason) && tcp_reset_fits(packet, /* is_open */ true)));
}

/* Replies with a reset to a container's packet. */
static __noinline int tcp_reset_reply(struct __sk_buff *skb)
{
	struct context *context = context_get();
	__u32 ifindex = skb->ifindex;
	const struct device *device = bpf_map_lookup_elem(&weir_device, &ifindex);

	if (!context || !device)
		return 0;
	if (context->packet.is6)
		tcp_reset_send6(skb, context, device);
	else
		tcp_reset_send4(skb, context, device);
	return 0;
}

/*
 * Replaces a dropped segment for a container by a reset from the same sender, if the verdict has refused the connection.
 * Returns whether the frame is now that reset.
 */
static __always_inline bool tcp_reset_substitute(struct __sk_buff *skb, struct context *context)
{
	struct packet *packet = &context->packet;
	const __be16 server_port = packet->tuple.source_port;

	if (!context->outcome.is_refused || !context->ct.reply || packet->protocol != IPPROTO_TCP)
		return false;
	/* Describe the segment with which the container would ask for this one. The reset is the answer to that. */
	packet->source = packet->tuple.destination;
	packet->destination = packet->tuple.source;
	packet->tuple.source_port = packet->tuple.destination_port;
	packet->tuple.destination_port = server_port;
	packet->acknowledged = packet->sequence;
	packet->tcp_flags = TCP_FLAG_ACK_BIT;
	tcp_reset_reply(skb);
	return context->outcome.action == TC_ACT_REDIRECT;
}
