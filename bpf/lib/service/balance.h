/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Load balancing: several backends behind one frontend. The hash of a new connection selects its backend, so repeated
 * packets select the same one. When the backend has replied, weir_balance stores the choice. So a later change of the
 * backends does not move the connection.
 */
#pragma once
#include "../context.h"
#include "../connection/established.h"
#include "service.h"
#include "../connection/translation.h"

/*
 * Two entries for each connection: frontend -> backend, and backend -> frontend in case weir_ct has lost it. They are
 * deleted with the connection. Connections that the client has not answered yet have only the first one, and are limited
 * (see weir_recent), so at least 8,192 open connections keep their backend when the backends change.
 */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 32768);
	__type(key, struct nat_key);
	__type(value, struct nat_entry);
} weir_balance SEC(".maps");

/* A backend that takes no new connections and has not replied for this time has no open ones without TCP. */
#define BALANCE_TICKS_SILENT 10

/* Number of slots that are searched for a suitable backend. */
#define BALANCE_TRIES 16

enum fit {
	FIT_CLASH, /* the client uses the port for this backend through another address */
	FIT_NEW,
	FIT_CONNECTED,
};

/* Returns whether the client has a connection with this address and port of a backend. */
static __always_inline enum fit balance_fit(const struct context *context, const struct addr *address, __be16 port)
{
	struct tuple tuple = context->packet.tuple;
	const struct ct_entry *entry;
	struct ct_key key;

	tuple.destination = *address;
	if (port)
		tuple.destination_port = port;
	ct_key_of(&tuple, &key);
	entry = bpf_map_lookup_elem(&weir_ct, &key);
	if (!entry || entry->expires < tick_now())
		return FIT_NEW;
	if (!(entry->flags & CT_SERVICE) || entry->frontend_port != context->frontend_port ||
	    !addr_equal(&entry->frontend, &context->frontend))
		return FIT_CLASH;
	/* without TCP, a new connection is not visible, so a client leaves a backend that has stopped to reply */
	return tuple.protocol == IPPROTO_TCP || (__s32)(tick_now() - entry->expected) <= BALANCE_TICKS_SILENT
		       ? FIT_CONNECTED
		       : FIT_NEW;
}

/* Returns the key for the client's address alone, without its port, for services with affinity. */
static __always_inline struct nat_key affinity_key(const struct nat_key *connection)
{
	struct nat_key key = *connection;

	key.remote_port = 0;
	return key;
}

/* Replaces the flow's destination by the backend. */
static __always_inline void balance_use(struct context *context, const struct addr *address, __be16 port, __u16 number)
{
	struct packet *packet = &context->packet;

	context->backend = number;
	packet->destination = packet->tuple.destination = *address;
	if (port)
		packet->tuple.destination_port = port;
}

/* Whether a stored backend still takes new connections. Its number may belong to another one now. */
static __always_inline bool balance_is_open(const struct nat_entry *entry)
{
	const struct backend *backend = backend_find(0, entry->backend);

	return backend && (!backend->port || backend->port == entry->port) &&
	       addr_equal(&backend->address, &entry->address);
}

/*
 * Replaces the flow's destination by the backend of its connection, or of the client if the service has affinity.
 * Returns whether one is stored that can be used: a backend that takes no new connections keeps its existing ones.
 */
__noinline int balance_continue(__u32 has_affinity)
{
	struct context *context = context_get();
	const struct nat_entry *entry;
	const struct packet *packet;
	struct nat_key key;
	bool resumed;

	if (!context)
		return false;
	packet = &context->packet;
	key = nat_key_of(&packet->tuple);
	resumed = packet->is_error || ct_is_resumed(packet);
	entry = bpf_map_lookup_elem(&weir_balance, &key);
	/* if the entry of an established connection was evicted, the new one has the same state */
	if (entry && ct_is_resumed(packet) && entry->expires > context_tick(context) + CT_TICKS_REPLIED) {
		context->ct_flags = CT_REPLIED;
		context->answered = true;
	}
	/* a new connection needs a backend that takes new ones; other flows continue while they have an entry */
	if (entry && !resumed && (entry->expires < tick_now() || !balance_is_open(entry)) &&
	    (packet->protocol == IPPROTO_TCP || balance_fit(context, &entry->address, entry->port) != FIT_CONNECTED))
		entry = 0;
	if (!entry && has_affinity) {
		key = affinity_key(&key);
		entry = bpf_map_lookup_elem(&weir_balance, &key);
		if (entry && (entry->expires < tick_now() || !balance_is_open(entry)))
			entry = 0;
	}
	if (!entry)
		return false;
	balance_use(context, &entry->address, entry->port, entry->backend);
	return true;
}

