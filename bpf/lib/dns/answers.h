/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Copies of the DNS answers that containers get over UDP, and of their queries that policy drops, for the agent
 * (names/seen). The packets are not changed.
 */
#pragma once
#include "../event.h"

#define DNS_PORT 53
#define ANSWER_MIN 12	     /* the header of a message */
#define ANSWER_MAX 1232	     /* the usual limit with EDNS; longer messages are cut */
#define QUERY_MAX 271	     /* the header and the longest question */
#define DNS_IS_RESPONSE 0x80 /* in the third byte */

/* Precedes the message in a record. */
struct answer {
	__u64 time; /* as in struct event */
	struct addr client;
	struct addr server;
	__be16 client_port;
	__be16 server_port;
	__u32 unused;
};

struct answer_record {
	struct answer answer;
	__u8 message[ANSWER_MAX];
};

struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, 1 << 19);
} weir_answers SEC(".maps");

/* Space in the ring can only be reserved with a constant size, and most answers are short. */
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

/* Emits the record, whose message has this length. Global, so that it is verified once. */
__noinline int answer_send(__u32 length)
{
	struct answer_record *record = answer_record_get();
	struct context *context = context_get();
	const struct tuple *tuple;
	__u64 size = length;

	/* Linux 5.10 loses the limit if clang extends the number after the comparison */
	asm volatile("" : "+r"(size));
	if (!record || !context || size > ANSWER_MAX)
		return 0;
	tuple = &context->packet.tuple;
	record->answer.time = context_time(context);
	/* if the datapath answers, the context describes the query */
	if (context->ct.reply) {
		record->answer.client = tuple->destination;
		record->answer.server = tuple->source;
		record->answer.client_port = tuple->destination_port;
		record->answer.server_port = tuple->source_port;
	} else {
		record->answer.client = tuple->source;
		record->answer.server = tuple->destination;
		record->answer.client_port = tuple->source_port;
		record->answer.server_port = tuple->destination_port;
	}
	if (bpf_ringbuf_output(&weir_answers, record, sizeof(record->answer) + size, BPF_RB_NO_WAKEUP))
		metric_count(METRIC_LOST, 0, 0);
	return 0;
}

/* Copies the message of a frame whose UDP header is at `l4`. */
static __noinline int answer_copy(struct __sk_buff *skb, __u32 l4)
{
	struct answer_record *record = answer_record_get();
	const __u32 start = l4 + sizeof(struct udphdr);
	__u64 length = skb->len - start;

	asm volatile("" : "+r"(length));
	if (length > ANSWER_MAX)
		length = ANSWER_MAX;
	/* clang would combine both comparisons to one from which the verifier learns no limits */
	asm volatile("" : "+r"(length));
	if (record && length >= ANSWER_MIN && !bpf_skb_load_bytes(skb, start, record->message, length))
		answer_send(length);
	return 0;
}

/* Copies the question of a query that policy drops. Not global: Linux 6.1 and older would not know `skb`. */
static __noinline int query_copy(struct __sk_buff *skb)
{
	struct answer_record *record = answer_record_get();
	const struct context *context = context_get();
	__u64 length;
	__u32 start;

	if (!record || !context)
		return 0;
	start = context->packet.l4 + sizeof(struct udphdr);
	length = skb->len - start;
	asm volatile("" : "+r"(length));
	if (length > QUERY_MAX)
		length = QUERY_MAX;
	asm volatile("" : "+r"(length));
	if (length < ANSWER_MIN || bpf_skb_load_bytes(skb, start, record->message, length))
		return 0;
	/* the agent would take it for an answer that the container has got */
	if (!(record->message[2] & DNS_IS_RESPONSE))
		answer_send(length);
	return 0;
}

/* Whether the admitted packet is a reply from the DNS port of a server or of a service. Global, as above. */
__noinline int answer_is_due(void)
{
	const struct context *context = context_get();

	return context && context->ct.reply && context->packet.fragment != FRAGMENT_LATER &&
	       (context->packet.tuple.source_port == bpf_htons(DNS_PORT) ||
		(context->service.translated && context->service.frontend_port == bpf_htons(DNS_PORT)));
}

/* Copies an admitted packet to a container if it is an answer. */
static __always_inline void answer_observe(struct __sk_buff *skb, const struct context *context)
{
	if (context->packet.protocol == IPPROTO_UDP && answer_is_due())
		answer_copy(skb, context->packet.l4);
}
