/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Inside the proxy's namespace: gives a new connection to the listener of its slot. Its socket keeps the slot as its
 * mark. A listener answers other segments with a reset, so it also gets those of a connection that was opened without
 * the proxy or under other rules.
 */
#pragma once
#include "../packet/parse.h"
#include "legs.h"

#define FIRST_LISTENER_PORT 10000 /* same as in l7/engine.ts */

/* Returns the slot in a frame, or 0 if it has none. */
static __always_inline __u32 frame_slot(struct __sk_buff *skb)
{
	const struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);

	if (!eth || eth->h_source[1] != PROXY_MAC_1 || eth->h_source[2] != PROXY_MAC_2 ||
	    eth->h_source[3] != PROXY_MAC_3)
		return 0;
	return eth->h_source[4] << 8 | eth->h_source[5];
}

static __always_inline struct bpf_sock *socket_find(struct __sk_buff *skb, const struct tuple *flow)
{
	struct bpf_sock_tuple tuple = {};

	if (addr_is4(&flow->source)) {
		tuple.ipv4.saddr = flow->source.word[3];
		tuple.ipv4.daddr = flow->destination.word[3];
		tuple.ipv4.sport = flow->source_port;
		tuple.ipv4.dport = flow->destination_port;
		return bpf_skc_lookup_tcp(skb, &tuple, sizeof(tuple.ipv4), BPF_F_CURRENT_NETNS, 0);
	}
	__builtin_memcpy(tuple.ipv6.saddr, &flow->source, sizeof(tuple.ipv6.saddr));
	__builtin_memcpy(tuple.ipv6.daddr, &flow->destination, sizeof(tuple.ipv6.daddr));
	tuple.ipv6.sport = flow->source_port;
	tuple.ipv6.dport = flow->destination_port;
	return bpf_skc_lookup_tcp(skb, &tuple, sizeof(tuple.ipv6), BPF_F_CURRENT_NETNS, 0);
}

/* Whether the packet's connection has a socket that may receive it. */
static __always_inline bool socket_takes(struct __sk_buff *skb, const struct packet *packet, __u32 slot)
{
	struct bpf_sock *socket = socket_find(skb, &packet->tuple), *full;
	bool takes;

	if (!socket)
		return false;
	full = bpf_sk_fullsock(socket);
	takes = !full || full->mark == slot || (packet->tcp_flags & (TCP_FLAG_SYN_BIT | TCP_FLAG_RST_BIT));
	bpf_sk_release(socket);
	return takes;
}

/* Returns 0 or a drop reason. */
static __always_inline int listener_assign(struct __sk_buff *skb, const struct packet *packet, __u32 slot)
{
	struct tuple flow = { .source = packet->source, .destination_port = bpf_htons(FIRST_LISTENER_PORT + slot) };
	struct bpf_sock *listener;
	long error;

	if (packet->is6)
		flow.destination.word[3] = bpf_htonl(1);
	else
		flow.destination = addr_from4(bpf_htonl(0x7f000001));
	listener = socket_find(skb, &flow);
	if (!listener)
		return DROP_NO_REQUEST_PROXY;
	skb->mark = slot;
	error = bpf_sk_assign(skb, listener, 0);
	bpf_sk_release(listener);
	return error ? DROP_NO_REQUEST_PROXY : 0;
}

/* Returns the tc action. */
static __always_inline int listener_receive(struct __sk_buff *skb)
{
	const __u32 slot = frame_slot(skb);
	struct context *context;
	int reason;

	if (!slot)
		return TC_ACT_OK;
	context = context_begin(skb, DIRECTION_INGRESS);
	if (!context || parse(skb) || context->packet.fragment)
		return TC_ACT_SHOT;
	if (context->packet.is_error || socket_takes(skb, &context->packet, slot))
		return TC_ACT_OK;
	reason = listener_assign(skb, &context->packet, slot);
	if (!reason)
		return TC_ACT_OK;
	side_resolve(&context->packet.source, &context->source);
	side_resolve(&context->packet.destination, &context->destination);
	context->ifindex = context->proxy;
	return drop(skb, DIRECTION_INGRESS, reason);
}
