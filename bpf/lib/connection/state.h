/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/* Updates state and timeout of a connection entry for the packet in the context. */
#pragma once
#include "../context.h"

/* A reset may follow data that was not acknowledged yet. */
#define CT_RESET_WINDOW (1 << 20)

/*
 * Returns the timeout of a connection in ticks. Only an answered one gets the long timeout: a SYN-ACK can be triggered
 * with a spoofed SYN, and a single request and its reply, as for DNS, need their masquerade port for a short time only.
 */
static __always_inline __u32 ct_lifetime(__u8 protocol, const struct ct_entry *entry)
{
	if (protocol != IPPROTO_TCP)
		return entry->answered ? CT_TICKS_REPLIED : CT_TICKS_UNREPLIED;
	if (ct_is_closed(entry))
		return CT_TICKS_CLOSING;
	return entry->answered ? CT_TICKS_ESTABLISHED : CT_TICKS_SYN;
}

/* Whether the initiator is a TCP client outside, whose address may be spoofed. */
static __always_inline bool ct_needs_proof(const struct ct_entry *entry, const struct context *context)
{
	return context->packet.tuple.protocol == IPPROTO_TCP && !entry->source_endpoint && !context->l7.upstream &&
	       ((entry->flags & CT_SERVICE) || identity_is_world(entry->source_identity));
}

/*
 * Whether the packet continues the connection after a reply. A client outside has to acknowledge the SYN-ACK, which a
 * sender with a spoofed address has not seen, unless the server sends data. Without TCP, the responder counts only after
 * a pause: a stream that one request has started.
 */
static __always_inline bool ct_is_answer(const struct ct_entry *entry, const struct context *context, bool fresh)
{
	const struct packet *packet = &context->packet;

	if (packet->tcp_flags & (TCP_FLAG_SYN_BIT | TCP_FLAG_RST_BIT))
		return false;
	/* a relay has taken it over, and the backend knows it */
	if (context->ct.reply && (entry->path & CT_MIDSTREAM) && (entry->flags & CT_SERVICE) &&
	    !(entry->source_endpoint | entry->destination_endpoint))
		return true;
	if (!(entry->flags & CT_REPLIED))
		return false;
	if (!ct_needs_proof(entry, context))
		return !context->ct.reply || !fresh || packet->tuple.protocol == IPPROTO_TCP;
	if (context->ct.reply)
		return packet->tcp_flags & (TCP_FLAG_PSH_BIT | TCP_FLAG_FIN_BIT);
	return entry->handshake && packet->acknowledged == entry->handshake;
}

/*
 * Whether a packet from outside is a TCP reset with a wrong sequence number, which may be forged and is ignored by the
 * receiver (RFC 5961). Resets of containers are not checked, because containers cannot spoof their address.
 */
static __always_inline bool ct_is_forged(const struct ct_entry *entry, const struct context *context)
{
	const struct packet *packet = &context->packet;

	if (!(packet->tcp_flags & TCP_FLAG_RST_BIT) || context->source.endpoint || context->l7.from_proxy ||
	    (is_container(&context->source) && !context->destination.endpoint))
		return false;
	return entry->expected ? packet->sequence - entry->expected > CT_RESET_WINDOW : entry->answered;
}

/* Stores the sequence numbers that an end outside has to know. */
static __always_inline void ct_number(struct ct_entry *entry, const struct context *context)
{
	const struct packet *packet = &context->packet;

	if (context->ct.reply && (packet->tcp_flags & TCP_FLAG_SYN_BIT) && ct_needs_proof(entry, context))
		entry->handshake = packet->sequence + 1;
	if ((packet->tcp_flags & TCP_FLAG_ACK_BIT) && !context->destination.endpoint &&
	    is_container(&context->source) && entry->expected != packet->acknowledged)
		entry->expected = packet->acknowledged;
}

/*
 * Applies the packet to the state of its connection, on the fast path and on the slow path. Returns whether the timeout
 * has to be set again. That includes the last ACK, because two CPUs may each have seen only their own FIN.
 */
static __always_inline bool ct_transition(struct ct_entry *entry, struct context *context, bool fresh)
{
	const __u8 tcp_flags = context->packet.tcp_flags;
	const __u8 flags = (context->ct.reply ? CT_REPLIED : 0) | (tcp_flags & TCP_FLAG_RST_BIT ? CT_RESET : 0);
	const bool answers = !entry->answered && ct_is_answer(entry, context, fresh);
	__u8 *closed = context->ct.reply ? &entry->responder_closed : &entry->initiator_closed;

	if (ct_is_forged(entry, context))
		return false;
	ct_number(entry, context);
	if (answers)
		entry->answered = true;
	if (flags & ~entry->flags) {
		entry->flags |= flags;
		context->ct.changed = true;
	}
	if ((tcp_flags & TCP_FLAG_FIN_BIT) && !*closed)
		*closed = context->ct.changed = true;
	return answers || context->ct.changed || ct_is_finished(entry);
}

