/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Source addresses for masquerading that depend on the destination: a network card may have addresses on several
 * subnets, and a route may have a preferred source. Other destinations get the uplink's address.
 */
#pragma once
#include "../packet/addr.h"

/* BPF_MAP_TYPE_LPM_TRIE requires the prefix length first. It includes the 32 bits of `ifindex`. */
struct source_key {
	__u32 prefix_length;
	__u32 ifindex; /* output device */
	struct addr destination;
} __attribute__((packed, aligned(4)));
_Static_assert(sizeof(struct source_key) == 24, "the trie compares every bit behind prefix_length, padding too");

struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 16384);
	__type(key, struct source_key);
	__type(value, struct addr);
} weir_source SEC(".maps");

/* Returns the source address for a destination behind an output device, or NULL if it is the uplink's address. */
static __always_inline const struct addr *source_find(__u32 ifindex, const struct addr *destination)
{
	struct source_key key = { .prefix_length = 160, .ifindex = ifindex, .destination = *destination };

	return bpf_map_lookup_elem(&weir_source, &key);
}
