/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Updates a connection's entry (conntrack.h) for a packet that is already admitted: its state, its timeout, and the
 * data that the fast path needs. Nothing here drops a packet or evaluates policy; policy/verdict.h does that. Nor is
 * this a full TCP state machine. The state mainly decides how long the entry is kept, and whether table.h may evict it.
 *
 * The problem is that a sender outside can spoof its address. Its SYNs must not fill the table for days, and its resets
 * must not end the entries of others. So an entry has two stages. It is "replied" (CT_REPLIED) once the responder has
 * sent any packet, which a spoofed SYN also achieves. It is "answered" (`answered`) once the connection has continued
 * after that reply. Only an answered entry gets the long timeout and is safe from eviction.
 *
 * Example: a client outside connects to a published port. Its SYN creates an entry with a timeout of 60 s. The
 * container's SYN-ACK, with sequence number 5000, makes the entry replied and stores 5001 in `handshake`; the timeout
 * is still 60 s. The client's ACK of 5001 shows that it has received the SYN-ACK, so the entry is answered, and its
 * timeout is 5 days. After a FIN from each end, or a valid reset, the timeout is 11 s.
 *
 * `ct_advance` is the entry point of the slow path. In this file, `context->ct.reply` means that the packet comes from
 * the responder, and `fresh` that the entry was updated within the current period of `ct_stamp` (32 to 320 ms).
 */
#pragma once
#include "../context.h"

/*
 * How far, in bytes, a reset's sequence number may be ahead of the expected one. The reset may follow data that was not
 * acknowledged yet.
 */
#define CT_RESET_WINDOW (1 << 20)

/*
 * Returns the timeout of a connection in ticks. Only an answered connection gets the long timeout. For TCP, a reply is
 * not enough, because a spoofed SYN also gets a SYN-ACK. For other protocols, a single request with its reply, as in
 * DNS, should release its masquerade port soon.
 */
static __always_inline __u32 ct_lifetime(__u8 protocol, const struct ct_entry *entry)
{
	if (protocol != IPPROTO_TCP)
		return entry->answered ? CT_TICKS_REPLIED : CT_TICKS_UNREPLIED;
	if (ct_is_closed(entry))
		return CT_TICKS_CLOSING;
	return entry->answered ? CT_TICKS_ESTABLISHED : CT_TICKS_SYN;
}

/*
 * Whether the initiator has to prove that its address is not spoofed, by acknowledging the SYN-ACK. That applies to a
 * TCP client that is neither a container of this host nor the L7 proxy, if it belongs to the world or connects to a
 * published port or a service.
 */
static __always_inline bool ct_needs_proof(const struct ct_entry *entry, const struct context *context)
{
	return context->packet.tuple.protocol == IPPROTO_TCP && !entry->source_endpoint && !context->l7.upstream &&
	       ((entry->flags & CT_SERVICE) || identity_is_world(entry->source_identity));
}

/* Whether this packet makes the connection "answered". A SYN, a SYN-ACK or a reset never does. */
static __always_inline bool ct_is_answer(const struct ct_entry *entry, const struct context *context, bool fresh)
{
	const struct packet *packet = &context->packet;

	if (packet->tcp_flags & (TCP_FLAG_SYN_BIT | TCP_FLAG_RST_BIT))
		return false;
	/*
	 * This host has taken over as the relay (service/relay.h) of an open connection: it has seen no handshake, and
	 * neither end is one of its containers. The first reply is enough, because it shows that the backend has the
	 * connection.
	 */
	if (context->ct.reply && (entry->path & CT_MIDSTREAM) && (entry->flags & CT_SERVICE) &&
	    !(entry->source_endpoint | entry->destination_endpoint))
		return true;
	if (!(entry->flags & CT_REPLIED))
		return false;
	/*
	 * Without the need for proof, any packet after the first reply counts, with one exception. For protocols other
	 * than TCP, a further packet of the responder counts only if the entry is no longer fresh. So a reply in
	 * several datagrams normally does not count, but a stream that one request has started does.
	 */
	if (!ct_needs_proof(entry, context))
		return !context->ct.reply || !fresh || packet->tuple.protocol == IPPROTO_TCP;
	/*
	 * The proof is the client's acknowledgement of the SYN-ACK, which a sender with a spoofed address has not seen.
	 * Data or a FIN from the server counts too, because the server sends these only after the handshake.
	 */
	if (context->ct.reply)
		return packet->tcp_flags & (TCP_FLAG_PSH_BIT | TCP_FLAG_FIN_BIT);
	return entry->handshake && packet->acknowledged == entry->handshake;
}

/*
 * Whether the packet is a TCP reset from outside with a wrong sequence number. Such a reset may be forged, and its
 * receiver ignores it (RFC 5961), so it must not close the entry. The packet itself is still delivered. If no expected
 * number is stored, a reset is accepted only until the connection is answered.
 *
 * Resets from this host's containers and from the L7 proxy are not checked, because their addresses cannot be spoofed.
 * Neither are those from another host's container to a destination that is not a container of this host.
 */
static __always_inline bool ct_is_forged(const struct ct_entry *entry, const struct context *context)
{
	const struct packet *packet = &context->packet;

	if (!(packet->tcp_flags & TCP_FLAG_RST_BIT) || context->source.endpoint || context->l7.from_proxy ||
	    (is_container(&context->source) && !context->destination.endpoint))
		return false;
	return entry->expected ? packet->sequence - entry->expected > CT_RESET_WINDOW : entry->answered;
}

