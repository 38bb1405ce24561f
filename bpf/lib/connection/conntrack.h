/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Connection tracking: the table weir_ct, with one entry for each connection. The entry lets replies pass, caches the
 * verdict of policy, and stores what is needed to translate and deliver later packets. This file only defines the
 * table. policy/verdict.h creates entries, state.h updates them, fast.h forwards packets by them, and table.h deletes
 * them.
 *
 * The "initiator" is the end that has opened the connection, and the "responder" is the other end. Both directions
 * share one entry: the key holds the two ends in a fixed order, and the entry records which of them is the initiator.
 * An entry admits packets only while the policy generation, both identities and both endpoints are unchanged. Otherwise
 * policy is evaluated again, from initiator to responder.
 *
 * Example: a client outside connects from 198.51.100.7:40000 to the host's port 8080, which is published for the
 * container 10.210.0.3:80. The key has the two real ends, 198.51.100.7:40000 and 10.210.0.3:80. The published port is
 * called the "frontend", and the entry has CT_SERVICE because the connection uses one. The container's SYN-ACK finds
 * the same entry, and sets CT_REPLIED.
 *
 * Races: two CPUs may write the same entry at the same time. Each writes a complete and valid entry for the same flow.
 * At worst one flag is lost, and the next packet sets it again.
 */
#pragma once
#include "../packet/packet.h"
#include "tick.h"

#define CT_SIZE 65536 /* unless the agent sets another one */

/* Timeouts of entries, in ticks of 1.07 s (tick.h). `ct_lifetime` in state.h chooses among them. */
#define CT_TICKS_SYN 56
#define CT_TICKS_ESTABLISHED 402331 /* 5 days, as in netfilter */
#define CT_TICKS_CLOSING 10
#define CT_TICKS_UNREPLIED 30
#define CT_TICKS_REPLIED 168
/* TCP retransmits for about 16 minutes (tcp_retries2), at intervals of up to two minutes. */
#define CT_TICKS_DENIED 1024

/*
 * How a packet relates to its connection, for events. CT_RELATED is an ICMP error about it. CT_COPY is a copy of a
 * broadcast or multicast datagram, which has none.
 */
enum ct_state { CT_NEW = 0, CT_ESTABLISHED = 1, CT_REPLY = 2, CT_RELATED = 3, CT_COPY = 4 };

enum ct_flag {
	/* The initiator is the end `high` of the key. Without this flag, it is the end `low`. */
	CT_INITIATOR_HIGH = 1,
	/* The responder has sent a packet. `answered` in struct ct_entry is the next stage. */
	CT_REPLIED = 2,
	/*
	 * A TCP client of a floating address has begun to arrive through another host, and the server has not sent a
	 * packet through that host yet. Until it has, the client's bare ACKs are dropped to make it retransmit
	 * (service/move.h).
	 */
	CT_MOVED = 4,
	/* On Docker's bridges: the client counts as the world, whatever its address is (bridge/published.h). */
	CT_HIDDEN = 8,
	/* One end has sent a TCP reset. */
	CT_RESET = 16,
	/* The connection uses a frontend: a published port or a port of a service. */
	CT_SERVICE = 32,
	/* The initiator's egress policy denies the connection, which passes only because of audit mode. */
	CT_AUDIT_SOURCE = 64,
	/* The same for the responder's ingress policy. */
	CT_AUDIT_DESTINATION = 128,
};

#define CT_AUDITED (CT_AUDIT_SOURCE | CT_AUDIT_DESTINATION)

/*
 * The flags in the field `path` of an entry. It is a second byte of flags beside `flags`: despite its name, only
 * CT_ON_LINK, CT_AWAY and CT_STACK describe the path of the packets.
 */
