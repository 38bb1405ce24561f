/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The L7 proxy enforces rules on requests, such as HTTP paths. Packets reach its network namespace with the real
 * server's address and port, on which the proxy does not listen. This code runs in that namespace, and assigns each new
 * connection to the listening socket that has the connection's rules. `listener_receive` is the entry point.
 *
 * The slot arrives in the packet's source MAC address (legs.h), and the accepted socket keeps it as its mark. For
 * example, a SYN to 10.210.0.3:80 with slot 5 goes to the listener on 127.0.0.1:10005.
 *
 * Segments without a socket of their slot go to the listener too, which answers them with a reset. That ends
 * connections that were opened without the proxy or under other rules.
 */
#pragma once
#include "../packet/parse.h"
#include "probe.h"

/*
 * Same as in features/l7/engine.ts. A listener's port is FIRST_LISTENER_PORT plus its slot. A slot with intercepted TLS
 * may have a second listener, whose number is above SLOT_MASK; its sockets get the same mark.
 */
#define FIRST_LISTENER_PORT 10000
#define SLOT_MASK 1023

/* A client that opens more connections than this in one tick is busy. Same as in features/l7/haproxy/threads.ts. */
#define BUSY_RATE 32

/* The number of connections that a client has opened in the tick `tick` (1.07 s), and in the one before. */
struct openings {
	__u32 tick;
	__u32 count;
	__u32 count_before;
};

/*
 * @map client → number of connections with intercepted TLS that it has opened in the last two seconds, so that separate
 * threads of the proxy serve a busy client | programs | with the programs
 */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 1024);
	__type(key, struct addr);
	__type(value, struct openings);
} weir_openings SEC(".maps");

/* Counts a connection. Returns whether its client has opened many in this tick or the one before. */
static __always_inline bool client_is_busy(struct context *context)
{
	const struct openings *known = bpf_map_lookup_elem(&weir_openings, &context->packet.source);
	struct openings now = { .tick = context_tick(context), .count = 1 };

	if (known && known->tick == now.tick) {
		now.count += known->count;
		now.count_before = known->count_before;
	} else if (known && known->tick + 1 == now.tick) {
		now.count_before = known->count;
	}
	bpf_map_update_elem(&weir_openings, &context->packet.source, &now, BPF_ANY);
	return now.count > BUSY_RATE || now.count_before > BUSY_RATE;
}

/* Returns the slot in a frame, or 0 if it has none. */
static __always_inline __u32 frame_slot(struct __sk_buff *skb)
{
	const struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);

	if (!eth || eth->h_source[1] != PROXY_MAC_1 || eth->h_source[2] != PROXY_MAC_2 ||
	    eth->h_source[3] != PROXY_MAC_3)
		return 0;
	return eth->h_source[4] << 8 | eth->h_source[5];
}

/* Returns the TCP socket or listener for a flow, which the caller must release, or NULL. */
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

/*
 * Whether the packet answers a keep-alive probe on a connection to which the proxy has sent no data. On a slot's second
 * listener, the client has then not begun TLS in time. HAProxy before 2.9 has no timeout for that.
 */
static __always_inline bool is_overdue(struct __sk_buff *skb, const struct packet *packet, struct bpf_sock *socket)
{
	const struct bpf_tcp_sock *tcp;

	if (packet->tcp_flags != TCP_FLAG_ACK_BIT || skb->len > packet->l4 + packet->l4_length ||
	    socket->state != BPF_TCP_ESTABLISHED)
		return false;
	tcp = bpf_tcp_sock(socket);
	return tcp && tcp->segs_out && !tcp->data_segs_out;
}

/*
 * Whether the packet's connection has a socket that may receive it. A socket with the mark of another slot may not,
 * because the rules have changed since it was accepted. Nor may one whose client is late with TLS (`is_overdue`). SYNs
 * and resets always pass, and so do packets for a socket in the handshake or in TIME_WAIT, which has no mark.
 */