/*
 * Replaces the flow's destination by the backend of a slot, if it is suitable or `is_required` is set. Returns
 * FIT_CONNECTED if it did, else FIT_CLASH.
 */
__noinline int balance_try(__u32 service, __u32 slot, __u32 is_required)
{
	struct context *context = context_get();
	const struct backend *backend = backend_find(service, slot);
	enum fit fit;

	if (!context || !backend)
		return FIT_CLASH;
	fit = balance_fit(context, &backend->address, backend->port);
	if (fit != FIT_CONNECTED && !is_required &&
	    (fit == FIT_CLASH || context->packet.is_error || ct_is_resumed(&context->packet)))
		return FIT_CLASH;
	balance_use(context, &backend->address, backend->port, backend->number);
	context->stamped = true; /* so that the choice is stored again */
	return FIT_CONNECTED;
}

/*
 * Replaces the flow's destination by a backend of the service that takes new connections. Returns whether there is
 * one.
 */
__noinline int balance_choose(__u32 service, __u32 slots, __u32 has_affinity)
{
	const struct context *context = context_get();
	__u32 hash;

	if (!context || !slots)
		return false;
	hash = has_affinity ? hash_mix(hash_mix(hash_address(&context->packet.source) * 0x9e3779b1u))
			    : hash_tuple(&context->packet.tuple);
#pragma unroll
	for (int i = 0; i < BALANCE_TRIES; i++) {
		if (i < slots && balance_try(service, (hash + i) % slots, false) == FIT_CONNECTED)
			return true;
	}
	return balance_try(service, hash % slots, true) == FIT_CONNECTED;
}

/* Whether there is something to store. Between containers, that includes the way back to a published port. */
static __always_inline bool balance_is_due(const struct context *context)
{
	if (context->packet.is_error ||
	    !(context->backend || (context->source.endpoint && context->destination.endpoint)))
		return false;
	return context->reply || (context->ct_flags & CT_REPLIED) || (context->affinity && context->source.endpoint);
}

/* Stores the backend of the packet's connection. Until a client outside has answered, its address may be spoofed. */
__noinline int balance_store(void)
{
	const struct context *context = context_get();
	struct nat_entry entry = {};
	const struct packet *packet;
	struct nat_key key = {};
	struct addr backend;
	__be16 backend_port;

	if (!context || !balance_is_due(context))
		return 0;
	packet = &context->packet;
	key.protocol = packet->tuple.protocol;
	key.remote = context->reply ? packet->destination : packet->source;
	key.remote_port = context->reply ? packet->tuple.destination_port : packet->tuple.source_port;
	backend = context->reply ? packet->source : packet->destination;
	backend_port = context->reply ? packet->tuple.source_port : packet->tuple.destination_port;
	entry.backend = context->backend;
	entry.expires = context->expires;
	key.local = backend;
	key.local_port = backend_port;
	entry.address = context->frontend;
	entry.port = context->frontend_port;
	if (context->answered)
		bpf_map_update_elem(&weir_balance, &key, &entry, BPF_ANY);
	if (!context->backend)
		return 0;
	key.local = context->frontend;
	key.local_port = context->frontend_port;
	entry.address = backend;
	entry.port = backend_port;
	bpf_map_update_elem(&weir_balance, &key, &entry, BPF_ANY);
	if (context->affinity && (context->answered || context->source.endpoint)) {
		key.remote_port = 0;
		entry.expires = tick_now() + context->affinity;
		bpf_map_update_elem(&weir_balance, &key, &entry, BPF_ANY);
	}
	return 0;
}

/* Call this for each admitted packet. */
static __always_inline void balance_track(const struct context *context)
{
	if (context->translated && context->stamped)
		balance_store();
}

/*
 * Finds the frontend of a backend's packet whose connection entry was evicted. Sets `reply`, so that policy decides on
 * the client's connection. Returns whether the packet belongs to such a connection.
 */
__noinline int balance_restore(void)
{
	struct context *context = context_get();
	const struct nat_entry *entry;
	const struct tuple *tuple;
	struct nat_key key = {};

	if (!context)
		return false;
	tuple = &context->packet.tuple;
	if (tuple->protocol == IPPROTO_TCP && !ct_is_resumed(&context->packet))
		return false;
	key.remote = tuple->destination;
	key.local = tuple->source;
	key.remote_port = tuple->destination_port;
	key.local_port = tuple->source_port;
	key.protocol = tuple->protocol;
	entry = bpf_map_lookup_elem(&weir_balance, &key);
	if (!entry || (tuple->protocol != IPPROTO_TCP && entry->expires < tick_now()))
		return false;
	context->reply = true;
	context->translated = true;
	context->frontend = entry->address;
	context->frontend_port = entry->port;
	context->backend = entry->backend;
	context->is_virtual = is_virtual(&entry->address);
	return true;
}
