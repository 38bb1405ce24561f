/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Keeps the connection table, weir_ct, from filling up, and one container from taking all of it. An LRU map would let a
 * flood of new connections evict open ones. So weir_ct is a plain hash, from which the kernel evicts nothing, and the
 * programs delete entries themselves. A connection is "answered" once it has continued after the first reply, which a
 * spoofed SYN never does.
 *
 * Each new connection puts a ticket, a reference to its entry, into the queue weir_young. When that queue is full, its
 * oldest tickets are reviewed: most connections are closed by then and are deleted. The other tickets move to weir_old,
 * whose oldest ones are reviewed in turn, as in the clock algorithm for page replacement. A "share" is an endpoint's
 * connection quota, the part of the table that it may fill. weir_share has the usage of each quota. It counts the
 * tickets in weir_old, not the entries, so the agent can delete entries without changing a count.
 *
 * Example: with 65,536 entries, weir_young has the latest 4,096 connections. Open connections may use 49,152 entries. A
 * container that is alone gets 4/5 of these, about 39,300, and then its new connections are dropped with
 * DROP_SHARE_FULL. Another container can still use 4/5 of the rest.
 */
#pragma once
#include "../context.h"
#include "translation.h"

/* Most tickets of weir_old that are reviewed for one packet. */
#define TABLE_STEPS 64

/*
 * @map queue of references (tickets) to the newest connections, which the programs check in order to delete those that
 * have ended | programs | pinned
 */
struct {
	__uint(type, BPF_MAP_TYPE_QUEUE);
	__uint(max_entries, CT_SIZE / 16);
	__uint(value_size, sizeof(struct ticket));
} weir_young SEC(".maps");

/*
 * @map queue of references (tickets) to the connections that had not ended when they left `weir_young` | programs |
 * pinned
 */
struct {
	__uint(type, BPF_MAP_TYPE_QUEUE);
	__uint(max_entries, CT_SIZE);
	__uint(value_size, sizeof(struct ticket));
} weir_old SEC(".maps");

/* The number of tickets that one quota has in weir_old, by the state of their connections at the last review. */
struct share {
	__u32 open;  /* answered and not closed: never deleted before they expire */
	__u32 brief; /* all others: deleted when there are too many */
};

/*
 * Index 0 has the sum of all others; see `share_of`.
 * @map endpoint → number of its connections in `weir_old`, which count against its connection quota | programs | pinned
 */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 2 * 65536);
	__type(key, __u32);
	__type(value, struct share);
} weir_share SEC(".maps");

/*
 * max_entries of weir_ct, 0 = CT_SIZE.
 * @map number of entries that `weir_ct` can hold, from which the programs compute the connection quotas | agent |
 * rebuilt
 */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} weir_ct_size SEC(".maps");

/* An endpoint has one share for the connections that it opens, and one for those that reach it from elsewhere. */
static __always_inline __u32 share_of(const struct ct_entry *entry)
{
	return entry->source_endpoint ? 2 * entry->source_endpoint : 2 * entry->destination_endpoint + 1;
}

/* Returns a share by its index (`share_of`). Index 0 has the sum of all shares. */
static __always_inline struct share *share_get(__u32 index)
{
	return bpf_map_lookup_elem(&weir_share, &index);
}

static __always_inline __s64 table_size(void)
{
	const __u32 zero = 0, *size = bpf_map_lookup_elem(&weir_ct_size, &zero);

	return size && *size ? *size : CT_SIZE;
}

/*
 * Whether a share may take another connection. Open connections may fill 3/4 of the table, and "brief" ones, which are
 * unanswered or closed, 1/8. The limit of a share depends on the room that is left, so that it leaves some to others:
 * 1/5 for open connections, and half for brief ones.
 */
static __always_inline bool share_has_room(__u32 index, bool is_open)
{
	const struct share *share = share_get(index), *total = share_get(/* index */ 0);
	const __s64 size = table_size();

	if (!share || !total)
		return false;
	if (!is_open)
		return share->brief < (size >> 3) - total->brief;
	/* This is open < 4 * (3/4 * size - total). A share with less than 1/256 of the table may always grow. */
	return share->open < 3 * size - 4 * (__s64)total->open || share->open < size >> 8;
}

/* Whether a share has room for a new connection. Global, so that it is verified once. */
__noinline int share_admits(__u32 index)
{
	return share_has_room(index, /* is_open */ true);
}

/* Adds `change`, which is 1 or -1, to a share and to the sum of all shares. */
static __always_inline void share_count(__u32 index, bool is_open, __u32 change)
{
	struct share *share = share_get(index), *total = share_get(/* index */ 0);

	if (!share || !total)
		return;
	__sync_fetch_and_add(is_open ? &share->open : &share->brief, change);
	__sync_fetch_and_add(is_open ? &total->open : &total->brief, change);
}

