/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * weir drops a container's packets if their source address is not its own. Some containers need further addresses,
 * which the label weir.sources allows. A "claim" is one prefix of that label. A claimed address in the subnet of the
 * container's network is a "virtual address", which several containers may claim. The last one that has announced it,
 * by ARP or neighbour discovery, is its "holder" and gets its packets. This file checks claims and tracks the holders.
 *
 * For example, two containers that run keepalived both claim its virtual address, and the active one holds it. A claim
 * outside the subnet lets a router forward packets from the addresses behind it.
 */
#pragma once
#include "../packet/packet.h"
#include "../policy/ipcache.h"

#define CLAIM_PREFIX_FULL 160 /* bits of struct claim_key after prefix_length */

struct claim_key {
	__u32 prefix_length;
	__u32 ifindex; /* device of the container; 0 = any container, only for virtual addresses */
	struct addr address;
} __attribute__((packed, aligned(4)));

struct claim {
	/* device that holds a virtual address until one announces it; 0 = the prefix is not in the subnet */
	__u32 holder;
};

/*
 * @map container's device, and a prefix in its label `weir.sources` → permission to send from these addresses | agent |
 * rebuilt
 */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 16384);
	__type(key, struct claim_key);
	__type(value, struct claim);
} weir_claim SEC(".maps");

/*
 * @map virtual IP that several containers share → the container that gets its packets, because it has announced the
 * address last | programs | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 1024);
	__type(key, struct addr);
	__type(value, __u32);
} weir_holder SEC(".maps");

/* Returns the claim of the container at `ifindex` on an address, or NULL. 0 finds a virtual address of any container. */
static __always_inline const struct claim *claim_find(__u32 ifindex, const struct addr *address)
{
	struct claim_key key = { .prefix_length = CLAIM_PREFIX_FULL, .ifindex = ifindex, .address = *address };

	return bpf_map_lookup_elem(&weir_claim, &key);
}

/* Whether an address belongs to no container, host or service, and is not the gateway of this device. */
static __always_inline bool is_claimable(const struct device *device, const struct addr *address)
{
	const struct ipcache_entry *entry = ipcache_lookup(address);

	return is_forwardable(address) && (!entry || identity_is_world(entry->identity)) &&
	       !bpf_map_lookup_elem(&weir_endpoint, address) && !addr_equal(address, &device->gateway4) &&
	       !addr_equal(address, &device->gateway6);
}

/* Returns 0 if the container may use an address that is not its own, or a drop reason. */
static __noinline int claim_check(const struct device *device, const struct addr *address)
{
	const struct ipcache_entry *entry;
	const struct claim *claim;

	if (!is_claimable(device, address))
		return DROP_INVALID_SOURCE_IP;
	claim = claim_find(device->endpoint.ifindex, address);
	if (!claim)
		return DROP_SOURCE_NOT_NAMED;
	/* a wide prefix does not include the subnets of weir, with their gateways and future containers */
	entry = ipcache_lookup(address);
	return claim->holder || !entry || !(entry->flags & IPCACHE_UNROUTABLE) ? 0 : DROP_INVALID_SOURCE_IP;
}

/*
 * Calls `claim_check` for the sender of an ARP or neighbour discovery message, and makes the sender the holder if the
 * address is virtual. Returns 0 or a drop reason.
 */
static __always_inline int claim_announce(const struct device *device, const struct addr *address)
{
	const int reason = claim_check(device, address);
	const __u32 ifindex = device->endpoint.ifindex;
	const struct claim *claim = reason ? 0 : claim_find(ifindex, address);

	if (claim && claim->holder)
		bpf_map_update_elem(&weir_holder, address, &ifindex, BPF_ANY);
	return reason;
}

/* Returns the device of the holder of a virtual address, or 0. */
static __noinline __u32 holder_find(const struct addr *address)
{
	const __u32 *holder = bpf_map_lookup_elem(&weir_holder, address);
	const struct claim *claim = holder ? claim_find(*holder, address) : 0;

	if (holder && claim && claim->holder)
		return *holder;
	claim = claim_find(/* ifindex */ 0, address);
	return claim ? claim->holder : 0;
}
