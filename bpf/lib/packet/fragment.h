/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Gives IP fragments their ports. Policy and connection tracking need the ports of each packet, but only the first
 * fragment of a datagram has them, and the programs do not reassemble datagrams. So the ports of the first fragment are
 * stored here for the other ones. A fragment that arrives before the first one is dropped.
 */
#pragma once
#include "../context.h"

/* The fragment header of IPv6 (RFC 8200 section 4.5). */
struct fragment_header {
	__u8 next;
	__u8 reserved;
	__be16 offset;
	__be32 id;
};

#define IP6_MORE_FRAGMENTS 0x1
#define IP6_FRAGMENT_OFFSET 0xfff8

/*
 * Identifies a datagram by the four fields of RFC 791. For IPv6 the protocol is not part of the key in RFC 8200, but
 * all fragments of a datagram have the same one.
 */
struct fragment_key {
	struct addr source;
	struct addr destination;
	__be32 id; /* IPv4: 16 bits */
	__u8 protocol;
	__u8 unused[3];
};

/* The fields of struct tuple that only the first fragment shows. */
struct fragment_entry {
	__be16 source_port;
	__be16 destination_port;
	__u8 is_reply;
	__u8 message;
	__u8 by_stack; /* the first fragment was passed to the host's stack */
	__u8 unused;
};

/* @map fragmented datagram → the ports in its first fragment, which the later fragments lack | programs | copied */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 4096);
	__type(key, struct fragment_key);
	__type(value, struct fragment_entry);
} weir_fragment SEC(".maps");

static __always_inline struct fragment_key fragment_key_of(const struct packet *packet)
{
	struct fragment_key key = { .source = packet->source,
				    .destination = packet->destination,
				    .id = packet->id,
				    .protocol = packet->protocol };

	return key;
}

/*
 * Stores the ports of a first fragment. Call it only for admitted packets, because later fragments are judged by
 * these ports. `destination` is the packet's destination on arrival, before any translation.
 */
static __noinline void fragment_store(const struct packet *packet, const struct addr *destination,
				      __be16 destination_port)
{
	struct fragment_entry entry = {
		.source_port = packet->tuple.source_port,
		.destination_port = destination_port,
		.is_reply = packet->tuple.is_reply,
		.message = packet->tuple.message,
	};
	struct fragment_key key;

	if (packet->fragment != FRAGMENT_FIRST)
		return;
	key = fragment_key_of(packet);
	key.destination = *destination;
	bpf_map_update_elem(&weir_fragment, &key, &entry, BPF_ANY);
}

/*
 * Fills in the ports of a later fragment, whose data begins `offset` bytes into the datagram. Returns 0 or a drop
 * reason.
 */
static __always_inline int fragment_restore(struct packet *packet, __u32 offset)
{
	struct fragment_key key = fragment_key_of(packet);
	const struct fragment_entry *entry;

	packet->fragment = FRAGMENT_LATER;
	/* a fragment must not overwrite the TCP header of the first one (RFC 3128) */
	if (packet->protocol == IPPROTO_TCP && offset < sizeof(struct tcphdr))
		return DROP_INVALID;
	entry = bpf_map_lookup_elem(&weir_fragment, &key);
	if (!entry)
		return DROP_FRAGMENT_NOT_FOUND;
	packet->tuple.source_port = entry->source_port;
	packet->tuple.destination_port = entry->destination_port;
	packet->tuple.is_reply = entry->is_reply;
	packet->tuple.message = entry->message;
	return 0;
}
