/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Verdict on a packet: from the connection tracking entry if there is a valid one, else from the policies of both
 * sides that are on this host.
 */
#pragma once
#include "../connection/resume.h"
#include "../l7/legs.h"

/*
 * Updates location and time of a validated connection. The location is written first, because other CPUs read the
 * entry in the fast path.
 */
static __always_inline void ct_stamp_entry(struct ct_entry *entry, struct context *context)
{
	const __u8 was = entry->path;
	const __u8 path = (was & (CT_GUESSED | CT_CLASHED)) | (context->on_link ? CT_ON_LINK : 0);
	const bool high = context->high;

	/* without ends the fast path skips the entry: it can neither translate addresses nor check the audit mode */
	if (!(entry->flags & (CT_SERVICE | CT_AUDITED))) {
		entry->low = high ? context->destination.end : context->source.end;
		entry->high = high ? context->source.end : context->destination.end;
		/* another CPU may be setting a flag */
		if (path != was)
			entry->path = path;
	}
	entry->expires = context_tick(context) + ct_lifetime(context->packet.tuple.protocol, entry);
	barrier();
	entry->epoch = context->epoch;
	entry->stamp = ct_stamp();
}

/*
 * Containers of other hosts that connect to a published port have the address of their host (masquerading) and a port
 * that the host's own processes do not use. They are clients from the world and do not get the identity of their host.
 */
static __always_inline void client_resolve(struct context *context)
{
	const struct tuple *tuple = &context->packet.tuple;
	struct side *client = initiator_of(context);

	if (client->identity == IDENTITY_REMOTE_NODE && context->translated &&
	    is_masquerade_port(context->reply ? tuple->destination_port : tuple->source_port))
		client->identity = client->range ? client->range : IDENTITY_WORLD;
}

/* Deletes a translation, if it leads to this address and port. Otherwise another connection has it now. */
static __always_inline void translation_delete(void *map, const struct nat_key *key, const struct addr *address,
					       __be16 port)
{
	const struct nat_entry *entry = bpf_map_lookup_elem(map, key);

	if (entry && entry->port == port && addr_equal(&entry->address, address))
		bpf_map_delete_elem(map, key);
}

/* Deletes a connection with its translations. */
static __always_inline void ct_delete(const struct ct_key *key, const struct ct_entry *entry)
{
	const bool high = entry->flags & CT_INITIATOR_HIGH;
	const struct addr *initiator = high ? &key->high : &key->low;
	const __be16 initiator_port = high ? key->high_port : key->low_port;
	struct nat_key translation = { .protocol = key->protocol };

	if (entry->nat_port) {
		translation.remote = high ? key->low : key->high;
		translation.remote_port = high ? key->low_port : key->high_port;
		translation.local = entry->nat_address;
		translation.local_port = entry->nat_port;
		translation_delete(&weir_nat, &translation, initiator, initiator_port);
	}
	if (entry->backend || ((entry->flags & CT_SERVICE) && entry->source_endpoint)) {
		translation.remote = *initiator;
		translation.remote_port = initiator_port;
		translation.local = entry->frontend;
		translation.local_port = entry->frontend_port;
		translation_delete(&weir_balance, &translation, high ? &key->low : &key->high,
				   high ? key->low_port : key->high_port);
		translation.local = high ? key->low : key->high;
		translation.local_port = high ? key->low_port : key->high_port;
		translation_delete(&weir_balance, &translation, &entry->frontend, entry->frontend_port);
	}
	if (key->protocol == IPPROTO_TCP && (entry->flags & CT_SERVICE) && (entry->flags & CT_REPLIED) &&
	    !entry->answered && !entry->source_endpoint && entry->expected)
		awaited_store(initiator, initiator_port, entry->frontend_port, entry->expected);
	bpf_map_delete_elem(&weir_ct, key);
}

/* Whether a connection is waiting for its first reply. */
static __always_inline bool ct_is_pending(const struct ct_entry *entry, __u32 now)
{
	return !(entry->flags & (CT_REPLIED | CT_RESET | CT_FIN_INITIATOR)) && entry->expires >= now;
}

