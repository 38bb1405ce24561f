/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The definitions on which all packet handling builds: header offsets, `struct packet` with the parsed headers of one
 * packet, and `struct tuple` with the addresses and ports of its flow, by which policy and connection tracking decide.
 * An ICMP error contains ("quotes") the start of the packet that caused it, and belongs to that packet's flow. The
 * programs accept these layouts, with offsets in bytes:
 *
 *   0        14     34                42            62
 *   Ethernet | IPv4 | TCP, UDP, SCTP
 *            |      | ICMP            | quoted IPv4 | its ports, or type, code, checksum, id
 *
 *   0        14     54                62            102
 *   Ethernet | IPv6 | TCP, UDP, SCTP
 *            |      | ICMPv6          | quoted IPv6 | as above
 *
 * Packets with IP options or extension headers are dropped. The exceptions are the fragment header and the header of
 * a jumbo payload, directly after the IPv6 header; both have eight bytes. So an L4 header is at one of three offsets,
 * and one bounds check allows direct access.
 */
#pragma once
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/tcp.h>
#include <linux/udp.h>
#include "addr.h"
#include "../drop.h"

/* RFC 792 and 4443; <linux/icmp.h> needs libc headers. */
enum icmp_type {
	ICMP_ECHOREPLY = 0,
	ICMP_DEST_UNREACH = 3,
	ICMP_REDIRECT = 5,
	ICMP_ECHO = 8,
	ICMP_ROUTER_ADVERTISEMENT = 9,
	ICMP_ROUTER_SOLICITATION = 10,
	ICMP_TIME_EXCEEDED = 11,
	ICMP_PARAMETERPROB = 12,
	ICMP6_UNREACH = 1,
	ICMP6_PARAMETERPROB = 4,
	ICMP6_ECHO = 128,
	ICMP6_ECHOREPLY = 129,
};

struct icmphdr {
	__u8 type;
	__u8 code;
	__be16 checksum;
	__be16 id;
	__be16 sequence;
};

/* The first eight bytes of any L4 header. */
union l4_start {
	struct {
		__be16 source;
		__be16 destination;
	};
	struct icmphdr icmp;
};

#define L3_OFFSET ETH_HLEN
#define L4_OFFSET4 (L3_OFFSET + sizeof(struct iphdr))
#define L4_OFFSET6 (L3_OFFSET + sizeof(struct ipv6hdr))
/* Size of a fragment header, and of a hop-by-hop header that only contains the length of a jumbo payload. */
#define EXTENSION_SIZE 8
#define HEADERS_MAX4 (L4_OFFSET4 + sizeof(struct icmphdr) + sizeof(struct iphdr) + sizeof(union l4_start))
#define HEADERS_MAX6                                                                                                   \
	(L4_OFFSET6 + sizeof(struct icmphdr) + sizeof(struct ipv6hdr) + sizeof(union l4_start) + 2 * EXTENSION_SIZE)

#define IP_DONT_FRAGMENT 0x4000
#define IP_MORE_FRAGMENTS 0x2000
#define IP_FRAGMENT_OFFSET 0x1fff

#define TCP_FLAG_FIN_BIT 0x01
#define TCP_FLAG_SYN_BIT 0x02
#define TCP_FLAG_RST_BIT 0x04
#define TCP_FLAG_PSH_BIT 0x08
#define TCP_FLAG_ACK_BIT 0x10

/* The addresses, ports and protocol that identify a flow, in the direction of one packet. */
struct tuple {
	struct addr source;
	struct addr destination;
	__be16 source_port; /* ICMP echo: the initiator's port is the id, the other one is 0 */
	__be16 destination_port;
	__u8 protocol;
	__u8 is_reply; /* ICMP echo reply: the destination is the initiator */
	__u8 message;  /* type of an ICMP message that is neither echo nor error: a flow of its own, without ports */
	__u8 scope;    /* 0 on weir's networks; separates the connections at the ports of Docker's bridges from these */
};

enum fragment { FRAGMENT_NONE = 0, FRAGMENT_FIRST = 1, FRAGMENT_LATER = 2 };

