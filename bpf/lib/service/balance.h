/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Load balancing: chooses one of several backends for a connection to a frontend. A service has a list of positions in
 * weir_backend, one for each unit of a backend's weight. The hash of a new connection selects a position, so repeated
 * packets select the same one (`balance_choose`). When the backend has replied, weir_balance stores the choice
 * (`balance_store`), and later packets use it (`balance_continue`). So a change of the backends does not move open
 * connections.
 *
 * With "affinity", all connections of a client get the same backend. A backend is "open" while it takes new
 * connections. It "drains" if it has no position any more, but keeps the connections that it has. Times are in ticks of
 * 1.07 s.
 */
#pragma once
#include "../context.h"
#include "service.h"
#include "../connection/translation.h"

/*
 * The backend of each client of a service with affinity. The keys have no port of the client.
 * @map client of a service with session affinity → the backend that gets all its connections | programs; the agent
 * deletes | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 16384);
	__type(key, struct nat_key);
	__type(value, struct nat_entry);
} weir_affinity SEC(".maps");

/*
 * For protocols other than TCP: a flow to a backend that takes no new connections counts as ended after this many ticks
 * without a reply.
 */
#define BALANCE_TICKS_SILENT 10

/* Number of positions that are searched for a suitable backend. */
#define BALANCE_TRIES 16

enum fit {
	FIT_CLASH, /* the client uses the port for this backend through another address */
	FIT_NEW,
	FIT_CONNECTED,
};

/*
 * Returns how a backend fits the client: FIT_CONNECTED if they have a connection through this frontend, FIT_CLASH if
 * another connection has the same ports, else FIT_NEW.
 */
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
	if (!(entry->flags & CT_SERVICE) || entry->client_port ||
	    entry->frontend_port != context->service.frontend_port ||
	    !addr_equal(&entry->frontend, &context->service.frontend))
		return FIT_CLASH;
	/*
	 * Only TCP shows where a connection begins. With other protocols, a client leaves a backend that has stopped
	 * replying.
	 */
	return tuple.protocol == IPPROTO_TCP || (__s32)(tick_now() - entry->replied_at) <= BALANCE_TICKS_SILENT
		       ? FIT_CONNECTED
		       : FIT_NEW;
}

static __always_inline __u32 hash_tuple(const struct tuple *tuple)
{
	__u32 h = hash_address(&tuple->source) * 0x9e3779b1u;

	h ^= hash_address(&tuple->destination) * 0x85ebca6bu;
	h ^= ((__u32)tuple->source_port << 16 | tuple->destination_port) * 0xc2b2ae35u;
	return hash_mix(h);
}

/* Replaces the flow's destination by the backend. */
static __always_inline void balance_use(struct context *context, const struct addr *address, __be16 port, __u16 number)
{
	struct packet *packet = &context->packet;

	context->service.backend = number;
	packet->destination = packet->tuple.destination = *address;
	if (port)
		packet->tuple.destination_port = port;
}

/*
 * Whether a stored backend still takes new connections: then it is listed under service 0. The address is compared too,
 * because its number may belong to another backend now.
 */
static __always_inline bool balance_is_open(const struct nat_entry *entry)
{
	const struct backend *backend = backend_find(/* service */ 0, entry->backend);

	return backend && (!backend->port || backend->port == entry->port) &&
	       addr_equal(&backend->address, &entry->address);
}

/*
 * Whether a non-TCP flow stays with a backend that takes no new connections. It does not for Kubernetes, nor for UDP to
 * a backend in another cluster.
 */
static __always_inline bool balance_drains(const struct packet *packet, const struct nat_entry *entry, __u32 flags)
{
	const struct ipcache_entry *backend;

	if (flags & SERVICE_KUBERNETES)
		return false;
	if (packet->protocol != IPPROTO_UDP)
		return true;
	backend = ipcache_lookup(&entry->address);
	/* the bits from 25 on are the index of another cluster */
	return !(flags & SERVICE_MESH) && !(backend && backend->identity >> 25);
}

/*
 * Replaces the flow's destination by the stored backend of its connection, or of its client if the service has
 * affinity. Returns false if none can be used, so that the caller chooses one. `flags` are those of the service.
 *
 * A later TCP segment or an ICMP error always uses the connection's backend. Any other packet uses it while the stored
 * choice has not expired and the backend is open. After that, only a flow other than TCP stays: if it still gets
 * replies, and its backend is open or drains.
 */
