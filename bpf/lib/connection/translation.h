/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/* Address translations, by the flow as it arrives: weir_nat has those of replies, weir_balance those of requests. */
#pragma once
#include "../packet/packet.h"

/* For ICMP echo the remote port is 0 and the local port is the id, as in a reply. */
struct nat_key {
	struct addr remote; /* the sender */
	struct addr local;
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

/*
 * Masquerading: local address and port -> container. At most RECENT_RINGS * RECENT_CONTAINER entries belong to
 * connections that are unanswered or closed.
 */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 44032);
	__type(key, struct nat_key);
	__type(value, struct nat_entry);
} weir_nat SEC(".maps");
