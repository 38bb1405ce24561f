/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/* Limits the number of unanswered and closed connections: see weir_recent in conntrack.h. */
#pragma once
#include "resume.h"

/* Deletes a translation, if it leads to this address and port. Otherwise another connection has it now. */
static __always_inline void translation_delete(void *map, const struct nat_key *key, const struct addr *address,
					       __be16 port)
{
	const struct nat_entry *entry = bpf_map_lookup_elem(map, key);

	if (entry && entry->port == port && addr_equal(&entry->address, address))
		bpf_map_delete_elem(map, key);
}

/* Deletes a connection with its translations. */
static __always_inline void ct_delete(const struct ct_key *key, const struct ct_entry *entry)
{
	const bool high = entry->flags & CT_INITIATOR_HIGH;
	const struct addr *initiator = high ? &key->high : &key->low;
	const __be16 initiator_port = high ? key->high_port : key->low_port;
	struct nat_key translation = { .protocol = key->protocol };

	if (entry->nat_port) {
		translation.remote = high ? key->low : key->high;
		translation.remote_port = high ? key->low_port : key->high_port;
		translation.local = entry->nat_address;
		translation.local_port = entry->nat_port;
		translation_delete(&weir_nat, &translation, initiator, initiator_port);
	}
	if (entry->backend || ((entry->flags & CT_SERVICE) && entry->source_endpoint)) {
		translation.remote = *initiator;
		translation.remote_port = initiator_port;
		translation.local = entry->frontend;
		translation.local_port = entry->frontend_port;
		translation_delete(&weir_balance, &translation, high ? &key->low : &key->high,
				   high ? key->low_port : key->high_port);
		translation.local = high ? key->low : key->high;
		translation.local_port = high ? key->low_port : key->high_port;
		translation_delete(&weir_balance, &translation, &entry->frontend, entry->frontend_port);
	}
	if (key->protocol == IPPROTO_TCP && (entry->flags & CT_SERVICE) && (entry->flags & CT_REPLIED) &&
	    !entry->answered && !entry->source_endpoint && entry->expected)
		awaited_store(initiator, initiator_port, entry->frontend_port, entry->expected);
	bpf_map_delete_elem(&weir_ct, key);
}

/* Whether a connection is waiting for its first reply. */
static __always_inline bool ct_is_pending(const struct ct_entry *entry, __u32 now)
{
	return !(entry->flags & (CT_REPLIED | CT_RESET | CT_FIN_INITIATOR)) && entry->expires >= now;
}

/*
 * Adds the packet's connection, which opens or closes, to the recent ones, and returns its place. Deletes the connection
 * that had this place, unless that is still open. Takes another place if its connection is still waiting for the first
 * reply, unless there are many of those.
 */
__noinline int recent_add(void)
{
	struct context *context = context_get();
	const struct ct_entry *entry = 0;
	struct ct_key *key = 0;
	struct ring ring;
	__u32 place = 0;

	if (!context || !ring_advance(initiator_of(context)->endpoint, &ring))
		return 0;
#pragma unroll
	for (int attempt = 0; attempt < RECENT_ATTEMPTS; attempt++) {
		place = ring_place(&ring, attempt);
		key = bpf_map_lookup_elem(&weir_recent, &place);
		if (!key)
			return 0;
		entry = bpf_map_lookup_elem(&weir_ct, key);
		/* an entry that was evicted and restored, or closed, has a later place; the packet's own entry stays */
		if (entry && (entry->place != (__u8)place || ct_key_equal(key, &context->key)))
			entry = 0;
		if (!entry || !ct_is_pending(entry, context_tick(context)))
			break;
	}
	if (!key)
		return 0;
	if (entry && (!entry->answered || entry->expires <= context_tick(context) + CT_TICKS_CLOSING))
		ct_delete(key, entry);
	*key = context->key;
	return place;
}
