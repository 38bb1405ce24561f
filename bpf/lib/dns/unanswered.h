/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Keeps a restart of the resolver from delaying the DNS queries that it handles for containers. A client would repeat a
 * lost UDP query only after seconds. So the programs store each such query here, and delete it when its answer passes.
 * After a restart, the new resolver process answers the queries that are left: those that arrived while no resolver ran, and
 * those that the former process had read but not answered.
 */
#pragma once
#include "answer-record.h"

#define UNANSWERED_MAX 328 /* the longest question, and EDNS with a cookie */

struct unanswered_key {
	struct addr client;
	__be16 port;
	__be16 id;	/* of the query */
	__u16 endpoint; /* only for a query to Docker's server, whose client has a loopback address; else 0 */
	__u16 unused;
};

/* Precedes the message in a value. */
struct unanswered {
	__u64 time; /* bpf_ktime_get_ns */
	struct addr server;
	__u32 length; /* of the message */
	__u32 unused;
};

struct unanswered_value {
	struct unanswered header;
	__u8 message[UNANSWERED_MAX];
};

/*
 * @map DNS queries over UDP that the resolver has not answered yet, so that it can answer them after a restart | programs
 * | pinned
 */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 2048);
	__type(key, struct unanswered_key);
	__type(value, struct unanswered_value);
} weir_unanswered SEC(".maps");

/*
 * A value is too large for the stack.
 * @map buffer in which a DNS query is copied before it goes to `weir_unanswered` | programs | one packet
 */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct unanswered_value);
} weir_question SEC(".maps");

/* Stores the query at `start` of a frame. Sets the ID in `key`. */
static __always_inline void unanswered_add(struct __sk_buff *skb, __u32 start, struct unanswered_key *key,
					   const struct addr *server)
{
	__u32 zero = 0;
	struct unanswered_value *query = bpf_map_lookup_elem(&weir_question, &zero);

	if (!query || skb->len - start > UNANSWERED_MAX)
		return;
	query->header.length = message_load(skb, start, query->message, UNANSWERED_MAX);
	if (!query->header.length)
		return;
	query->header.time = bpf_ktime_get_ns();
	query->header.server = *server;
	key->id = *(__be16 *)query->message;
	bpf_map_update_elem(&weir_unanswered, key, query, BPF_ANY);
}

/* Deletes the query whose answer is at `start` of a frame. Sets the ID in `key`. */
static __always_inline void unanswered_delete(struct __sk_buff *skb, __u32 start, struct unanswered_key *key)
{
	if (!bpf_skb_load_bytes(skb, start, &key->id, sizeof(key->id)))
		bpf_map_delete_elem(&weir_unanswered, key);
}
