/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Finds the address of the host with which a container's packet is masqueraded, if the main address of the uplink would
 * be wrong. An interface may have addresses on several subnets, and a route may name a preferred source
 * (`ip route add ... src ADDRESS`). Containers should then use the address that the host itself would use.
 *
 * BPF programs can ask the kernel for that address only since Linux 6.7 (BPF_FIB_LOOKUP_SRC). So the agent copies the
 * source addresses from the routing table into weir_source. Destinations without an entry get the uplink's address.
 */
#pragma once
#include "../packet/addr.h"

/* AF_INET and AF_INET6; <sys/socket.h> needs libc. */
#define FAMILY_IPV4 2
#define FAMILY_IPV6 10
/* In the `ifindex` of a key: its address is that of a router, which only routes outside the main table use. */
#define SOURCE_OF_ROUTER 0x80000000

/* BPF_MAP_TYPE_LPM_TRIE requires the prefix length first. It includes the 32 bits of `ifindex`. */
struct source_key {
	__u32 prefix_length;
	__u32 ifindex; /* output device */
	struct addr destination;
} __attribute__((packed, aligned(4)));
_Static_assert(sizeof(struct source_key) == 24, "the trie compares every bit behind prefix_length, padding too");

/*
 * @map output device and destination prefix → source address that the host's route prefers, for masquerading | agent |
 * copied
 */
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
	/* 160 bits are the device and the whole address. */
	struct source_key key = { .prefix_length = 160, .ifindex = ifindex, .destination = *destination };

	return bpf_map_lookup_elem(&weir_source, &key);
}

/*
 * Returns the source address for packets via a router that is used only by policy routing, that is, by routes outside
 * the main table. Such an entry is stored under the router's address instead of the destination. Returns NULL for any
 * other next hop.
 */
static __always_inline const struct addr *source_of_router(__u32 ifindex, const struct bpf_redir_neigh *next_hop)
{
	const __u32 *words = next_hop->ipv6_nh; /* not aligned as addr_from6() needs it */
	struct addr router = { .word = { words[0], words[1], words[2], words[3] } };

	if (next_hop->nh_family == FAMILY_IPV4)
		router = addr_from4(next_hop->ipv4_nh);
	return source_find(ifindex | SOURCE_OF_ROUTER, &router);
}