/*
 * Adds the packet's connection, which opens or closes, to the recent ones, and returns its place. Deletes the connection
 * that had this place, unless that is still open. Takes another place if its connection is still waiting for the first
 * reply, unless there are many of those.
 */
__noinline int recent_add(void)
{
	struct context *context = context_get();
	const struct ct_entry *entry = 0;
	struct ct_key *key = 0;
	struct ring ring;
	__u32 place = 0;

	if (!context || !ring_advance(initiator_of(context)->endpoint, &ring))
		return 0;
#pragma unroll
	for (int attempt = 0; attempt < RECENT_ATTEMPTS; attempt++) {
		place = ring_place(&ring, attempt);
		key = bpf_map_lookup_elem(&weir_recent, &place);
		if (!key)
			return 0;
		entry = bpf_map_lookup_elem(&weir_ct, key);
		/* an entry that was evicted and restored, or closed, has a later place; the packet's own entry stays */
		if (entry && (entry->place != (__u8)place || ct_key_equal(key, &context->key)))
			entry = 0;
		if (!entry || !ct_is_pending(entry, context_tick(context)))
			break;
	}
	if (!key)
		return 0;
	if (entry && (!entry->answered || entry->expires <= context_tick(context) + CT_TICKS_CLOSING))
		ct_delete(key, entry);
	*key = context->key;
	return place;
}

/* Whether a TCP client outside has not completed the handshake, so that its address may be spoofed. */
static __always_inline bool ct_is_unproven(const struct ct_entry *entry)
{
	return !entry->acknowledged && !entry->source_endpoint &&
	       ((entry->flags & CT_SERVICE) || identity_is_world(entry->source_identity));
}

/*
 * Returns whether the packet completes the handshake with a client outside: it acknowledges the SYN-ACK, which a sender
 * with a spoofed address has not seen, or the server sends data.
 */
static __always_inline bool ct_prove(struct ct_entry *entry, const struct context *context)
{
	const struct packet *packet = &context->packet;

	if (context->reply && (packet->tcp_flags & TCP_FLAG_SYN_BIT))
		entry->expected = packet->sequence + 1;
	if (!ct_is_acknowledged(packet) || !(entry->flags & CT_REPLIED))
		return false;
	if (context->reply ? !(packet->tcp_flags & (TCP_FLAG_PSH_BIT | TCP_FLAG_FIN_BIT))
			   : !entry->expected || packet->acknowledged != entry->expected)
		return false;
	entry->expected = context->reply ? packet->acknowledged : packet->sequence;
	return true;
}

/* Evaluates policy for the flow, and finds its rules on requests. Returns 0 or a drop reason. */
static __always_inline int flow_permit(struct context *context)
{
	int reason;

	if (context->from_proxy && !context->reply)
		return DROP_NO_CONNECTION;
	reason = context->guessed ? reverse_decide(context) : 0;
	if (!reason)
		reason = flow_decide();
	if (!reason)
		sets_find();
	return reason;
}