struct packet {
	struct tuple tuple; /* of the flow; for an ICMP error the flow of the quoted packet, in reverse direction */
	struct addr source; /* of the packet; differs from the flow's only in ICMP errors */
	struct addr destination; /* always the same as the flow's */
	__be32 id;		 /* from the IP or fragment header; the same in all fragments of a datagram */
	__u32 sequence;		 /* TCP */
	__u32 acknowledged;	 /* TCP */
	__u8 protocol;		 /* of the packet, not of a quoted one */
	__u8 tcp_flags;
	__u8 icmp_type;
	__u8 icmp_code;
	__u8 is_error; /* an ICMP error, which quotes a packet */
	__u8 fragment; /* enum fragment; later fragments have no L4 header */
	__u8 is6;
	__u8 l4;	/* offset of the L4 header */
	__u8 l4_length; /* of the L4 header */
	__u8 inner_l4;	/* ICMP error: offset of the quoted packet's L4 header */
	__u8 unused[2];
};

/*
 * Returns a pointer to a header in the frame, or NULL if the frame is too short.
 *
 * The empty assembly hides from clang where the result comes from. clang 18 and newer would replace the caller's test
 * for NULL with a second comparison of the lengths. The verifier does not know that both comparisons agree, and would
 * find a path that reads through NULL.
 */
#define HEADER_AT(skb, offset, type)                                                                                   \
	({                                                                                                             \
		void *start_ = (void *)(long)(skb)->data + (offset);                                                   \
		type *header_ = start_ + sizeof(type) > (void *)(long)(skb)->data_end ? 0 : start_;                    \
		asm("" : "+r"(header_));                                                                               \
		header_;                                                                                               \
	})

/* Makes the headers directly accessible. Frames from a socket nearly always are already. */
static __always_inline void headers_pull(struct __sk_buff *skb, __u32 size)
{
	long linear = (long)skb->data_end - (long)skb->data;

	if (linear < size && linear < skb->len)
		bpf_skb_pull_data(skb, skb->len < size ? skb->len : size);
}

static __always_inline bool is_icmp(__u8 protocol)
{
	return protocol == IPPROTO_ICMP || protocol == IPPROTO_ICMPV6;
}

/* Whether this is the protocol of a tunnel without ports. */
static __always_inline bool is_portless(__u8 protocol)
{
	return protocol == IPPROTO_IPIP || protocol == IPPROTO_IPV6 || protocol == IPPROTO_GRE ||
	       protocol == IPPROTO_ESP || protocol == IPPROTO_L2TP;
}

static __always_inline bool icmp_is_error(__u8 type, bool is6)
{
	if (is6)
		return type >= ICMP6_UNREACH && type <= ICMP6_PARAMETERPROB;
	return type == ICMP_DEST_UNREACH || type == ICMP_TIME_EXCEEDED || type == ICMP_PARAMETERPROB;
}

/*
 * Whether an ICMP message configures hosts on a link (routers, redirects). Endpoints must not send these to each
 * other, whatever the policy says.
 */
static __always_inline bool icmp4_configures_link(__u8 type)
{
	return type == ICMP_REDIRECT || type == ICMP_ROUTER_ADVERTISEMENT || type == ICMP_ROUTER_SOLICITATION;
}

/*
 * Whether an ICMPv6 message configures hosts on a link: multicast listener discovery (130 to 132, 143, 151 to 153),
 * routers, neighbours and redirects (133 to 137), router renumbering, inverse and secure neighbour discovery (138, 141,
 * 142, 148, 149).
 */
static __always_inline bool icmp6_configures_link(__u8 type)
{
	/* Bit n stands for the type 130 + n. */
	const __u32 from_130 = 0x1ff | 7 << 11 | 3 << 18 | 7 << 21;

	return type >= 130 && type < 154 && from_130 >> (type - 130) & 1;
}

/*
 * Whether packets to an address can be forwarded. False for 0/8, 127/8, 224/4 and above, and for IPv6 multicast,
 * link-local addresses and 0::/96, which contains :: and ::1.
 */
static __always_inline bool is_forwardable(const struct addr *address)
{
	__u8 first = *(const __u8 *)&address->word[3];

	if (addr_is4(address))
		return !(first == 0 || first == 127 || first >= 224);
	return !(addr_is_multicast6(address) || addr_is_link_local6(address) ||
		 (!address->half[0] && !address->word[2]));
}

/* Whether an IPv6 client sent the packet to a published port of a container without IPv6 (see family.h). */
static __always_inline bool becomes_ipv4(const struct packet *packet)
{
	return packet->is6 && addr_is4(&packet->destination);
}

/* Whether the packet is an IPv4 reply to an IPv6 client (see family.h). */
static __always_inline bool becomes_ipv6(const struct packet *packet)
{
	return !packet->is6 && !addr_is4(&packet->destination);
}
