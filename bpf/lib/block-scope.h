/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * `weir block` lists source addresses whose packets the host drops. A list can be limited to new inbound connections,
 * so that the host can still connect to these addresses, or to some ports. This file has the maps and lookups for such
 * lists, which block.bpf.c calls for each packet.
 *
 * Lists that drop the same kind of packets form a numbered "group", whose addresses are in the maps of block.h. A
 * "rule" describes packets that one group drops. For example, a list that closes TCP port 22 to new connections has a
 * rule with `first` and `last` 22 and the flag BLOCK_OPENS. UDP does not show which end has opened a flow, so the flows
 * that the host sends on are recorded, and their replies pass.
 */
#pragma once
#include "block.h"

#define BLOCK_RULES 64
/* Replies pass for this time after the host's last datagram, as in netfilter. */
#define BLOCK_FLOW_SECONDS 180

/* What is known about a packet. A rule applies to the packets that have all of the rule's flags. */
enum block_flag {
	BLOCK_OPENS = 1,   /* it opens a connection */
	BLOCK_DIRECT = 2,  /* it is from the client itself, and has the port of the host */
	BLOCK_RELAYED = 4, /* another host has forwarded it from a published port, so it has the container's port */
	BLOCK_OPAQUE = 8,  /* its ports cannot be read, so they match each rule */
};

/* A rule describes packets that the lists of a group drop. */
struct block_rule {
	__u32 group; /* 0 ends the rules */
	__u16 first; /* first and last destination port */
	__u16 last;
	__u8 protocol; /* 0 = all protocols and ports */
	__u8 flags;    /* enum block_flag */
	__u16 unused;
};

/*
 * The map has one entry or none. It is a hash, because a hash replaces a value atomically.
 * @map for each group of block lists, which packets it drops, such as only new connections to TCP port 22 | agent |
 * with the block lists
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct block_rule[BLOCK_RULES]);
} weir_block_rules SEC(".maps");

/* A flow in the inbound direction: the source is the remote end. */
struct block_flow {
	struct addr source;
	struct addr destination;
	__be16 ports[2];
	__u32 protocol;
};

/*
 * Flows on which the host or a container has sent to a listed address. Only TCP and ICMP show in a packet whether it is
 * a reply, and programs cannot query netfilter's connections before Linux 5.18.
 * @map flow that the host or a container has sent to a blocked address, such as one of UDP → time of its last packet,
 * so that replies pass | programs | with the block lists
 */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 16384);
	__type(key, struct block_flow);
	__type(value, __u64);
} weir_block_flows SEC(".maps");

/* Returns the rules, or NULL if every list drops all packets. */
static __always_inline const struct block_rule *block_rules(void)
{
	const __u32 zero = 0;

	return bpf_map_lookup_elem(&weir_block_rules, &zero);
}

/*
 * Whether a rule drops a packet. `first` and `second` are the halves of its source address (HALVES), `port` is its
 * destination port in host byte order, and `flags` is enum block_flag.
 */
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

/* Whether the host or a container has sent on this flow within the last BLOCK_FLOW_SECONDS. */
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