/*
 * Stores the two TCP sequence numbers against which packets from outside are checked. `handshake`, for `ct_is_answer`,
 * is the number that acknowledges the server's SYN-ACK. `expected`, for `ct_is_forged`, is the last number that a
 * container has acknowledged to an end that is not a container of this host.
 */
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
 * Records in the entry what the packet shows: a reply, an answer, a FIN or a reset. Both the fast path and the slow
 * path call it. Returns whether the caller has to set the timeout again.
 *
 * That is the case if the state has changed, and also for each packet after both FINs, such as the last ACK. Two CPUs
 * may have handled the two FINs at the same time, each without seeing the other, and then neither has set the short
 * timeout.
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

/*
 * Whether policy has allowed only one direction of a TCP connection whose first packet here was no SYN. The real
 * initiator of such a connection is unknown, so policy usually has to allow the other direction too before a reply
 * passes (`needs_both_ways` in policy/verdict.h).
 */
static __always_inline bool ct_is_one_way(const struct ct_entry *entry)
{
	return (entry->path & (CT_MIDSTREAM | CT_BOTH_WAYS)) == CT_MIDSTREAM;
}

/*
 * Whether a connection between a container and the world is forwarded by the host's network stack, and needs no
 * translation, relay or L7 proxy from the programs. The fast path can then pass its packets unchanged between the
 * container's device and the stack (CT_STACK).
 */
static __always_inline bool ct_is_stacked(const struct ct_entry *entry, const struct context *context)
{
	const struct side *far = context->source.endpoint ? &context->destination : &context->source;

	return entry->way == WAY_NETFILTER && identity_is_world(far->identity) && !far->end.ifindex &&
	       !(entry->flags & CT_MOVED) &&
	       !(entry->nat_port | entry->backend | entry->is_relayed | entry->egress_set | entry->ingress_set |
		 context->l7.upstream);
}

/*
 * Whether a TCP connection leads from a container of this host, through a service's address, to a backend in another
 * container of this host, with one IP version and without L7 rules. This is the only translation that the fast path
 * does.
 */
static __always_inline bool ct_is_balanced_here(const struct ct_entry *entry, const struct context *context)
{
	const struct tuple *tuple = &context->packet.tuple;

	return entry->is_virtual && entry->backend && entry->source_endpoint && entry->destination_endpoint &&
	       !(entry->egress_set | entry->ingress_set) && tuple->protocol == IPPROTO_TCP &&
	       context->source.container != context->destination.container &&
	       addr_is4(&tuple->source) == addr_is4(&tuple->destination);
}

/*
 * Renews the entry of an admitted connection: sets its timeout, and lets the fast path use it for the current period.
 * The fast path needs the two ends (`low` and `high`: devices and MAC addresses), and the current epoch and stamp
 * (fast.h). The ends are written first, because other CPUs use them as soon as the stamp is current.
 */
static __always_inline void ct_stamp_entry(struct ct_entry *entry, struct context *context)
{
	const __u8 was = entry->path;
	const bool is_stacked = ct_is_stacked(entry, context);
	const __u8 path = (was & ~(CT_ON_LINK | CT_AWAY | CT_REVERSING | CT_STACK)) |
			  (context->delivery.on_link ? CT_ON_LINK : 0) | (is_stacked ? CT_STACK : 0);
	const bool high = context->ct.high;

	/*
	 * The fast path skips an entry without ends, so they are stored only if it can handle the connection. It cannot
	 * check that a router may use an address (router/claims.h), evaluate policy (for audit mode or a one-way
	 * entry), or restore a remapped client port (remap.h). Of the connections to published ports and services, it
	 * handles only those that netfilter translates, and those of `ct_is_balanced_here`.
	 */
	if (context->delivery.by_router) {
		entry->low.ifindex = entry->high.ifindex = 0;
	} else if ((is_stacked || !(entry->flags & CT_SERVICE) || ct_is_balanced_here(entry, context)) &&
		   !(entry->flags & CT_AUDITED) && !ct_is_one_way(entry) && !entry->client_port) {
		entry->low = high ? context->destination.end : context->source.end;
		entry->high = high ? context->source.end : context->destination.end;
		/* Write only a change, because another CPU may be setting a flag in this byte. */
		if (path != was)
			entry->path = path;
	}
	entry->expires = context_tick(context) + ct_lifetime(context->packet.tuple.protocol, entry);
	barrier();
	entry->epoch = context->config.epoch;
	entry->stamp = ct_stamp();
	context->ct.stamped = true;
}

/*
 * Updates the entry for an admitted packet of the slow path, and copies its state into the context. To save writes, it
 * renews the entry only if `ct_transition` requires that, or if its stamp or epoch is old. ICMP errors change neither
 * state nor timeout.
 */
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
 * Sets the timeout of a connection that policy allowed earlier and now denies. The entry must stay for as long as
 * either end may retransmit. Without it, a packet of the responder would look like a new connection in the opposite
 * direction, which policy may allow.
 *
 * For TCP, each denied packet keeps the entry for at least 18 more minutes. Other protocols do not show which end
 * opened a flow, so the responder's packets may really be a new flow. For them, a packet of the initiator keeps the
 * entry for at least 32 s, and a packet of the responder limits it to at most 32 s. Once the initiator stops sending,
 * the entry expires, and policy decides on the responder's packets as a new flow.
 */
static __always_inline void ct_deny(struct ct_entry *entry, __u8 protocol, bool reply)
{
	const __u32 until = tick_now() + (protocol == IPPROTO_TCP ? CT_TICKS_DENIED : CT_TICKS_UNREPLIED);

	if (protocol != IPPROTO_TCP && reply ? entry->expires > until : entry->expires < until)
		entry->expires = until;
}
