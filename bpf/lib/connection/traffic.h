/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Counts bytes and connections for `weir top`, the traffic history and the metrics. The counters are kept per edge,
 * such as web -> db:5432 (edge.h). Counting never changes a verdict.
 *
 * The agent must collect the counters without losing the packets that are counted meanwhile. So time is divided into
 * intervals, called "turns", and the key of an edge says whether its turn is odd or even. The agent begins a new turn
 * every few seconds, and then reads and deletes the entries of the former one, which no program writes any more. So
 * weir_traffic has only the edges in use, and connections hold no reference to it.
 */
#pragma once
#include "../context.h"

#define TRAFFIC_SIZE 16384
/* Most edges of one turn. The rest of the map is for the next turn, until the agent has deleted these. */
#define TRAFFIC_ROOM (TRAFFIC_SIZE * 3 / 4)
#define TRAFFIC_CLIENTS 4096

/*
 * @map client, server and port (an edge), and counting interval (turn) → number of bytes and connections, for the
 * history, `weir top` and metrics | programs; the agent deletes | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, TRAFFIC_SIZE);
	__type(key, struct edge_key);
	__type(value, struct edge_count);
} weir_traffic SEC(".maps");

/* @map number of the current counting interval (turn) of `weir_traffic` | agent | copied */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} weir_turn SEC(".maps");

/* The number of edges that one client has added. It is limited, so that a port scan cannot fill weir_traffic. */
struct edge_share {
	__u32 turn;
	__u32 edges; /* added in that turn */
};

/*
 * The index is from `edge_client`. The last index has the sum of all others.
 * @map client → number of entries that it has added to `weir_traffic` in this turn, which is limited so that a port
 * scan cannot fill that map | programs | pinned
 */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, TRAFFIC_CLIENTS + 1);
	__type(key, __u32);
	__type(value, struct edge_share);
} weir_edge_share SEC(".maps");

static __always_inline __u32 turn_get(void)
{
	const __u32 zero = 0, *turn = bpf_map_lookup_elem(&weir_turn, &zero);

	return turn ? *turn : 0;
}

/* Returns a client's count, which starts again at 0 in each turn. */
static __always_inline struct edge_share *edge_share_get(__u32 index, __u32 turn)
{
	struct edge_share *share = bpf_map_lookup_elem(&weir_edge_share, &index);

	if (share && share->turn != turn)
		*share = (struct edge_share){ .turn = turn };
	return share;
}

/*
 * Returns the index of the edge's client in weir_edge_share. A container of this host is one client with all its
 * addresses. All outside clients of one server count as one.
 */
static __always_inline __u32 edge_client(const struct edge_key *key)
{
	const __u32 half = TRAFFIC_CLIENTS / 2;
	const struct addr *address = addr_is_none(&key->source) ? &key->destination : &key->source;

	if (key->source_endpoint)
		return key->source_endpoint % half;
	return half + hash_mix(address->word[1] ^ address->word[2] ^ address->word[3]) % half;
}

/*
 * Reserves room for the context's edge in weir_traffic. A client gets half of what the others leave. Returns whether
 * there was room.
 */
static __always_inline bool edge_reserve(const struct context *context, __u32 turn)
{
	struct edge_share *share = edge_share_get(edge_client(&context->scratch.edge), turn);
	struct edge_share *total = edge_share_get(TRAFFIC_CLIENTS, turn);

	if (!share || !total || share->edges + total->edges >= TRAFFIC_ROOM)
		return false;
	__sync_fetch_and_add(&share->edges, 1);
	__sync_fetch_and_add(&total->edges, 1);
	return true;
}

/* Adds the context's edge with zero counters and returns these, or NULL if the map is full. */
static __always_inline struct edge_count *edge_insert(struct context *context)
{
	context->scratch.count = (struct edge_count){};
	bpf_map_update_elem(&weir_traffic, &context->scratch.edge, &context->scratch.count, BPF_NOEXIST);
	return bpf_map_lookup_elem(&weir_traffic, &context->scratch.edge);
}

/* Counts a packet whose edge has no room, in a special entry with EDGE_MISSED. */
static __always_inline int traffic_miss(struct context *context, __u32 turn)
{
	struct edge_count *count;

	context->scratch.edge = (struct edge_key){ .flags = EDGE_MISSED | (turn & EDGE_ODD) };
	count = bpf_map_lookup_elem(&weir_traffic, &context->scratch.edge);
	if (!count)
		count = edge_insert(context);
	if (count)
		__sync_fetch_and_add(&count->opened, 1);
	return 0;
}

static __always_inline void edge_add(struct edge_count *count, __u32 change, __u32 length)
{
	if (change & EDGE_SENT)
		__sync_fetch_and_add(&count->sent, length);
	if (change & EDGE_RECEIVED)
		__sync_fetch_and_add(&count->received, length);
	if (change & EDGE_OPENED)
		__sync_fetch_and_add(&count->opened, 1);
	if (change & EDGE_ACCEPTED)
		__sync_fetch_and_add(&count->accepted, 1);
	if (change & EDGE_REFUSED)
		__sync_fetch_and_add(&count->refused, 1);
}

/* Adds a packet to the context's edge. `change` is enum edge_change. */
__noinline int traffic_add(__u32 change, __u32 length)
{
	struct context *context = context_get();
	const __u32 turn = turn_get();
	struct edge_count *count;

	if (!context)
		return 0;
	context->scratch.edge.flags = (context->scratch.edge.flags & ~EDGE_ODD) | (turn & EDGE_ODD);
	count = bpf_map_lookup_elem(&weir_traffic, &context->scratch.edge);
	if (!count && edge_reserve(context, turn))
		count = edge_insert(context);
	if (!count)
		return traffic_miss(context, turn);
	edge_add(count, change, length);
	return 0;
}

/*
 * Notes in the context what an admitted packet of the slow path adds to its edge, and updates the entry. Of the two
 * connections through the L7 proxy, only the client's is counted.
 */
static __always_inline void traffic_note(struct context *context, struct ct_entry *entry)
{
	const struct packet *packet = &context->packet;

	if (context->l7.upstream || !edge_counts(entry))
		return;
	edge_key_of(&packet->tuple, entry, context->ct.reply, &context->scratch.edge);
	if (packet->is_error)
		context->ct.counted |= context->ct.reply ? edge_error(entry, packet) : 0;
	else
		context->ct.counted |=
			context->ct.reply ? EDGE_RECEIVED | edge_answer(entry, packet->tcp_flags) : EDGE_SENT;
}

/* Calls `traffic_note` for `scratch.entry`, before that is stored. `is_new` also counts the connection as opened. */
__noinline int traffic_note_decided(__u32 is_new)
{
	struct context *context = context_get();

	if (!context)
		return 0;
	if (is_new && !context->l7.upstream && edge_counts(&context->scratch.entry)) {
		context->scratch.entry.attempt = ATTEMPT_WAITING;
		context->ct.counted = EDGE_OPENED;
	}
	traffic_note(context, &context->scratch.entry);
	return 0;
}