/* Whether policy has not decided on the replies of a connection whose first packet was no SYN. */
static __always_inline bool ct_is_one_way(const struct ct_entry *entry)
{
	return (entry->path & (CT_MIDSTREAM | CT_BOTH_WAYS)) == CT_MIDSTREAM;
}

/* Whether the packets of a connection pass unchanged between a container's device and the host's stack. */
static __always_inline bool ct_is_stacked(const struct ct_entry *entry, const struct context *context)
{
	const struct side *far = context->source.endpoint ? &context->destination : &context->source;

	return entry->way == WAY_NETFILTER && identity_is_world(far->identity) && !far->end.ifindex &&
	       !(entry->flags & CT_MOVED) &&
	       !(entry->nat_port | entry->backend | entry->is_relayed | entry->egress_set | entry->ingress_set |
		 context->l7.upstream);
}

/*
 * Whether a TCP connection leads from a container of this host to another one, and only a service's address is translated.
 * The fast path of an earlier version would forward its replies unchanged.
 */
static __always_inline bool ct_is_balanced_here(const struct ct_entry *entry, const struct context *context)
{
	const struct tuple *tuple = &context->packet.tuple;

	return entry->is_virtual && entry->backend && entry->source_endpoint && entry->destination_endpoint &&
	       !(entry->egress_set | entry->ingress_set) && tuple->protocol == IPPROTO_TCP &&
	       context->source.container != context->destination.container &&
	       addr_is4(&tuple->source) == addr_is4(&tuple->destination) && !(context->config.flags & CONFIG_REPLACING);
}

/*
 * Updates location and time of a validated connection. The location is written first, because other CPUs read the
 * entry in the fast path.
 */
static __always_inline void ct_stamp_entry(struct ct_entry *entry, struct context *context)
{
	const __u8 was = entry->path;
	const bool is_stacked = ct_is_stacked(entry, context);
	const __u8 path = (was & ~(CT_ON_LINK | CT_AWAY | CT_REVERSING | CT_STACK)) |
			  (context->delivery.on_link ? CT_ON_LINK : 0) | (is_stacked ? CT_STACK : 0);
	const bool high = context->ct.high;

	/* without ends the fast path skips the entry: it asks neither policy nor claims, and knows one kind of translation */
	if (context->delivery.by_router) {
		entry->low.ifindex = entry->high.ifindex = 0;
	} else if ((is_stacked || !(entry->flags & CT_SERVICE) || ct_is_balanced_here(entry, context)) &&
		   !(entry->flags & CT_AUDITED) && !ct_is_one_way(entry) && !entry->client_port) {
		entry->low = high ? context->destination.end : context->source.end;
		entry->high = high ? context->source.end : context->destination.end;
		/* another CPU may be setting a flag */
		if (path != was)
			entry->path = path;
	}
	entry->expires = context_tick(context) + ct_lifetime(context->packet.tuple.protocol, entry);
	barrier();
	entry->epoch = context->config.epoch;
	entry->stamp = ct_stamp();
	context->ct.stamped = true;
}

/* Updates the entry for an admitted packet of the slow path. ICMP errors change neither state nor timeout. */
static __always_inline void ct_advance(struct ct_entry *entry, struct context *context, bool fresh)
{
	if (!context->packet.is_error &&
	    (ct_transition(entry, context, fresh) || !fresh || entry->epoch != context->config.epoch))
		ct_stamp_entry(entry, context);
	if (context->service.translated && context->ct.reply && context->packet.protocol != IPPROTO_TCP)
		entry->replied_at = context_tick(context);
	context->ct.replied = entry->flags & CT_REPLIED;
	context->ct.answered = entry->answered;
	context->ct.expires = entry->expires;
}

/*
 * Keeps the entry of a denied connection for as long as either end may retransmit.
 * Other protocols than TCP do not show who opens a flow. There the initiator's packets alone keep the entry: when it is
 * silent, the responder's packets become a flow of their own.
 */
static __always_inline void ct_deny(struct ct_entry *entry, __u8 protocol, bool reply)
{
	const __u32 until = tick_now() + (protocol == IPPROTO_TCP ? CT_TICKS_DENIED : CT_TICKS_UNREPLIED);

	if (protocol != IPPROTO_TCP && reply ? entry->expires > until : entry->expires < until)
		entry->expires = until;
}
