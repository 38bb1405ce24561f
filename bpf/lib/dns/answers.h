/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Lets `weir observe` show the name to which a container connects, instead of only the address. For that, the agent
 * (features/names/seen) gets a copy of each DNS answer that a container receives over UDP, and of each query that
 * policy drops. The packets are not changed. A "record" is such a copy: the DNS message behind a `struct answer` with
 * its client and server (answer-record.h). `context` is the state of the current packet.
 */
#pragma once
#include "../event.h"
#include "answer-record.h"

#define QUERY_MAX 271 /* the header and the longest question */

/* Emits the record, whose message has this length. Global, so that it is verified once. */
__noinline int answer_send(__u32 length)
{
	struct answer_record *record = answer_record_get();
	struct context *context = context_get();
	const struct tuple *tuple;

	if (!record || !context)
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
	answer_emit(record, length);
	return 0;
}

/* Copies the message of a frame whose UDP header is at `l4`. */
static __noinline int answer_copy(struct __sk_buff *skb, __u32 l4)
{
	struct answer_record *record = answer_record_get();
	const __u32 length = record ? message_load(skb, l4 + sizeof(struct udphdr), record->message, ANSWER_MAX) : 0;

	if (length)
		answer_send(length);
	return 0;
}

/* Copies the question of a query that policy drops. Not global: Linux 6.1 and older would not know `skb`. */
static __noinline int query_copy(struct __sk_buff *skb)
{
	struct answer_record *record = answer_record_get();
	const struct context *context = context_get();
	__u32 length;

	if (!record || !context)
		return 0;
	length = message_load(skb, context->packet.l4 + sizeof(struct udphdr), record->message, QUERY_MAX);
	/*
	 * Skip a message with the response bit, which the agent would mistake for an answer that the container has
	 * received.
	 */
	if (length && !(record->message[2] & DNS_IS_RESPONSE))
		answer_send(length);
	return 0;
}

/*
 * Whether the packet is a reply from port 53 of a server or of a service, so that it has to be copied. Global, so that
 * it is verified once.
 */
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
