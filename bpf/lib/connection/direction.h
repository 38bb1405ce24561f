/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Which end has opened a TCP connection between containers and hosts, in case its entry is evicted. Usually the ports
 * show it: only the initiator's is ephemeral. Otherwise its mark does. A container can remove its own marks, but forge
 * none.
 */
#pragma once
#include "../context.h"
#include "established.h"

/* Linux chooses the ports of clients from here on. */
#define EPHEMERAL_PORTS 32768
#define CLIENT_PLACES 16384

/*
 * Bits of `is_unusual`, at the hashes of an address without and with its port. Both must be set: one client can fill the
 * second ones, and the first ones alone would include all servers of an address, such as that of FTP.
 */
#define UNUSUAL_ADDRESS 1
#define UNUSUAL_PORT 2

/* Marks, as in weir_established. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, ESTABLISHED_MAX);
	__type(key, __u32);
	__type(value, __u32);
} weir_direction SEC(".maps");

struct clients {
	__u32 secret; /* of the marks; random */
	/* Ends that have connected from a low port to an ephemeral one, so that their ports show nothing. */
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

/* Whether the initiators of connections to this side are stored: containers and hosts. */
static __always_inline bool is_directed(const struct side *side)
{
	return is_container(side) || side->identity == IDENTITY_HOST || side->identity == IDENTITY_REMOTE_NODE;
}

static __always_inline struct clients *clients_get(void)
{
	__u32 zero = 0;

	return bpf_map_lookup_elem(&weir_clients, &zero);
}

/* Whether the ports of the packet show the initiator. `is_admitted`: `reply` is known, so an exception is recorded. */
__noinline int ports_show_direction(__u32 is_admitted)
{
	struct context *context = context_get();
	struct clients *clients = clients_get();
	const struct tuple *tuple;
	__u8 *address, *port;
	bool is_request;
	__u32 hash;

	if (!context || !clients)
		return false;
	tuple = &context->packet.tuple;
	is_request = is_ephemeral(tuple->source_port);
	if (is_request == is_ephemeral(tuple->destination_port))
		return false;
	hash = hash_mix(hash_address(is_request ? &tuple->destination : &tuple->source) * 0x9e3779b1u);
	address = &clients->is_unusual[hash % CLIENT_PLACES];
	hash = hash_mix(hash + (is_request ? tuple->destination_port : tuple->source_port));
	port = &clients->is_unusual[hash % CLIENT_PLACES];
	if (is_admitted && is_request == context->reply) {
		*address |= UNUSUAL_ADDRESS;
		*port |= UNUSUAL_PORT;
	}
	return !(*address & UNUSUAL_ADDRESS) || !(*port & UNUSUAL_PORT);
}

/* The initiator's address selects a part of the map, so that one with very many connections replaces its own marks. */
static __always_inline __u32 direction_part(const struct tuple *tuple, bool reply)
{
	return bpf_ntohl(reply ? tuple->destination.word[3] : tuple->source.word[3]);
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
	    !is_directed(&context->source) || !is_directed(&context->destination) || ports_show_direction(true))
		return 0;
	tuple = &context->packet.tuple;
	if (!clients->secret)
		clients->secret = bpf_get_prandom_u32();
	mark = direction_mark(tuple, context->reply, clients->secret);
	mark_set(&weir_direction, &mark, direction_part(tuple, context->reply),
		 is_established(context->expires, context_tick(context)));
	return 0;
}

/* Whether the packet's connection has a mark, with the packet as a reply or not. */
static __always_inline bool direction_is_marked(const struct tuple *tuple, bool reply, __u32 secret)
{
	const struct mark mark = direction_mark(tuple, reply, secret);

	return mark_is_set(&weir_direction, &mark, direction_part(tuple, reply));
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
	if (ports_show_direction(false)) {
		context->reply = is_ephemeral(tuple->destination_port);
		return true;
	}
	is_request = direction_is_marked(tuple, false, clients->secret);
	context->reply = direction_is_marked(tuple, true, clients->secret);
	return is_request != context->reply;
}