/* Evaluates policy for the flow and, if it is allowed, writes the connection entry. Returns 0 or a drop reason. */
__noinline int flow_admit(void)
{
	struct context *context = context_get();
	const struct side *initiator, *responder;
	struct ct_entry *entry;
	int reason;

	if (!context)
		return DROP_NO_CONFIGURATION;
	client_resolve(context);
	reason = context->upstream ? 0 : flow_permit(context);
	if (!reason)
		reason = leg_place(context);
	if (reason)
		return reason;
	entry = &context->entry;
	__builtin_memset(entry, 0, sizeof(*entry));
	initiator = initiator_of(context);
	entry->place = context->is_open ? context->place : recent_add();
	responder = responder_of(context);
	entry->generation = context->generation;
	entry->source_identity = initiator->identity;
	entry->destination_identity = responder->identity;
	entry->source_endpoint = initiator->endpoint;
	entry->destination_endpoint = responder->endpoint;
	entry->nat_port = context->nat_port;
	entry->nat_address = context->nat_address;
	entry->answered = context->answered;
	entry->frontend = context->frontend;
	entry->frontend_port = context->frontend_port;
	entry->is_virtual = context->is_virtual;
	entry->backend = context->backend;
	entry->link = context->link;
	entry->egress_set = context->sets.egress;
	entry->ingress_set = context->sets.ingress;
	entry->path = context->guessed;
	entry->flags =
		ct_flags_after(context->ct_flags & ~(CT_INITIATOR_HIGH | CT_AUDITED), &context->packet, context->reply);
	entry->flags |= context->audited;
	/* from outside, a reset without an entry may be forged */
	if (!context->source.endpoint)
		entry->flags &= ~CT_RESET;
	if (context->translated)
		entry->flags |= CT_SERVICE;
	if (context->reply != context->high)
		entry->flags |= CT_INITIATOR_HIGH;
	/* a SYN that reopens a connection with replies may be spoofed, so it does not shorten the timeout */
	entry->acknowledged = ct_is_acknowledged(&context->packet) ||
			      ((entry->flags & CT_REPLIED) && (!context->reply || context->answered));
	entry->expected = context->expected;
	if (context->is_unproven || ct_is_unproven(entry))
		entry->acknowledged = ct_prove(entry, context);
	ct_stamp_entry(entry, context);
	context->expires = entry->expires;
	context->changed = true;
	context->stamped = true;
	return bpf_map_update_elem(&weir_ct, &context->key, entry, BPF_ANY) < 0 ? DROP_CT_INSERT_FAILED : 0;
}

/* Whether the sides that admitted the connection in audit mode are still in audit mode. */
static __always_inline bool ct_is_audited(const struct ct_entry *entry, const struct context *context,
					  const struct side *initiator, const struct side *responder)
{
	return (!(entry->flags & CT_AUDIT_SOURCE) || is_audited(context, initiator)) &&
	       (!(entry->flags & CT_AUDIT_DESTINATION) || is_audited(context, responder));
}

static __always_inline bool ct_is_valid(const struct ct_entry *entry, struct context *context)
{
	const struct side *initiator = initiator_of(context), *responder = responder_of(context);

	return entry->generation == context->generation && entry->source_identity == initiator->identity &&
	       entry->destination_identity == responder->identity && entry->source_endpoint == initiator->endpoint &&
	       entry->destination_endpoint == responder->endpoint && !is_internal(initiator, responder) &&
	       ct_is_audited(entry, context, initiator, responder);
}

/*
 * Whether a packet from outside is a TCP reset with a wrong sequence number, which may be forged and is ignored by the
 * receiver (RFC 5961). Also true if the entry was restored and does not contain the numbers yet. Resets of containers
 * are not checked, because containers cannot spoof their address.
 */
static __always_inline bool ct_is_forged(const struct ct_entry *entry, const struct context *context)
{
	const struct packet *packet = &context->packet;

	if (!(packet->tcp_flags & TCP_FLAG_RST_BIT) || context->source.endpoint)
		return false;
	return entry->expected ? packet->sequence - entry->expected > CT_RESET_WINDOW : entry->acknowledged;
}

/* Stores what an end on this host has acknowledged to an end outside. */
static __always_inline void ct_acknowledge(struct ct_entry *entry, const struct context *context)
{
	const struct packet *packet = &context->packet;

	if ((packet->tcp_flags & TCP_FLAG_ACK_BIT) && !packet->is_error && !context->destination.endpoint &&
	    entry->expected != packet->acknowledged)
		entry->expected = packet->acknowledged;
}

/* Records how far the connection is established. Returns whether that has changed. */
static __always_inline bool ct_establish(struct ct_entry *entry, const struct context *context, bool fresh)
{
	bool changed = !entry->acknowledged;

	if (ct_is_unproven(entry) && !ct_prove(entry, context))
		return false;
	ct_acknowledge(entry, context);
	if (!ct_is_acknowledged(&context->packet))
		return false;
	if (changed)
		entry->acknowledged = true;
	/* also if the responder continues after a pause: a stream that one request has started */
	if (!entry->answered && (entry->flags & CT_REPLIED) && (!context->reply || !fresh))
		entry->answered = changed = true;
	ct_finish(entry, &context->packet, context->reply);
	return changed;
}

