/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * `weir top`, the traffic history and the metrics show who talks to whom, with how many bytes, and whether the server
 * accepts the connections. Their unit is the edge, such as web -> db:5432.
 *
 * This file defines the key and the counters of an edge, and finds the outcome of each connection from the server's
 * first answer: accepted, or refused by a reset or an ICMP error. `attempt` in the connection's entry (conntrack.h)
 * ensures that the outcome is counted once. traffic.h keeps the counters.
 */
#pragma once
#include "../policy/ipcache.h"
#include "conntrack.h"

enum edge_flag {
	EDGE_ODD = 1,	  /* counted in an odd turn (counting interval, see traffic.h) */
	EDGE_AUDITED = 2, /* passes only because of audit mode */
	EDGE_MISSED = 4,  /* not an edge: `opened` is the number of packets that were not counted for lack of room */
};

struct edge_key {
	struct addr source; /* all zero for clients outside, which are counted together */
	struct addr destination;
	__u32 source_identity;
	__u32 destination_identity;
	__u16 source_endpoint;
	__u16 destination_endpoint;
	__be16 destination_port;
	__u8 protocol;
	__u8 flags; /* enum edge_flag */
};

struct edge_count {
	__u64 sent;	/* bytes of the client's frames */
	__u64 received; /* bytes of the server's frames */
	__u32 opened;	/* new connections; those that are neither accepted nor refused had no answer */
	__u32 accepted;
	__u32 refused;
	__u32 unused;
};

/* What a packet adds to its edge. */
enum edge_change { EDGE_SENT = 1, EDGE_RECEIVED = 2, EDGE_OPENED = 4, EDGE_ACCEPTED = 8, EDGE_REFUSED = 16 };

/* Fills the key for a packet of a connection, except for EDGE_ODD. */
static __always_inline void edge_key_of(const struct tuple *tuple, const struct ct_entry *entry, bool reply,
					struct edge_key *key)
{
	key->source = reply ? tuple->destination : tuple->source;
	key->destination = reply ? tuple->source : tuple->destination;
	if (identity_is_world(entry->source_identity))
		key->source = (struct addr){};
	key->source_identity = entry->source_identity;
	key->destination_identity = entry->destination_identity;
	key->source_endpoint = entry->source_endpoint;
	key->destination_endpoint = entry->destination_endpoint;
	key->destination_port = reply ? tuple->source_port : tuple->destination_port;
	key->protocol = tuple->protocol;
	key->flags = entry->flags & CT_AUDITED ? EDGE_AUDITED : 0;
}

/*
 * Whether this host counts the packets of a connection. It does not if neither end is one of its containers: it then
 * only forwards the packets, and the server's host counts them. Nor does it count an unanswered connection that began
 * without a SYN, because a stray segment, such as a late FIN of a server, would make an edge in the wrong direction.
 */
static __always_inline bool edge_counts(const struct ct_entry *entry)
{
	return (entry->source_endpoint || entry->destination_endpoint) &&
	       (entry->answered || !(entry->path & CT_MIDSTREAM));
}

/*
 * Records a reply in the entry, if it is the first answer. `tcp_flags` is 0 for other protocols. Returns enum edge_change.
 * An answer after an ICMP error counts as a further connection, so that each has one outcome.
 */
static __always_inline __u8 edge_answer(struct ct_entry *entry, __u8 tcp_flags)
{
	const __u8 opened = entry->attempt == ATTEMPT_UNREACHABLE ? EDGE_OPENED : 0;

	if (entry->attempt == ATTEMPT_OVER || (tcp_flags && !(tcp_flags & (TCP_FLAG_SYN_BIT | TCP_FLAG_RST_BIT))))
		return 0;
	entry->attempt = ATTEMPT_OVER;
	return opened | (tcp_flags & TCP_FLAG_RST_BIT ? EDGE_REFUSED : EDGE_ACCEPTED);
}

/* Codes of "unreachable", as bits: the protocol or the port is closed, or a firewall rejects it. */
#define REFUSALS4 (1 << 2 | 1 << 3 | 1 << 9 | 1 << 10 | 1 << 13)
#define REFUSALS6 (1 << 1 | 1 << 4 | 1 << 5 | 1 << 6)

/*
 * Records an ICMP error to the client in the entry, if it is a refusal. Returns enum edge_change. "Host unreachable"
 * and the like do not count, because no server has answered.
 */
static __always_inline __u8 edge_error(struct ct_entry *entry, const struct packet *packet)
{
	const __u32 refusals = packet->is6 ? (packet->icmp_type == ICMP6_UNREACH ? REFUSALS6 : 0)
					   : (packet->icmp_type == ICMP_DEST_UNREACH ? REFUSALS4 : 0);

	if (entry->attempt != ATTEMPT_WAITING || packet->icmp_code > 15 || !(refusals >> packet->icmp_code & 1))
		return 0;
	entry->attempt = ATTEMPT_UNREACHABLE;
	return EDGE_REFUSED;
}