enum ct_path {
	/* Both ends are on the same network, so packets keep their TTL. */
	CT_ON_LINK = 1,
	/* One end is a container on another host. The fast path sends its packets to the host in `node`. */
	CT_AWAY = 2,
	/*
	 * It is not certain which end is the initiator (CT_MIDSTREAM, CT_REVERSING), so policy has to allow a
	 * connection in each direction.
	 */
	CT_BOTH_WAYS = 4,
	/*
	 * A second connection needed this entry's key, as when a client uses one source port for two published ports of
	 * the same server. It could not get another source port (remap.h), so its packet was dropped. If a container
	 * repeats such a SYN, it gets a reset.
	 */
	CT_CLASHED = 8,
	/*
	 * The responder has sent a SYN, to open a connection in the opposite direction with the same ports. The entry
	 * keeps its direction until the initiator accepts that with a SYN-ACK.
	 */
	CT_REVERSING = 16,
	/*
	 * The first TCP packet that this host saw was not a SYN, as when an open connection has lost its entry. Its
	 * sender is recorded as the initiator, but may really be the server.
	 */
	CT_MIDSTREAM = 32,
	/*
	 * The fast path may pass the packets unchanged between the container and the host's network stack.
	 * WAY_NETFILTER is not enough for that: the other end must also be outside the cluster, and the programs must
	 * have nothing to translate, relay or send to the L7 proxy (`ct_is_stacked` in state.h).
	 */
	CT_STACK = 64,
	/* A rule requires authentication, so the verdict holds only while the path to the other host is encrypted. */
	CT_NEEDS_ENCRYPTION = 128,
};

/* Whether a TCP connection to the world may stay outside the L7 proxy (`bypass_update` in l7/legs.h). */
enum ct_bypass {
	BYPASS_NONE = 0,
	/* No rule restricts its client. */
	BYPASS_FREE = 1,
	/* Its client has got a check of server names since. A SYN begins another connection, which gets that check. */
	BYPASS_KEPT = 2,
};

/* Who forwards a connection between a container and a machine outside, and translates its addresses. */
enum ct_way {
	/* The programs forward and translate it, and it bypasses the host's network stack (`host-routing: direct`). */
	WAY_DIRECT = 0,
	/* The host's network stack forwards it, and netfilter translates it. This is the default. */
	WAY_NETFILTER = 1,
	/*
	 * It passes the host's firewall rules for input, and then the programs translate it. This is for clients of
	 * published ports that netfilter cannot translate, such as IPv6 clients of a container without IPv6
	 * (stack/input.h).
	 */
	WAY_INPUT = 2,
};

/*
 * The traffic counters for the history, `weir top` and metrics count each new connection once as accepted or as refused
 * (edge.h). ATTEMPT_WAITING means that the server has not answered yet, and ATTEMPT_OVER that nothing is left to count.
 * ATTEMPT_UNREACHABLE means that an ICMP error was counted as a refusal; if the server still answers, that counts as a
 * further connection.
 */
enum ct_attempt { ATTEMPT_OVER = 0, ATTEMPT_WAITING = 1, ATTEMPT_UNREACHABLE = 2 };

/* The two ends of a connection. `low` is the one that sorts first (`ct_key_of`), whichever has opened it. */
struct ct_key {
	struct addr low;
	struct addr high;
	__be16 low_port;
	__be16 high_port;
	__u8 protocol;
	/*
	 * Bit 0 is only for ICMP, where both ends may send echoes with one id: the second end is the initiator. The other
	 * bits have the tuple's `scope`.
	 */
	__u8 initiator_high;
	__u8 message;  /* ICMP: message type, 0 for echo */
	__u8 upstream; /* the connection from the L7 proxy to the server (l7/legs.h) */
};

/* An end that is an endpoint of this host, with what the fast path needs to deliver packets to it. */
struct ct_end {
	__u32 ifindex; /* host side of its veth pair; 0 = not on this host */
	__u8 mac[6];
	__u8 gateway_mac[6];
};