/* Whether a connection with these flags is closed, but still has the timeout of an open one. */
static __always_inline bool ct_closes(const struct ct_entry *entry, __u8 flags, struct context *context)
{
	return ct_is_closed(flags) && entry->expires > context_tick(context) + CT_TICKS_CLOSING;
}

/* Updates state and timeout of the connection. */
static __always_inline void ct_update(struct ct_entry *entry, struct context *context, bool fresh)
{
	const bool is_established = ct_establish(entry, context, fresh);
	__u8 flags = ct_flags_of(entry);
	bool closes;

	if (!ct_is_forged(entry, context))
		flags = ct_flags_after(flags, &context->packet, context->reply);
	closes = ct_closes(entry, flags, context);
	context->changed = flags != entry->flags;
	if (fresh && entry->epoch == context->epoch && !is_established && !context->changed && !closes)
		return;
	context->stamped = true;
	entry->flags = flags;
	ct_stamp_entry(entry, context);
	if (closes)
		entry->place = recent_add();
}

/* Updates the connection entry for this packet. ICMP errors do not change its state. */
static __always_inline void ct_advance(struct ct_entry *entry, struct context *context, bool fresh)
{
	if (!context->packet.is_error)
		ct_update(entry, context, fresh);
	if (context->backend && context->reply && context->packet.protocol != IPPROTO_TCP)
		entry->expected = context_tick(context);
	context->answered = entry->answered;
	context->expires = entry->expires;
}

/* Whether a container has opened the connection from its own published port, so that only replies are sent there. */
static __always_inline bool ct_is_from_frontend(const struct ct_entry *entry)
{
	return entry->source_endpoint && !entry->destination_endpoint && !entry->backend;
}

/* Whether the packet uses the same published address as its connection, or none if the connection uses none. */
static __always_inline bool ct_frontend_matches(const struct ct_entry *entry, const struct context *context)
{
	if (!(entry->flags & CT_SERVICE))
		return !context->translated;
	if (!context->translated)
		return ct_is_from_frontend(entry);
	return entry->frontend_port == context->frontend_port && addr_equal(&entry->frontend, &context->frontend);
}

/* Whether a SYN is from the responder of a direct connection between containers whose sockets may still exist. */
static __always_inline bool ct_may_be_open(const struct ct_entry *entry, const struct context *context)
{
	return context->reply && entry->answered && !context->translated && !(entry->flags & CT_SERVICE) &&
	       is_container(&context->source) && is_container(&context->destination);
}

/*
 * Decides on such a SYN. The entry keeps its direction until a SYN-ACK follows, or else one SYN would let a denied
 * connection continue. Meanwhile policy has to allow both directions, because another packet can hide the SYN-ACK.
 * Returns 0 or a drop reason.
 */
static __always_inline int reversal_admit(struct ct_entry *entry, struct context *context)
{
	int reason;

	context->reply = false;
	reason = flow_decide();
	if (reason)
		return reason;
	if (sets_find())
		return DROP_PORT_CLASH;
	entry->path |= CT_REVERSING | CT_GUESSED;
	entry->stamp = 0; /* the answer takes the slow path */
	return 0;
}

static __always_inline bool reversal_is_accepted(const struct ct_entry *entry, const struct context *context)
{
	return (entry->path & CT_REVERSING) && !context->reply && !context->translated && !context->packet.is_error &&
	       (context->packet.tcp_flags & TCP_FLAG_SYN_BIT) && (context->packet.tcp_flags & TCP_FLAG_ACK_BIT);
}

/*
 * Returns the verdict on the packet in the context: 0 or a drop reason. `is_reply` means that the packet matched a
 * masquerade mapping, so it must be a reply.
 */