__noinline int balance_continue(__u32 has_affinity, __u32 flags)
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
	resumed = packet->is_error || is_later_tcp_segment(packet);
	entry = bpf_map_lookup_elem(&weir_balance, &key);
	/* a new connection needs a backend that takes new ones; other flows continue while they have an entry */
	if (entry && !resumed && (entry->expires < tick_now() || !balance_is_open(entry)) &&
	    (packet->protocol == IPPROTO_TCP || (!balance_is_open(entry) && !balance_drains(packet, entry, flags)) ||
	     balance_fit(context, &entry->address, entry->port) != FIT_CONNECTED))
		entry = 0;
	if (!entry && has_affinity) {
		key.remote_port = 0;
		entry = bpf_map_lookup_elem(&weir_affinity, &key);
		if (entry && (entry->expires < tick_now() || !balance_is_open(entry)))
			entry = 0;
	}
	if (!entry)
		return false;
	balance_use(context, &entry->address, entry->port, entry->backend);
	return true;
}

/*
 * Replaces the flow's destination by the backend at a position, if that suits the packet or `is_required` is set. A
 * backend suits a packet that may open a connection unless the ports clash. It suits a later TCP segment or an ICMP
 * error only if it has that connection. Returns FIT_CONNECTED if it has replaced the destination, else FIT_CLASH.
 */
__noinline int balance_try(__u32 service, __u32 position, __u32 is_required)
{
	struct context *context = context_get();
	const struct backend *backend = backend_find(service, position);
	enum fit fit;

	if (!context || !backend)
		return FIT_CLASH;
	fit = balance_fit(context, &backend->address, backend->port);
	if (fit != FIT_CONNECTED && !is_required &&
	    (fit == FIT_CLASH || context->packet.is_error || is_later_tcp_segment(&context->packet)))
		return FIT_CLASH;
	balance_use(context, &backend->address, backend->port, backend->number);
	context->ct.stamped = true; /* so that the choice is stored again */
	return FIT_CONNECTED;
}

/*
 * Replaces the flow's destination by a backend of the service that takes new connections. Returns whether there is
 * one.
 */
__noinline int balance_choose(__u32 service, __u32 positions, __u32 has_affinity)
{
	const struct context *context = context_get();
	__u32 hash;

	if (!context || !positions)
		return false;
	hash = has_affinity ? hash_mix(hash_mix(hash_address(&context->packet.source) * 0x9e3779b1u))
			    : hash_tuple(&context->packet.tuple);
#pragma unroll
	for (int i = 0; i < BALANCE_TRIES; i++) {
		if (i < positions &&
		    balance_try(service, (hash + i) % positions, /* is_required */ false) == FIT_CONNECTED)
			return true;
	}
	return balance_try(service, hash % positions, /* is_required */ true) == FIT_CONNECTED;
}

/*
 * Stores the backend of the packet's connection. The affinity of a client outside is stored only once its connection is
 * answered (connection/state.h), because until then its address may be spoofed.
 */
__noinline int balance_store(void)
{
	const struct context *context = context_get();
	struct nat_entry entry = {}, *stored;
	const struct tuple *tuple;
	struct nat_key key = {};

	if (!context || context->packet.is_error ||
	    !(context->ct.replied || (context->service.affinity && context->source.endpoint)))
		return 0;
	tuple = &context->packet.tuple;
	key.protocol = tuple->protocol;
	key.remote = context->ct.reply ? tuple->destination : tuple->source;
	key.remote_port = context->ct.reply ? tuple->destination_port : tuple->source_port;
	if (context->ct.client_port)
		key.remote_port = context->ct.client_port;
	key.local = context->service.frontend;
	key.local_port = context->service.frontend_port;
	entry.address = context->ct.reply ? tuple->source : tuple->destination;
	entry.port = context->ct.reply ? tuple->source_port : tuple->destination_port;
	entry.backend = context->service.backend;
	entry.expires = context->ct.expires;
	stored = bpf_map_lookup_elem(&weir_balance, &key);
	if (stored && stored->backend == entry.backend && stored->port == entry.port &&
	    addr_equal(&stored->address, &entry.address))
		stored->expires = entry.expires;
	else
		bpf_map_update_elem(&weir_balance, &key, &entry, BPF_ANY);
	if (context->service.affinity && (context->ct.answered || context->source.endpoint)) {
		key.remote_port = 0;
		entry.expires = tick_now() + context->service.affinity;
		bpf_map_update_elem(&weir_affinity, &key, &entry, BPF_ANY);
	}
	return 0;
}

/* Stores the backend whenever the packet has renewed its connection's timeout. Call it for each admitted packet. */
static __always_inline void balance_track(const struct context *context)
{
	if (context->service.backend && context->ct.stamped)
		balance_store();
}
