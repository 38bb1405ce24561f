/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/* Block lists that drop only new inbound connections, or only packets to some ports. */
#pragma once
#include "block.h"

#define BLOCK_RULES 64
/* Replies pass for this time after the host's last datagram, as in netfilter. */
#define BLOCK_FLOW_SECONDS 180

/* What is known about a packet. A rule applies to those that have all of its flags. */
enum block_flag {
	BLOCK_OPENS = 1,   /* it opens a connection */
	BLOCK_DIRECT = 2,  /* it is from the client itself, and has the port of the host */
	BLOCK_RELAYED = 4, /* another host has relayed it, so it has the port of the backend */
	BLOCK_OPAQUE = 8,  /* its ports cannot be read, so they match each rule */
};

/* Packets that a group drops. */
struct block_rule {
	__u32 group; /* 0 ends the rules */
	__u16 first; /* ports */
	__u16 last;
	__u8 protocol; /* 0 = all protocols and ports */
	__u8 flags;    /* enum block_flag */
	__u16 unused;
};

/*
 * One entry or none. In a hash, it is replaced at once.
 * @map packets that each group of lists drops | agent | with the block lists
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct block_rule[BLOCK_RULES]);
} weir_block_rules SEC(".maps");

/* In the direction towards the host. */
struct block_flow {
	struct addr source;
	struct addr destination;
	__be16 ports[2];
	__u32 protocol;
};

/*
 * Flows on which the host or a container has sent to a listed address. Only TCP and ICMP show in a packet whether it is a
 * reply, and programs cannot ask netfilter before Linux 5.18.
 * @map flow of UDP to a listed address → time of its last packet | programs | with the block lists
 */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 16384);
	__type(key, struct block_flow);
	__type(value, __u64);
} weir_block_flows SEC(".maps");

static __always_inline const struct block_rule *block_rules(void)
{
	const __u32 zero = 0;

	return bpf_map_lookup_elem(&weir_block_rules, &zero);
}

/* Whether a rule drops a packet of this source. `port` is in the host's byte order. */
__noinline int block_has_rule(__u64 first, __u64 second, __u32 protocol, __u32 port, __u32 flags)
{
	const struct block_rule *rule = block_rules();

	if (!rule)
		return false;
	for (int i = 0; i < BLOCK_RULES && rule->group; i++, rule++) {
		const bool has_port = !rule->protocol || (flags & BLOCK_OPAQUE) ||
				      (rule->protocol == protocol && port >= rule->first && port <= rule->last);

		if (has_port && (flags & rule->flags) == rule->flags && block_has_prefix(first, second, rule->group))
			return true;
	}
	return false;
}

static __always_inline bool block_is_reply(const struct block_flow *flow)
{
	const __u64 *sent = bpf_map_lookup_elem(&weir_block_flows, flow);

	return sent && bpf_ktime_get_boot_ns() < *sent + BLOCK_FLOW_SECONDS * NS_PER_SECOND;
}

static __always_inline void block_expect_reply(const struct block_flow *flow)
{
	const __u64 now = bpf_ktime_get_boot_ns();

	bpf_map_update_elem(&weir_block_flows, flow, &now, BPF_ANY);
}