/*
 * Takes the oldest ticket of weir_old if `is_old` is set, else of weir_young, and either deletes its connection or puts
 * it into weir_old. Returns whether it had a connection that was in use. Does not use the context, because the agent
 * runs it too, without a packet (`reclaim` in datapath.bpf.c).
 */
__noinline int ticket_review(__u32 is_old, __u32 now)
{
	struct ticket ticket = {};
	struct ct_entry *entry;
	bool is_over;

	if (is_old ? bpf_map_pop_elem(&weir_old, &ticket) : bpf_map_pop_elem(&weir_young, &ticket))
		return false;
	if (is_old)
		share_count(ticket.share, ticket.is_open, -1);
	entry = bpf_map_lookup_elem(&weir_ct, &ticket.key);
	/* The connection is deleted, or a newer one with its own ticket has the same key. */
	if (!entry || entry->serial != ticket.serial)
		return false;
	/* a denied connection has a longer timeout, also after a reset */
	is_over = ct_is_closed(entry) && entry->expires <= now + CT_TICKS_CLOSING;
	ticket.is_open = entry->answered && !is_over;
	is_over = entry->expires < now || (is_over && !is_old);
	if (is_over || (!ticket.is_open && !share_has_room(ticket.share, /* is_open */ false))) {
		translations_delete(&ticket.key, entry, /* all */ true);
		bpf_map_delete_elem(&weir_ct, &ticket.key);
	} else if (bpf_map_push_elem(&weir_old, &ticket, 0)) {
		/* The queue is full. The connection takes a new ticket with its next packet on the slow path. */
		entry->serial = 0;
	} else {
		share_count(ticket.share, ticket.is_open, 1);
	}
	return !is_over;
}

/* Reviews the oldest tickets of weir_old. */
__noinline int table_turn(__u32 now)
{
#pragma unroll
	for (int step = 0; step < TABLE_STEPS; step++)
		ticket_review(/* is_old */ true, now);
	return 0;
}

/* Gives the packet's connection a ticket. Returns its serial number, or 0 if other CPUs have taken the room. */
__noinline int ticket_issue(__u32 share, __u32 serial)
{
	struct context *context = context_get();
	const struct share *total = share_get(/* index */ 0);
	__u32 now, in_use, steps;

	if (!context || !total)
		return 0;
	context->scratch.ticket = (struct ticket){ .key = context->ct.key, .serial = serial, .share = share };
	if (!bpf_map_push_elem(&weir_young, &context->scratch.ticket, 0))
		return serial;
	now = context_tick(context);
	in_use = ticket_review(/* is_old */ false, now) + ticket_review(/* is_old */ false, now);
	/*
	 * Review weir_old faster when the table is fuller, so that fewer tickets of ended connections count against the
	 * quotas.
	 */
	steps = in_use * (total->open > table_size() >> 2 ? 8 : 2);
	/* not `table_turn`, which would be one more frame on the stack */
#pragma unroll
	for (int step = 0; step < 2 * 8; step++) {
		if (step < steps)
			ticket_review(/* is_old */ true, now);
	}
	return bpf_map_push_elem(&weir_young, &context->scratch.ticket, 0) ? 0 : serial;
}

/* Returns a random serial number. It is never 0, which means that an entry has no ticket. */
static __always_inline __u32 serial_new(void)
{
	return bpf_get_prandom_u32() | 1;
}

/*
 * Deletes the masquerade mapping of the packet's entry. With `is_replaced`, it also deletes the stored choice of its
 * backend.
 */
__noinline int table_release(__u32 is_replaced)
{
	const struct context *context = context_get();
	const struct ct_entry *entry = context ? bpf_map_lookup_elem(&weir_ct, &context->ct.key) : 0;

	if (context && entry)
		translations_delete(&context->ct.key, entry, is_replaced);
	return 0;
}

/*
 * Stores the context's entry as a new connection, if there is room. `replaces` means that an older entry has the same
 * key. Returns 0 or a drop reason.
 */
static __always_inline int table_insert(struct context *context, bool replaces)
{
	struct ct_entry *entry = &context->scratch.entry;

	if (!share_admits(share_of(entry))) {
		table_turn(context_tick(context));
		if (!share_admits(share_of(entry)))
			return DROP_SHARE_FULL;
	}
	if (replaces)
		table_release(/* is_replaced */ true);
	entry->serial = serial_new();
	/* Do not test for a negative result: before Linux 6.4, the error has only 32 bits, and so looks positive. */
	if (bpf_map_update_elem(&weir_ct, &context->ct.key, entry, BPF_ANY)) {
		table_turn(context_tick(context));
		return DROP_CT_INSERT_FAILED;
	}
	if (ticket_issue(share_of(entry), entry->serial))
		return 0;
	/* without a ticket, it would stay for ever */
	bpf_map_delete_elem(&weir_ct, &context->ct.key);
	return DROP_CT_INSERT_FAILED;
}
