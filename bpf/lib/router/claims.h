/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Claims: further source addresses that the label weir.sources allows a container. Those in the subnet of its network
 * are virtual addresses. Several containers may claim one, and the last that has announced it is its holder.
 */
#pragma once
#include "../packet/packet.h"
#include "../policy/ipcache.h"

#define CLAIM_PREFIX_FULL 160 /* bits of struct claim_key after prefix_length */

struct claim_key {
	__u32 prefix_length;
	__u32 ifindex; /* of the container; 0 = of any container, only for virtual addresses */
	struct addr address;
} __attribute__((packed, aligned(4)));

struct claim {
	__u32 holder; /* of an unannounced virtual address; 0 = the prefix is not in the subnet */
};

/* @map device and prefix → further source addresses of a container | agent | rebuilt */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 16384);
	__type(key, struct claim_key);
	__type(value, struct claim);
} weir_claim SEC(".maps");

/* @map virtual address → container that has announced it last | programs | copied */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 1024);
	__type(key, struct addr);
	__type(value, __u32);
} weir_holder SEC(".maps");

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

/* The same for the sender of an ARP or neighbour discovery message, which becomes the holder of a virtual address. */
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
	claim = claim_find(0, address);
	return claim ? claim->holder : 0;
}
