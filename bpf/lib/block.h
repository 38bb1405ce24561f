/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/* Block lists: source addresses whose packets the host drops. The maps have the union of all lists. */
#pragma once
#include "drop.h"
#include "metric.h"
#include "packet/addr.h"

#define BLOCK_FOREVER 0x7fffffff
/* Twice the limit: a new list is written before the former one is deleted. */
#define BLOCK_ROOM (2 * 262144)
#define BLOCK_FAMILY_BITS 32
#define BLOCK_KEY_BITS (BLOCK_FAMILY_BITS + 128)
#define BLOCK_DIRECTION 1 /* ingress */
#define NS_PER_SECOND 1000000000ull

struct block_key {
	__u32 prefix_length; /* of family and address */
	__u32 family;	     /* 4 or 6, so that ::/8 contains no IPv4 address */
	struct addr address;
};

struct block_entry {
	__u32 until;	     /* seconds since boot, including suspend, or BLOCK_FOREVER */
	__u32 prefix_length; /* as in the key */
};

/*
 * Single addresses. With 100,000 entries, a hash is five times as fast as a trie.
 * @map blocked address → its expiry | agent | with the block lists
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, BLOCK_ROOM);
	__type(key, struct addr);
	__type(value, struct block_entry);
} weir_block_address SEC(".maps");

/* @map blocked prefix → its expiry | agent | with the block lists */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, BLOCK_ROOM);
	__type(key, struct block_key);
	__type(value, struct block_entry);
} weir_block_prefix SEC(".maps");

/*
 * Sources that no prefix blocks. The agent keeps them out of weir_block_address, which saves a lookup in a flood.
 * @map sources that are never blocked | agent | with the block lists
 */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, BLOCK_ROOM);
	__type(key, struct block_key);
	__type(value, struct block_entry);
} weir_block_exempt SEC(".maps");

static __always_inline bool block_is_current(const struct block_entry *entry)
{
	return entry->until == BLOCK_FOREVER || bpf_ktime_get_boot_ns() < entry->until * NS_PER_SECOND;
}

/* A trie returns only the longest prefix. If that has expired, the search continues with the shorter ones. */
static __always_inline bool block_has_prefix(struct block_key key)
{
	for (int i = 0; i <= 128; i++) {
		const struct block_entry *entry = bpf_map_lookup_elem(&weir_block_prefix, &key);

		if (!entry)
			return false;
		if (block_is_current(entry))
			return true;
		key.prefix_length = entry->prefix_length - 1;
	}
	return false;
}

/* Whether packets of this source are dropped. If so, counts a packet of that length. */
static __always_inline bool block_drops(struct addr source, __u32 length)
{
	const struct block_key key = { BLOCK_KEY_BITS, addr_is4(&source) ? 4 : 6, source };
	const struct block_entry *entry = bpf_map_lookup_elem(&weir_block_address, &key.address);

	if (!(entry && block_is_current(entry)) &&
	    (!block_has_prefix(key) || bpf_map_lookup_elem(&weir_block_exempt, &key)))
		return false;
	metric_count(DROP_BLOCKED, BLOCK_DIRECTION, length);
	return true;
}
