/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * When the programs translate the addresses of a connection, some of its packets arrive with a destination that is not
 * the real one, so they do not match the connection's entry (conntrack.h). The two maps of this file give the real
 * destination. Their key has the addresses and ports of a packet as it arrives.
 * - weir_nat leads a reply from the host's masquerade port to the container that has opened the connection (nat.h).
 * - weir_balance leads a request from a service's address to the backend that was chosen for it (service/balance.h).
 *
 * The functions at the end delete these entries together with their connection.
 */
#pragma once
#include "conntrack.h"

/* For ICMP echo the remote port is 0 and the local port is the id, as in a reply. */
struct nat_key {
	struct addr remote; /* the sender */
	struct addr local;  /* the destination in the packet */
	__be16 remote_port;
	__be16 local_port;
	__u8 protocol;
	__u8 unused[3];
};

struct nat_entry {
	struct addr address; /* replaces the local one */
	__be16 port;
	__u16 backend; /* number of the service's backend, 0 = none */
	__u32 expires; /* in ticks; then the port can be used for another connection to the same remote */
};

static __always_inline struct nat_key nat_key_of(const struct tuple *tuple)
{
	struct nat_key key = {
		.remote = tuple->source,
		.local = tuple->destination,
		.remote_port = tuple->source_port,
		.local_port = tuple->destination_port,
		.protocol = tuple->protocol,
	};

	return key;
}

static __always_inline __u32 hash_address(const struct addr *address)
{
	return address->word[0] * 31 + address->word[1] * 17 + address->word[2] * 7 + address->word[3];
}

/*
 * @map addresses and ports of a reply to a masqueraded connection → the container's own address and port | programs;
 * the agent deletes | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, CT_SIZE);
	__type(key, struct nat_key);
	__type(value, struct nat_entry);
} weir_nat SEC(".maps");

/* @map client's connection to a service → the backend that was chosen for it | programs; the agent deletes | copied */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, CT_SIZE);
	__type(key, struct nat_key);
	__type(value, struct nat_entry);
} weir_balance SEC(".maps");

/*
 * Deletes the translation of packets that one end of a connection sends to the address and port in `local`. `from_high`
 * selects that end in `key`. A translation that does not lead to the other end is kept, because another connection has
 * taken it over. The caller sets `local->remote_port` only if the packets arrive with another port than the one in the
 * key.
 */
static __always_inline void translation_delete(void *map, const struct ct_key *key, bool from_high,
					       struct nat_key *local)
{
	const struct nat_entry *entry;

	local->remote = from_high ? key->high : key->low;
	if (!local->remote_port)
		local->remote_port = from_high ? key->high_port : key->low_port;
	local->protocol = key->protocol;
	entry = bpf_map_lookup_elem(map, local);
	if (entry && entry->port == (from_high ? key->low_port : key->high_port) &&
	    addr_equal(&entry->address, from_high ? &key->low : &key->high))
		bpf_map_delete_elem(map, local);
}

/* Deletes a connection's masquerade mapping, and with `all` also the stored choice of its backend. */
static __always_inline void translations_delete(const struct ct_key *key, const struct ct_entry *entry, bool all)
{
	struct nat_key local = { .local = entry->nat_address, .local_port = entry->nat_port };

	if (!addr_is_none(&entry->nat_address)) /* tunnels without ports have port 0 */
		translation_delete(&weir_nat, key, !(entry->flags & CT_INITIATOR_HIGH), &local);
	if (!all || !entry->backend)
		return;
	local.local = entry->frontend;
	local.local_port = entry->frontend_port;
	local.remote_port = entry->client_port;
	translation_delete(&weir_balance, key, entry->flags & CT_INITIATOR_HIGH, &local);
}