/* A connection. In the names of fields, the source is the initiator, and the destination is the responder. */
struct ct_entry {
	/* The time at which the entry expires, in ticks (tick.h). */
	__u32 expires;
	/*
	 * The version of the policy that has admitted the connection (`generation` in config.h). 0 = none has: the agent
	 * has added a connection that is older than the rules on Docker's bridges.
	 */
	__u32 generation;
	/* The identities for which policy has decided. */
	__u32 source_identity;
	__u32 destination_identity;
	/* The numbers of the endpoints; 0 for an end that is not a container of this host. */
	__u16 source_endpoint;
	__u16 destination_endpoint;
	/*
	 * If the programs masquerade the connection: the source port or ICMP echo id that the other end sees; else 0.
	 */
	__be16 nat_port;
	/* The port that belongs to `frontend`. */
	__be16 frontend_port;
	/*
	 * The coarse time of the last update, from `ct_stamp`. The fast path uses the entry only until that clock
	 * advances, so a packet takes the slow path and renews the timeout every 32 to 320 ms.
	 */
	__u32 stamp;
	/*
	 * The value of weir_epoch (config.h) at the last update. The agent increases that counter when an endpoint, a
	 * device or a service changes, and the fast path then stops using `low` and `high`, which may be outdated.
	 */
	__u32 epoch;
	/* Where the fast path delivers packets for each end, in the order of the key. */
	struct ct_end low;
	struct ct_end high;
	/*
	 * With CT_SERVICE: the address to which the client has connected, and which replies get as their source. It is
	 * all zero if netfilter or another host has translated that address.
	 */
	struct addr frontend;
	/* If the programs masquerade the connection: the source address that the other end sees. */
	struct addr nat_address;
	/* With CT_AWAY: the host of the remote container. With `is_relayed`: the host that relays the connection. */
	struct addr node;
	/*
	 * TCP: the last sequence number that a container has acknowledged to an end that is not a container of this
	 * host. A reset from that end closes the entry only if its number is near this one (`ct_is_forged`). 0 = none
	 * yet.
	 */
	__u32 expected;
	/*
	 * TCP: the number that acknowledges the server's SYN-ACK. A client outside proves with it that its address is
	 * not spoofed, which sets `answered`. 0 = none.
	 */
	__u32 handshake;
	/*
	 * For protocols other than TCP, with CT_SERVICE: the time of the server's last reply, in ticks. If a backend
	 * takes no new connections and has stopped replying, its client gets another one (service/balance.h).
	 */
	__u32 replied_at;
	/*
	 * A random number that is also in the entry's struct ticket. It tells that ticket from one for an earlier
	 * connection with the same key. 0 = the entry has no ticket.
	 */
	__u32 serial;
	/* If the initiator has an IPv6 link-local address: the device on which that address is valid; else 0. */
	__u32 link;
	/* The number of the backend that the programs have chosen for a service (service/balance.h); 0 = none. */
	__u16 backend;
	/* The numbers of the client's and the server's set of L7 rules (l7/sets.h); 0 = none. */
	__u16 egress_set;
	__u16 ingress_set;
	/* Bits of enum ct_flag. */
	__u8 flags;
	/* Bits of enum ct_path. */
	__u8 path;
	/*
	 * Whether the connection has continued after the first reply. A SYN with a spoofed source gets a reply too, so
	 * only this shows that the initiator is real. An answered entry gets the long timeout, and is not evicted while
	 * it is open (state.h).
	 */
	__u8 answered;
	/*
	 * Whether each end has sent a FIN. These are separate bytes, not bits of `flags`, because both ends often close
	 * at the same time on two CPUs.
	 */
	__u8 initiator_closed;
	__u8 responder_closed;
	/* Whether the frontend is a service's own address (its virtual IP), and not a published port of the host. */
	__u8 is_virtual;
	/*
	 * Whether the client has connected to a published port of another host, which forwards its packets to the
	 * backend on this host (service/relay.h).
	 */
	__u8 is_relayed;
	/* A value of enum ct_way. */
	__u8 way;
	/* A value of enum ct_attempt. */
	__u8 attempt;
	/* A value of enum ct_bypass. */
	__u8 bypass;
	/*
	 * With `egress_set`: the server's identity for which policy has given that set. A DNS answer may have replaced it in
	 * `destination_identity` since (`set_peer_find` in l7/legs.h).
	 */
	__u32 set_peer;
	__u8 unused[2];
	/*
	 * If the initiator's source port was replaced, because another connection had the same key (remap.h): its
	 * original port. The key then has the replacement. Else 0.
	 */
	__be16 client_port;
	/*
	 * With direct host routing: the uplink by which the initiator has last sent; 0 = not known. If the route
	 * changes to another uplink, the connection gets a new masquerade address.
	 */
	__u32 nat_device;
};

