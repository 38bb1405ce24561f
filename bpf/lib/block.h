/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * `weir block` manages lists of source addresses and prefixes whose packets the host drops, for ever or until a given
 * time. This file has the maps into which the agent writes them, and the lookups that block.bpf.c and block-xdp.bpf.c
 * do for each packet's source address.
 *
 * The maps do not know the single lists. Lists that drop the same kind of packets form a numbered "group", and the maps
 * have the union of each group's addresses. Group 0 drops all packets of its sources. The other groups drop only some,
 * such as those to port 22 (block-scope.h).
 */
#pragma once
#include <linux/in.h>
#include "drop.h"
#include "metric.h"
#include "packet/addr.h"

#define BLOCK_FOREVER 0x7fffffff
/*
 * Most entries of a trie. It can be this large because a trie needs memory only for the entries that it has. It must
 * hold a list twice, because a new list is written before the former one is deleted.
 */
#define BLOCK_ROOM (8 << 20)
#define BLOCK_FAMILY_BITS 32
#define BLOCK_KEY_BITS (BLOCK_FAMILY_BITS + 128)
#define BLOCK_DIRECTION 1 /* ingress */
#define BLOCK_EGRESS 2
#define NS_PER_SECOND 1000000000ull

struct block_key {
	__u32 prefix_length; /* of family and address */
	__u32 family;	     /* 4 or 6, so that ::/8 contains no IPv4 address; the upper 24 bits are the group */
	struct addr address;
};

struct block_entry {
	__u32 until;	     /* seconds since boot, including suspend, or BLOCK_FOREVER */
	__u32 prefix_length; /* as in the key */
};

/*
 * Single IPv4 addresses of group 0. With 100,000 entries, a hash is five times as fast as a trie. Its buckets are
 * allocated at once, so the agent chooses its size, and replaces the map when that no longer fits.
 * @map single IPv4 address whose packets are all dropped → time at which the block ends | agent | with the block lists
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 4096);
	__type(key, __be32);
	__type(value, struct block_entry);
} weir_block_address SEC(".maps");

/*
 * @map blocked prefix, and its group (the block lists that drop the same packets) → time at which the block ends |
 * agent | with the block lists
 */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, BLOCK_ROOM);
	__type(key, struct block_key);
	__type(value, struct block_entry);
} weir_block_prefix SEC(".maps");

/*
 * Sources that no prefix blocks. The agent keeps them out of weir_block_address, which saves a lookup in a flood.
 * @map source prefixes that are never blocked, even if a block list contains them | agent | with the block lists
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

/* Passes an address as two 64-bit arguments, because global functions take only numbers. */
#define HALVES(address)                                                                                                \
	(address).word[0] | (__u64)(address).word[1] << 32, (address).word[2] | (__u64)(address).word[3] << 32

/*
 * Whether a prefix of a group blocks an address that is not exempt. `first` and `second` are its HALVES. A trie returns
 * only the longest prefix. If that has expired, the search continues with the shorter ones. As a global function, it is
 * verified once.
 */
__noinline int block_has_prefix(__u64 first, __u64 second, __u32 group)
{
	struct block_key key = { BLOCK_KEY_BITS, 0, { .word = { first, first >> 32, second, second >> 32 } } };
	const __u32 family = addr_is4(&key.address) ? 4 : 6;

	key.family = group << 8 | family;
	for (int i = 0; i <= 128; i++) {
		const struct block_entry *entry = bpf_map_lookup_elem(&weir_block_prefix, &key);

		if (!entry)
			return false;
		if (block_is_current(entry)) {
			key.prefix_length = BLOCK_KEY_BITS;
			key.family = family;
			return bpf_map_lookup_elem(&weir_block_exempt, &key) ? false : true;
		}
		key.prefix_length = entry->prefix_length - 1;
	}
	return false;
}

/* Whether a source is in group 0, so that all of its packets are dropped. */
static __always_inline bool block_has_source(const struct addr *source)
{
	const struct block_entry *entry =
		addr_is4(source) ? bpf_map_lookup_elem(&weir_block_address, &source->word[3]) : 0;

	return (entry && block_is_current(entry)) || block_has_prefix(HALVES(*source), /* group */ 0);
}

/* Whether the ports of a datagram are those of DHCP. It always passes, or the host could lose its address. */
static __always_inline bool block_is_dhcp(bool is6, const __be16 ports[2])
{
	const __u16 first = is6 ? 546 : 67;

	return (__u16)(bpf_ntohs(ports[0]) - first) <= 1 && (__u16)(bpf_ntohs(ports[1]) - first) <= 1;
}

static __always_inline void block_count(__u32 length)
{
	metric_count(DROP_BLOCKED, BLOCK_DIRECTION, length);
}
