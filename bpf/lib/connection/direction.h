/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Which end has opened a TCP connection between containers and hosts, in case its entry is evicted. Usually the ports
 * show it: only the initiator's is ephemeral. Otherwise its mark does, and if other connections have replaced that, the
 * end that is known as a server. A container can make the direction of its connections unknown, but cannot reverse it.
 */
#pragma once
#include "../context.h"
#include "established.h"

/* Linux chooses the ports of clients from here on. */
#define EPHEMERAL_PORTS 32768
#define CLIENT_PLACES 16384

/*
 * What is known about an end. Each role has two bits, at the hashes of the address without and with the port, and they
 * are never cleared. Both must be set: one client can fill the second ones, and the first ones alone would include all
 * ports of an address.
 */
enum role {
	ROLE_LOW_CLIENT = 1, /* has connected from a low port to an ephemeral one, as FTP does */
	ROLE_SERVER = 4,     /* was the responder of a connection that was not from an ephemeral port to a low one */
};

/* Marks, as in weir_established. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, ESTABLISHED_MAX);
	__type(key, __u32);
	__type(value, __u32);
} weir_direction SEC(".maps");

struct clients {
	__u32 secret;		   /* of the marks; random */
	__u8 roles[CLIENT_PLACES]; /* enum role */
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

/* Whether the packet's source or destination has a role. `is_added` gives it the role first. */
__noinline int role_find(__u32 role, __u32 is_source, __u32 is_added)
{
	struct context *context = context_get();
	struct clients *clients = clients_get();
	const struct tuple *tuple;
	__u8 *address, *port;
	__u32 hash;

	if (!context || !clients)
		return false;
	tuple = &context->packet.tuple;
	hash = hash_mix(hash_address(is_source ? &tuple->source : &tuple->destination) * 0x9e3779b1u);
	address = &clients->roles[hash % CLIENT_PLACES];
	hash = hash_mix(hash + (is_source ? tuple->source_port : tuple->destination_port));
	port = &clients->roles[hash % CLIENT_PLACES];
	if (is_added) {
		*address |= role;
		*port |= role << 1;
	}
	return (*address & role) && (*port & role << 1);
}

static __always_inline bool ports_are_alike(const struct tuple *tuple)
{
	return is_ephemeral(tuple->source_port) == is_ephemeral(tuple->destination_port);
}

/* Whether the ports of a packet show the initiator: they differ, unless the ends have had the opposite roles. */
static __always_inline bool ports_show_direction(const struct tuple *tuple)
{
	const bool is_source_low = !is_ephemeral(tuple->source_port);

	return !ports_are_alike(tuple) &&
	       !(role_find(ROLE_LOW_CLIENT, is_source_low, false) && role_find(ROLE_SERVER, !is_source_low, false));
}

/* Records the roles of the ends of an admitted packet, unless they are the usual ones. */
static __always_inline void roles_store(const struct tuple *tuple, bool reply)
{
	if (!ports_are_alike(tuple)) {
		if (is_ephemeral(tuple->source_port) != reply)
			return;
		role_find(ROLE_LOW_CLIENT, !reply, true);
	}
	role_find(ROLE_SERVER, reply, true);
}

/* Whether a container connects to the world from a port that could be that of a server: a low or published one. */
static __always_inline bool is_from_server_port(const struct context *context)
{
	return context->source.endpoint && !context->reply && !context->backend &&
	       (context->translated || !is_ephemeral(context->packet.tuple.source_port));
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
	bool opens, is_set;

	if (!context || !clients || context->packet.protocol != IPPROTO_TCP || context->packet.is_error)
		return 0;
	tuple = &context->packet.tuple;
	opens = !ct_is_resumed(&context->packet);
	if (!opens && (!context->stamped || context->guessed))
		return 0;
	if (is_directed(&context->source) && is_directed(&context->destination)) {
		roles_store(tuple, context->reply);
		if (ports_show_direction(tuple))
			return 0;
	} else if (!is_from_server_port(context)) {
		return 0;
	}
	if (!clients->secret)
		clients->secret = bpf_get_prandom_u32();
	is_set = !opens && is_established(context->expires, context_tick(context));
	/* a restored connection keeps its mark while it waits for the other end */
	if (!opens && !is_set && context->expires > context_tick(context) + CT_TICKS_CLOSING)
		return 0;
	/* a SYN removes the mark of the opposite direction */
	mark = direction_mark(tuple, context->reply != opens, clients->secret);
	mark_set(&weir_direction, &mark, direction_part(tuple, context->reply != opens), is_set);
	return 0;
}

/* Whether the packet's connection has a mark, with the packet as a reply or not. */
static __always_inline bool direction_is_marked(const struct tuple *tuple, bool reply, __u32 secret)
{
	const struct mark mark = direction_mark(tuple, reply, secret);

	return mark_is_set(&weir_direction, &mark, direction_part(tuple, reply));
}

/* Whether a container has opened the connection of a packet to the world, or of a `reply` from there. */
__noinline int direction_is_outward(__u32 reply)
{
	const struct context *context = context_get();
	const struct clients *clients = clients_get();

	return context && clients && direction_is_marked(&context->packet.tuple, reply, clients->secret);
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
	context->reply = is_ephemeral(tuple->destination_port);
	if (ports_show_direction(tuple))
		return true;
	is_request = direction_is_marked(tuple, false, clients->secret);
	context->reply = direction_is_marked(tuple, true, clients->secret);
	if (!is_request && !context->reply && ports_are_alike(tuple)) {
		is_request = role_find(ROLE_SERVER, false, false);
		context->reply = role_find(ROLE_SERVER, true, false);
	}
	return is_request != context->reply;
}
