/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Gives a connection another source port if it would collide with an existing one. A client may use one source port for
 * two frontends that lead to the same server. After translation both connections would have the same addresses and
 * ports, and the server could not tell them apart.
 *
 * As in netfilter, the second connection gets another source port. Its entry has that port in the key, and the client's
 * own in `client_port`. Replies find the entry by their ports. The client's packets find it by trying a few candidate
 * ports that depend only on the packet, so no further map has to be kept. `remap_apply` changes the frames.
 *
 * Example: the host's ports 8080 and 8081 both lead to 10.210.0.3:80, and a client connects to each from port 40000.
 * The server sees the first connection from port 40000, and the second one from the first candidate port that is free.
 * Replies to that port are rewritten to 40000.
 */
#pragma once
#include "../service/move.h"
#include "classify.h"
#include "translation.h"

/*
 * Numbers of candidate ports. The first packet of each UDP flow tries all candidates, but a SYN only does if its own
 * port has an entry.
 */
#define REMAP_TRIES_TCP 16
#define REMAP_TRIES_UDP 8
/*
 * This many candidates, the first ones, depend only on the client's port. So a connection is still found if its packets
 * begin to arrive through another host (service/move.h).
 */
#define REMAP_TRIES_SHARED 4

#define PRIVILEGED_HIGH 1023

/*
 * Returns the port that a hash selects. It is in the same class as the client's own port: privileged or not, and a
 * masquerade port or not. Servers such as NFS check the first, and `client_resolve` in policy/verdict.h the second.
 */
static __always_inline __u16 remap_port(__be16 own, __u32 hash, const struct config *config)
{
	const __u32 masquerade_ports = config->nat_high - config->nat_low + 1;
	__u32 port;

	if (bpf_ntohs(own) <= PRIVILEGED_HIGH)
		return is_masquerade_port(own) ? RESERVED_LOW + hash % (RESERVED_HIGH - RESERVED_LOW + 1)
					       : RESERVED_HIGH + 1 + hash % (PRIVILEGED_HIGH - RESERVED_HIGH);
	if (is_masquerade_port(own))
		return config->nat_low + hash % masquerade_ports;
	port = PRIVILEGED_HIGH + 1 + hash % (0xffff - PRIVILEGED_HIGH - masquerade_ports);
	return port < config->nat_low ? port : port + masquerade_ports;
}

/* Returns the candidate port with the index `try`, or 0 if it equals the client's own port. */
static __always_inline __be16 remap_candidate(const struct context *context, __u32 try)
{
	const __be16 own = context->packet.tuple.source_port;
	const struct config *config = config_get();
	__u32 seed = own | try << 16;
	__be16 port;

	if (!config)
		return 0;
	if (try >= REMAP_TRIES_SHARED)
		seed = hash_mix(seed ^ hash_address(&context->service.frontend) * 0x9e3779b1u) ^
		       hash_address(&context->service.relay) * 0x85ebca6bu ^ context->service.frontend_port;
	port = bpf_htons(remap_port(own, hash_mix(seed * 0x9e3779b1u), config));
	return port == own ? 0 : port;
}

/* Sets the context's key to that of the packet's flow, with another source port unless `port` is 0. */
static __always_inline void remap_use(struct context *context, __be16 port)
{
	struct tuple *tuple = &context->packet.tuple;
	const __be16 own = tuple->source_port;

	context->ct.client_port = port ? own : 0;
	context->ct.mapped_port = port;
	tuple->source_port = port ? port : own;
	context->ct.high = ct_key_of(tuple, &context->ct.key);
	tuple->source_port = own;
}

/*
 * Sets the context's key to the candidate port with the index `try`. With `is_new`, returns whether that port is free.
 * Without it, returns whether the packet's connection already uses that port.
 */
__noinline int remap_try(__u32 try, __u32 is_new)
{
	struct context *context = context_get();
	const struct ct_entry *entry;
	__be16 port;

	if (!context)
		return false;
	port = remap_candidate(context, try);
	if (!port)
		return false;
	remap_use(context, port);
	entry = bpf_map_lookup_elem(&weir_ct, &context->ct.key);
	if (is_new)
		return !entry || entry->expires < context_tick(context) || ct_is_finished(entry);
	if (!entry || entry->client_port != context->ct.client_port || ct_is_from_responder(entry, context))
		return false;
	return ct_frontend_matches(entry, context) || (is_later_tcp_segment(&context->packet) && connection_move());
}

/*
 * Looks for a free source port if `is_new` is set, else for the one that the packet's connection has. Returns whether
 * there is one; the context's key has it then.
 */
__noinline int remap_search(__u32 is_new)
{
	struct context *context = context_get();
	bool is_tcp;

	if (!context || context->l7.upstream || context->packet.tuple.scope || !context->packet.tuple.source_port)
		return false;
	is_tcp = context->packet.tuple.protocol == IPPROTO_TCP;
	if (!is_tcp && context->packet.tuple.protocol != IPPROTO_UDP)
		return false;
#pragma unroll
	for (int try = 0; try < REMAP_TRIES_TCP; try++) {
		if ((is_tcp || try < REMAP_TRIES_UDP) && remap_try(try, is_new))
			return true;
	}
	remap_use(context, /* port */ 0);
	return false;
}

/*
 * Looks up the packet's connection, also under a replaced source port, and sets the context's key. If the connection
 * has no entry, returns the entry of another connection with the same addresses and ports, or NULL.
 */
static __always_inline struct ct_entry *connection_find(struct context *context)
{
	const struct packet *packet = &context->packet;
	struct ct_entry *entry;
	bool may_be_remapped;

	remap_use(context, /* port */ 0);
	context->ct.key.upstream = context->l7.upstream;
	entry = bpf_map_lookup_elem(&weir_ct, &context->ct.key);
	if (entry)
		may_be_remapped = !ct_is_from_responder(entry, context) && !ct_frontend_matches(entry, context);
	else /* a remapped connection may outlast the one that had its port */
		may_be_remapped = packet->protocol != IPPROTO_TCP || is_later_tcp_segment(packet);
	return may_be_remapped && remap_search(/* is_new */ false) ? bpf_map_lookup_elem(&weir_ct, &context->ct.key)
								   : entry;
}