__noinline int flow_verdict(__u32 is_reply)
{
	struct context *context = context_get();
	bool high, live = false, fresh = false;
	const struct packet *packet;
	struct ct_entry *entry;
	int reason;

	if (!context)
		return DROP_NO_CONFIGURATION;
	packet = &context->packet;
	high = context->high = ct_key_of(&packet->tuple, &context->key);
	context->key.upstream = context->upstream = leg_is_upstream(context);
	entry = bpf_map_lookup_elem(&weir_ct, &context->key);
	if (entry) {
		fresh = entry->stamp == ct_stamp();
		live = fresh || entry->expires >= context_tick(context);
		if (!live && !context->host_masqueraded && ct_is_resumed(packet)) {
			live = true;
			/* the reset was spoofed, else no more packets would follow */
			entry->flags &= ~CT_RESET;
		}
	}
	context->reply = live ? high != (entry->flags & CT_INITIATOR_HIGH) : is_reply;
	if (live && !packet->is_error && ct_is_reopened(entry->flags, packet->tcp_flags, context->reply)) {
		if (ct_may_be_open(entry, context))
			return reversal_admit(entry, context);
		context->ct_flags = context->reply || ct_is_unproven(entry) ? 0 : ct_flags_reopened(entry->flags);
		live = false;
		context->reply = false;
	} else if (live && reversal_is_accepted(entry, context)) {
		context->reply = true;
		context->ct_state = CT_REPLY;
		return flow_admit();
	}
	if (is_reply && !context->reply)
		return DROP_NO_CONNECTION;
	if (live && !context->reply && !ct_frontend_matches(entry, context)) {
		/* replies to both connections would have the same source; a short one ends before the next attempt */
		context->is_refused = entry->path & CT_CLASHED;
		entry->path |= CT_CLASHED;
		return DROP_PORT_CLASH;
	}
	if (live && context->reply && context->translated && !ct_frontend_matches(entry, context)) {
		/*
		 * the responder opens a connection to a published port of the initiator, or the entry was evicted, and
		 * the responder's next packet has created one with itself as the initiator
		 */
		live = false;
		context->reply = false;
	}
	if (live) {
		context->is_open = true;
		context->place = entry->place;
		context->guessed = entry->path & CT_GUESSED;
		context->ct_flags = entry->flags;
		context->nat_port = entry->nat_port;
		context->nat_address = entry->nat_address;
		context->answered = entry->answered;
		context->sets.egress = entry->egress_set;
		context->sets.ingress = entry->ingress_set;
		if (entry->flags & CT_SERVICE) {
			context->translated = true;
			context->frontend = entry->frontend;
			context->frontend_port = entry->frontend_port;
			context->is_virtual = entry->is_virtual;
			context->backend = entry->backend;
			context->link = entry->link;
		}
		client_resolve(context);
		if (ct_is_valid(entry, context) && !leg_place(context)) {
			context->ct_state = packet->is_error ? CT_RELATED : context->reply ? CT_REPLY : CT_ESTABLISHED;
			ct_advance(entry, context, fresh);
			return 0;
		}
		context->is_unproven = ct_is_unproven(entry);
		if (context->is_unproven)
			context->expected = entry->expected;
	} else if (packet->is_error || (packet->tuple.is_reply && !is_reply) ||
		   (is_reply && (becomes_ipv6(packet) || addr_is_link_local6(&packet->destination)))) {
		/*
		 * only the connection entry contains the client's destination address and device; the client's next
		 * packet creates it again
		 */
		return DROP_NO_CONNECTION;
	} else if (context->host_masqueraded) {
		return DROP_HOST_MASQUERADED;
	} else if (!context->upstream && (context->translated || !balance_restore()) && !is_reply) {
		frontend_restore();
		reason = entry ? 0 : direction_restore();
		if (reason)
			return reason;
	}
	context->ct_state = packet->is_error ? CT_RELATED : context->reply ? CT_REPLY : CT_NEW;
	reason = flow_admit();
	if (reason && live && entry)
		ct_deny(entry, packet->tuple.protocol, context->reply);
	return reason;
}
