/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Which end has opened a TCP connection between containers, in case its entry is evicted. Usually the ports show it: only
 * the initiator's is ephemeral. Otherwise its mark does. A container can remove its own marks, but forge none.
 */
#pragma once
#include "../context.h"
#include "established.h"

/* Linux chooses the ports of clients from here on. */
#define EPHEMERAL_PORTS 32768
#define CLIENT_PLACES 16384

/* Marks, as in weir_established. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, ESTABLISHED_MAX);
	__type(key, __u32);
	__type(value, __u32);
} weir_direction SEC(".maps");

struct clients {
	__u32 secret; /* of the marks; random */
	/* by the hash of an address: it has connected from a low port to an ephemeral one, so its ports show nothing */
	__u8 is_unusual[CLIENT_PLACES];
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct clients);
} weir_clients SEC(".maps");

static __always_inline bool is_ephemeral(__be16 port)
{
	return bpf_ntohs(port) >= EPHEMERAL_PORTS;
}

/* Whether the initiators of connections to this side are stored: containers and other hosts. */
static __always_inline bool is_directed(const struct side *side)
{
	return is_container(side) || side->identity == IDENTITY_REMOTE_NODE;
}

static __always_inline struct clients *clients_get(void)
{
	__u32 zero = 0;

	return bpf_map_lookup_elem(&weir_clients, &zero);
}

/* Returns `is_unusual` of the end whose port is not ephemeral. */
static __always_inline __u8 *unusual_of(struct clients *clients, const struct tuple *tuple)
{
	const struct addr *low = is_ephemeral(tuple->source_port) ? &tuple->destination : &tuple->source;

	return &clients->is_unusual[hash_mix(hash_address(low) * 0x9e3779b1u) % CLIENT_PLACES];
}

static __always_inline struct mark direction_mark(const struct tuple *tuple, bool reply, __u32 secret)
{
	const __u32 from = hash_mix(hash_mix(hash_address(&tuple->source) ^ secret) + tuple->source_port);
	const __u32 to = hash_mix(hash_mix(hash_address(&tuple->destination) ^ secret) + tuple->destination_port);
	const __u32 initiator = reply ? to : from, responder = reply ? from : to;

	return (struct mark){ .place = hash_mix(initiator) ^ responder, .value = hash_mix(responder) + initiator };
}

/* Stores the initiator of the packet's connection. Call this for each admitted packet. */
__noinline int direction_store(void)
{
	struct context *context = context_get();
	struct clients *clients = clients_get();
	const struct tuple *tuple;
	struct mark mark;

	if (!context || !clients || !context->stamped || context->guessed || context->packet.protocol != IPPROTO_TCP ||
	    !is_directed(&context->destination))
		return 0;
	tuple = &context->packet.tuple;
	if (is_ephemeral(tuple->source_port) == context->reply &&
	    is_ephemeral(tuple->destination_port) != context->reply)
		*unusual_of(clients, tuple) = true;
	if (!clients->secret)
		clients->secret = bpf_get_prandom_u32();
	mark = direction_mark(tuple, context->reply, clients->secret);
	mark_set(&weir_direction, &mark, mark.place >> 16, is_established(context->expires, context_tick(context)));
	return 0;
}

/* Whether the packet's connection has a mark, with the packet as a reply or not. */
static __always_inline bool direction_is_marked(const struct tuple *tuple, bool reply, __u32 secret)
{
	const struct mark mark = direction_mark(tuple, reply, secret);

	return mark_is_set(&weir_direction, &mark, mark.place >> 16);
}

/* Whether an earlier version, whose marks had no secret, has marked the connection before an upgrade. */
static __always_inline bool direction_was_marked(const struct addr *responder, __be16 responder_port,
						 __be16 initiator_port)
{
	const struct mark mark = mark_of(responder, responder_port, initiator_port);

	return mark_is_set(&weir_direction, &mark, mark.place >> 16);
}

/* Sets `reply` for a packet without an entry. Returns false if the initiator is not known. */
__noinline int direction_find(void)
{
	struct context *context = context_get();
	struct clients *clients = clients_get();
	const struct tuple *tuple;
	bool is_request;

	if (!context || !clients)
		return false;
	tuple = &context->packet.tuple;
	context->reply = direction_was_marked(&tuple->source, tuple->source_port, tuple->destination_port);
	if (context->reply != direction_was_marked(&tuple->destination, tuple->destination_port, tuple->source_port))
		return true;
	if (is_ephemeral(tuple->source_port) != is_ephemeral(tuple->destination_port) && !*unusual_of(clients, tuple)) {
		context->reply = is_ephemeral(tuple->destination_port);
		return true;
	}
	is_request = direction_is_marked(tuple, false, clients->secret);
	context->reply = direction_is_marked(tuple, true, clients->secret);
	return is_request != context->reply;
}