static __always_inline bool socket_takes(struct __sk_buff *skb, const struct packet *packet, __u32 slot)
{
	struct bpf_sock *socket = socket_find(skb, &packet->tuple), *full;
	bool takes;

	if (!socket)
		return false;
	full = bpf_sk_fullsock(socket);
	takes = !full || (packet->tcp_flags & (TCP_FLAG_SYN_BIT | TCP_FLAG_RST_BIT)) ||
		(full->mark == (slot & SLOT_MASK) && !(slot > SLOT_MASK && is_overdue(skb, packet, full)));
	bpf_sk_release(socket);
	return takes;
}

static __always_inline struct bpf_sock *listener_find(struct __sk_buff *skb, const struct packet *packet, __u32 slot)
{
	struct tuple flow = { .source = packet->source, .destination_port = bpf_htons(FIRST_LISTENER_PORT + slot) };

	if (packet->is6)
		flow.destination.word[3] = bpf_htonl(1);
	else
		flow.destination = addr_from4(bpf_htonl(0x7f000001));
	return socket_find(skb, &flow);
}

/*
 * Whether the proxy has a connection to the server with the same addresses and ports as the client's. That happens
 * because the proxy uses the client's address, but chooses its own ports. The client's SYN must then not be sent as a
 * probe: the server would take it for a part of the proxy's connection, and would ignore it or reset both.
 */
static __noinline bool port_is_taken_by_proxy(struct __sk_buff *skb, const struct tuple *client)
{
	struct tuple reply = { .source = client->destination,
			       .destination = client->source,
			       .source_port = client->destination_port,
			       .destination_port = client->source_port };
	struct bpf_sock *socket = socket_find(skb, &reply);

	if (!socket)
		return false;
	bpf_sk_release(socket);
	return true;
}

/*
 * Gives a packet without a socket to a listener, or sends a SYN to the server first, to see if that is reachable
 * (probe.h). Returns the tc action. A busy client gets the slot's first listener instead of the second one, so that
 * separate threads handle its connections.
 */
static __always_inline int listener_assign(struct __sk_buff *skb, struct context *context, __u32 slot)
{
	struct bpf_sock *listener;
	int action = TC_ACT_SHOT;

	if (slot > SLOT_MASK && client_is_busy(context))
		slot &= SLOT_MASK;
	listener = listener_find(skb, &context->packet, slot);
	if (!listener) {
		side_resolve(&context->packet.source, &context->source);
		side_resolve(&context->packet.destination, &context->destination);
		context->frame.ifindex = context->config.proxy;
		return drop(skb, DIRECTION_INGRESS, DROP_NO_REQUEST_PROXY);
	}
	skb->mark = slot & SLOT_MASK;
	if (!is_later_tcp_segment(&context->packet) && !port_is_taken_by_proxy(skb, &context->packet.tuple) &&
	    probe_begin(skb, slot))
		action = frame_return(skb);
	else if (!bpf_sk_assign(skb, listener, 0))
		action = TC_ACT_OK;
	bpf_sk_release(listener);
	return action;
}

/*
 * Handles a packet that enters the proxy's namespace, and returns the tc action. A packet without a slot is a server's
 * reply: to the proxy's own connection, or to a SYN that was sent ahead to test the server (probe.h).
 */
static __always_inline int listener_receive(struct __sk_buff *skb)
{
	struct context *context = context_begin(skb, DIRECTION_INGRESS);
	int slot = frame_slot(skb);
	const struct packet *packet;

	if (!context || parse(skb))
		return TC_ACT_SHOT;
	packet = &context->packet;
	if (slot && packet->fragment)
		return TC_ACT_SHOT;
	if (slot && (packet->is_error || socket_takes(skb, packet, slot)))
		return TC_ACT_OK;
	if (!slot && (packet->is_error || (packet->tcp_flags & (TCP_FLAG_SYN_BIT | TCP_FLAG_RST_BIT))))
		slot = probe_end(skb);
	if (slot == PROBE_FAILED)
		return frame_return(skb);
	return slot ? listener_assign(skb, context, slot) : TC_ACT_OK;
}
