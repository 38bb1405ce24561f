/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * L7 rules restrict requests, such as HTTP paths, and a proxy process enforces them. The programs only have to know
 * whether a TCP connection has such rules, and which listener of the proxy gets it. This file has the maps for that,
 * which the agent writes.
 *
 * A connection has two "sides": the client with its egress rules, and the server with its ingress rules. A "set" is the
 * number for the L7 rules of one side. Each slot enforces one pair of sets.
 *
 * For example, the client's egress rules for a server are set 3, and the server has no L7 rules, which is set 0.
 * weir_request gives the 3, and weir_slot leads from the pair (3, 0) to the listener that gets the connection (legs.h).
 * If both sets are 0, the connection does not pass the proxy.
 */
#pragma once
#include "../policy/ipcache.h"
#include "../policy/policy.h"

/*
 * Numbers of sets, 0 = none. `near` applies if the client is on the network of the address that it connects to, or if
 * the peer is another host of the cluster. `far` applies to all other connections.
 */
struct request_entry {
	__u16 far;
	__u16 near;
	__u16 group; /* only for PEER_FRONTEND: leads to the copies of sets (policy/frontends.h) */
};

/*
 * This map has the keys and generations of weir_policy. Each port with L7 rules has an entry for PEER_ANY.
 * @map same key as in `weir_policy` → number of the set of L7 rules that applies to such connections | agent | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 131072);
	__type(key, struct policy_key);
	__type(value, struct request_entry);
} weir_request SEC(".maps");

/*
 * Sets whose rules were removed. Their connections stay with the proxy, which lets all requests pass. The value is 1 if
 * the set has allowed no name that a set in force denies.
 * @map sets of L7 rules that were removed from the policy, but whose open connections still pass the proxy | agent |
 * copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 256);
	__type(key, __u32);
	__type(value, __u32);
} weir_released SEC(".maps");

/* What a set checks that only reads the server name of a TLS handshake. */
enum passthrough {
	PASSTHROUGH_NAMES = 1,	 /* it allows some names, and other protocols */
	PASSTHROUGH_DENIALS = 2, /* it also or only denies some names */
};

/* @map sets of L7 rules that only read the server name of a TLS handshake → what they check | agent | copied */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 2048);
	__type(key, __u32);
	__type(value, __u32); /* enum passthrough */
} weir_passthrough SEC(".maps");

/*
 * `weir allow` gives a container a new identity. Its older connections keep the egress sets of the former identity,
 * which allow no more than the new ones.
 * @map identity that a container has got through `weir allow` → its identity before, whose L7 rules its older
 * connections keep | agent | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 4096);
	__type(key, __u32);
	__type(value, __u32);
} weir_former SEC(".maps");

struct slot_key {
	__u16 egress;	     /* set of the client */
	__u16 ingress;	     /* set of the server */
	__u8 egress_audited; /* that side is in audit mode, so the proxy only reports its denials */
	__u8 ingress_audited;
	__u16 unused;
};

/*
 * The agent writes a slot when the proxy has its rules.
 * @map the client's and the server's set of L7 rules → number of the proxy's listener that enforces both | agent |
 * copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 2048);
	__type(key, struct slot_key);
	__type(value, __u32);
} weir_slot SEC(".maps");

/* Returns the `enum passthrough` of a set, or 0 if it does more than that. */
static __always_inline __u32 set_passthrough(__u32 set)
{
	const __u32 *kind = bpf_map_lookup_elem(&weir_passthrough, &set);

	return kind ? *kind : 0;
}

static __always_inline const struct request_entry *request_entry_of(struct policy_key *key, __u32 peer)
{
	key->peer = peer;
	return bpf_map_lookup_elem(&weir_request, key);
}

/*
 * Returns the set of one side, or 0. It tries the identity `peer`, then its `class` (`peer_class` in
 * policy/decision.h), then any peer; for another host, the class comes first. Unlike in weir_policy, an entry has all
 * rules for its peer, so the first match decides.
 */
static __always_inline __u16 set_find(struct policy_key *key, __u32 peer, __u32 class)
{
	const struct request_entry *any = request_entry_of(key, PEER_ANY), *entry;
	const bool is_node = peer == IDENTITY_REMOTE_NODE;

	if (!any)
		return 0;
	entry = request_entry_of(key, is_node && class ? class : peer);
	if (!entry)
		entry = request_entry_of(key, is_node ? peer : class);
	if (!entry)
		entry = any;
	return is_node || class == PEER_NETWORK ? entry->near : entry->far;
}
