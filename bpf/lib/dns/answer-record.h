/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Packets have only addresses, but users want to see names: that a container has connected to github.com, in
 * `weir observe` and in suggested rules. So the programs copy DNS messages to the agent, which learns from them which
 * name an address has (features/names/seen).
 *
 * This file has the ring buffer for these copies and the helpers that fill it. A "record" is one element of the ring: a
 * `struct answer` with client and server, followed by the DNS message. answers.h and resolver.h choose the messages.
 */
#pragma once
#include "../metric.h"
#include "../packet/addr.h"

#define DNS_PORT 53
#define ANSWER_MIN 12	     /* the header of a message */
#define ANSWER_MAX 1232	     /* the usual limit with EDNS; longer messages are cut */
#define DNS_IS_RESPONSE 0x80 /* in the third byte */

/* Precedes the message in a record. */
struct answer {
	__u64 time; /* as in struct event */
	struct addr client;
	struct addr server;
	__be16 client_port;
	__be16 server_port;
	/* only in answers of Docker's server, whose client has a loopback address; else 0 */
	__u16 endpoint;
	__u16 protocol; /* IANA number */
};

struct answer_record {
	struct answer answer;
	__u8 message[ANSWER_MAX];
};

/*
 * @map ring buffer that gives the agent copies of the DNS answers that containers get, and of their dropped queries, so
 * that flows can show names | programs | pinned
 */
struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, 1 << 19);
} weir_answers SEC(".maps");

/*
 * Space in the ring can only be reserved with a constant size, and most answers are short.
 * @map buffer in which a DNS message is copied before it goes to `weir_answers` | programs | one packet
 */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct answer_record);
} weir_answer SEC(".maps");

static __always_inline struct answer_record *answer_record_get(void)
{
	__u32 zero = 0;

	return bpf_map_lookup_elem(&weir_answer, &zero);
}

/* Copies the DNS message at `start` of a frame, or its first `max` bytes. Returns their number, or 0 without a message. */
static __always_inline __u64 message_load(struct __sk_buff *skb, __u32 start, __u8 *message, __u64 max)
{
	__u64 length = skb->len - start;

	/* Linux 5.10 loses the limit if clang extends the number after the comparison */
	asm volatile("" : "+r"(length));
	if (length > max)
		length = max;
	/* clang would combine both comparisons to one from which the verifier learns no limits */
	asm volatile("" : "+r"(length));
	return length >= ANSWER_MIN && !bpf_skb_load_bytes(skb, start, message, length) ? length : 0;
}

/* Emits a record whose message has this length. */
static __always_inline void answer_emit(struct answer_record *record, __u64 length)
{
	asm volatile("" : "+r"(length));
	if (length <= ANSWER_MAX && bpf_ringbuf_output(&weir_answers, record, sizeof(record->answer) + length, 0))
		metric_count(METRIC_LOST, /* direction */ 0, /* length */ 0);
}