/*
 * The tag is this map's row in docs/reference/maps.md: purpose, writer and lifetime.
 * @map both ends of a connection → its state, cached verdict and address translations; one entry serves both directions
 * | programs; the agent deletes | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, CT_SIZE);
	__type(key, struct ct_key);
	__type(value, struct ct_entry);
} weir_ct SEC(".maps");

/*
 * A reference to an entry of weir_ct. The kernel evicts nothing from that map, so each new connection puts a ticket
 * into a queue. The programs later take the oldest tickets, and delete the entries of connections that have ended
 * (table.h).
 */
struct ticket {
	struct ct_key key;
	/* Equals `serial` in the entry, unless a newer connection has taken the key. */
	__u32 serial;
	/*
	 * The connection quota that the connection counts against, as an index of weir_share (`share_of` in table.h).
	 */
	__u32 share : 31;
	/*
	 * Only in the queue weir_old: whether the connection was answered and not closed when it was last checked. It
	 * is then counted in `open` of its quota (struct share), and otherwise in `brief`.
	 */
	__u32 is_open : 1;
};

/* Fills the key. Returns whether the tuple's source is the second ("high") end. */
static __always_inline bool ct_key_of(const struct tuple *tuple, struct ct_key *key)
{
	bool high = addr_equal(&tuple->source, &tuple->destination) ? tuple->source_port > tuple->destination_port
								    : addr_less(&tuple->destination, &tuple->source);

	key->low = high ? tuple->destination : tuple->source;
	key->high = high ? tuple->source : tuple->destination;
	key->low_port = high ? tuple->destination_port : tuple->source_port;
	key->high_port = high ? tuple->source_port : tuple->destination_port;
	key->protocol = tuple->protocol;
	key->initiator_high = tuple->scope << 1 | (is_icmp(tuple->protocol) && high != tuple->is_reply);
	key->message = tuple->message;
	key->upstream = false;
	return high;
}

/*
 * Returns a coarse timestamp that is cheap to read and changes every 32 to 320 ms. An entry that was updated within
 * the current period is neither checked for expiry nor updated again, so a busy connection rarely reads the real
 * clock or writes to the entry's cache line.
 */
static __always_inline __u32 ct_stamp(void)
{
	return bpf_jiffies64() >> 5;
}

/* Whether both ends have sent a FIN. */
static __always_inline bool ct_is_finished(const struct ct_entry *entry)
{
	return entry->initiator_closed && entry->responder_closed;
}

static __always_inline bool ct_is_closed(const struct ct_entry *entry)
{
	return (entry->flags & CT_RESET) || ct_is_finished(entry);
}

/*
 * Whether the packet is a TCP segment that cannot open a connection: any segment but a SYN without ACK. So it is true
 * for nearly all TCP packets, and false for other protocols and for ICMP errors. It reads only the packet, not the
 * table.
 */
static __always_inline bool is_later_tcp_segment(const struct packet *packet)
{
	return packet->tuple.protocol == IPPROTO_TCP && !packet->is_error &&
	       (packet->tcp_flags & (TCP_FLAG_SYN_BIT | TCP_FLAG_ACK_BIT)) != TCP_FLAG_SYN_BIT;
}
