/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The map of the DNS names that the BPF programs answer themselves (dns.h), such as those of services and of containers
 * on other hosts, which Docker's DNS server does not know. The agent writes it.
 *
 * Two projects may both have a `db`, so each name belongs to a network group. A container sees only the names of its
 * own groups.
 */
#pragma once
#include "../groups.h"
#include "../packet/addr.h"

#define NAME_SIZE 70 /* a label of 63 characters and "weir", in the format of DNS messages */

struct name_key {
	__u16 group;
	__u8 name[NAME_SIZE]; /* in the format of DNS messages, lower case; the rest is 0 */
};
_Static_assert(sizeof(struct name_key) == 72, "the hash covers every byte, padding too");

struct name_entry {
	struct addr ip4; /* 0.0.0.0 if there is none */
	struct addr ip6; /* :: if there is none */
};

/*
 * @map network group and DNS name of a service or container → addresses with which the programs answer queries | agent
 * | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	/*
	 * @limit DNS | DNS names that weir answers instead of Docker: those of services, of containers on other hosts,
	 * and of containers on a network that another runtime such as Podman uses | weir cannot store further names, so
	 * they may not resolve. `weir status` warns.
	 */
	__uint(max_entries, 32768);
	__type(key, struct name_key);
	__type(value, struct name_entry);
} weir_name SEC(".maps");

/*
 * Returns the entry of a name in the first of the client's network groups that has one, or NULL. Changes the group in
 * the key.
 */
static __always_inline const struct name_entry *name_find(struct name_key *key, const __u16 *groups)
{
	const struct name_entry *entry;

	for (int i = 0; i < GROUPS_MAX && groups[i]; i++) {
		key->group = groups[i];
		entry = bpf_map_lookup_elem(&weir_name, key);
		if (entry)
			return entry;
	}
	return 0;
}
