/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Lets containers resolve the names that Docker's DNS server does not know, such as those of weir's services and of
 * containers on other hosts. Docker's resolver in a container forwards a query for an unknown name as a UDP packet
 * through the container's device, where the programs see it. If the name is in weir_name (name.h), or ends in ".weir",
 * `dns_answer` turns the query into its response (RFC 1035) and returns it to the container. All other queries are
 * forwarded unchanged. A response is at most 28 bytes longer than its query.
 *
 * For example, a query of type A for `web.weir` is rewritten in place: addresses and ports are exchanged, and one
 * record with the address from weir_name is appended. The agent is not involved, so this also works while it is
 * stopped.
 */
#pragma once
#include "answers.h"
#include "question.h"
#include "../packet/rewrite.h"

#define DNS_NOT_ANSWERED -1
/* Short, because a deleted service's address may belong to a container later. */
#define DNS_TTL_SECONDS 5
#define DNS_NAME_POINTER 0xc00c /* the name of the question, at offset 12 of the message */

/*
 * Returns the length of the UDP datagram, or 0 if the programs do not answer such a packet: a fragment, or one with
 * inconsistent lengths, for example.
 */
static __always_inline __u32 dns_length(struct __sk_buff *skb, const struct packet *packet)
{
	const struct ipv6hdr *ip6 = HEADER_AT(skb, L3_OFFSET, struct ipv6hdr);
	const struct iphdr *ip = HEADER_AT(skb, L3_OFFSET, struct iphdr);
	const struct udphdr *udp;
	__u32 length;

	if (packet->fragment || !is_forwardable(&packet->destination))
		return 0;
	if (packet->is6) {
		udp = HEADER_AT(skb, L4_OFFSET6, struct udphdr);
		if (packet->l4 != L4_OFFSET6 || !ip6 || !udp || !udp->check || udp->len != ip6->payload_len)
			return 0;
		return bpf_ntohs(udp->len);
	}
	udp = HEADER_AT(skb, L4_OFFSET4, struct udphdr);
	if (!ip || !udp)
		return 0;
	length = bpf_ntohs(udp->len);
	return length + sizeof(*ip) == bpf_ntohs(ip->tot_len) ? length : 0;
}

/* Fills the answer. Returns its size, or 0 if the name has no record of this type. */
static __always_inline __u32 dns_record_fill(struct dns_record *record, __be16 type, const struct name_entry *entry)
{
	bool is6 = type == bpf_htons(DNS_AAAA);
	const struct addr *address = is6 ? &entry->ip6 : &entry->ip4;

	if ((!is6 && type != bpf_htons(DNS_A)) || addr_is_none(address))
		return 0;
	record->name = bpf_htons(DNS_NAME_POINTER);
	record->type = type;
	record->class = bpf_htons(DNS_INTERNET);
	record->ttl_high = 0;
	record->ttl = bpf_htons(DNS_TTL_SECONDS);
	record->length = is6 ? bpf_htons(16) : bpf_htons(4);
	__builtin_memcpy(record->address, address, sizeof(record->address));
	if (is6)
		return sizeof(*record);
	record->address[0] = address->word[3];
	return offsetof(struct dns_record, address[1]);
}

/* Exchanges the MAC and IP addresses. This does not change any checksum. Returns 0 or a drop reason. */
static __always_inline int dns_turn(struct __sk_buff *skb, bool is6)
{
	struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);
	struct ipv6hdr *ip6 = HEADER_AT(skb, L3_OFFSET, struct ipv6hdr);
	struct iphdr *ip = HEADER_AT(skb, L3_OFFSET, struct iphdr);
	__u8 mac[6] __attribute__((aligned(2)));

	if (!eth || !ip)
		return DROP_WRITE_ERROR;
	mac_copy(mac, eth->h_source);
	mac_copy(eth->h_source, eth->h_dest);
	mac_copy(eth->h_dest, mac);
	if (is6) {
		struct addr source;

		if (!ip6)
			return DROP_WRITE_ERROR;
		source = addr_from6(&ip6->saddr);
		__builtin_memcpy(&ip6->saddr, &ip6->daddr, sizeof(source));
		__builtin_memcpy(&ip6->daddr, &source, sizeof(source));
	} else {
		__be32 source = ip->saddr;

		ip->saddr = ip->daddr;
		ip->daddr = source;
	}
	return 0;
}

/* Writes the new length of the datagram into the UDP and the IP header. Returns 0 or a drop reason. */
static __always_inline int dns_length_write(struct __sk_buff *skb, const struct packet *packet, __u32 old, __u32 new)
{
	__be16 udp = bpf_htons(new), old4 = bpf_htons(old + sizeof(struct iphdr)),
	       new4 = bpf_htons(new + sizeof(struct iphdr));

	if (bpf_skb_store_bytes(skb, packet->l4 + offsetof(struct udphdr, len), &udp, sizeof(udp), 0) < 0)
		return DROP_WRITE_ERROR;
	if (packet->is6)
		return bpf_skb_store_bytes(skb, L3_OFFSET + offsetof(struct ipv6hdr, payload_len), &udp, sizeof(udp), 0)
			       ? DROP_WRITE_ERROR
			       : 0;
	if (bpf_l3_csum_replace(skb, L3_OFFSET + offsetof(struct iphdr, check), old4, new4, 2) < 0 ||
	    bpf_skb_store_bytes(skb, L3_OFFSET + offsetof(struct iphdr, tot_len), &new4, sizeof(new4), 0) < 0)
		return DROP_WRITE_ERROR;
	return 0;
}

/*
 * Updates the UDP checksum for all changes since the query was loaded. If it was left to checksum offload, it only
 * covers the pseudo header, which contains the length. Returns 0 or a drop reason.
 */
static __always_inline int dns_checksum_update(struct __sk_buff *skb, __u32 l4, struct dns_buffers *buffers, __u32 old,
					       __u32 new)
{
	const __u32 check = l4 + offsetof(struct udphdr, check);
	__s64 difference;

	if (!dns_load(skb, l4, &buffers->response, new))
		return DROP_WRITE_ERROR;
	difference = bpf_csum_diff((void *)&buffers->query, sizeof(buffers->query), (void *)&buffers->response,
				   sizeof(buffers->response), 0);
	if (bpf_l4_csum_replace(skb, check, 0, difference, BPF_F_MARK_MANGLED_0) < 0 ||
	    bpf_l4_csum_replace(skb, check, bpf_htons(old), bpf_htons(new),
				BPF_F_PSEUDO_HDR | BPF_F_MARK_MANGLED_0 | 2) < 0)
		return DROP_WRITE_ERROR;
	return 0;
}

/*
 * Turns the query into its response, which is NXDOMAIN if `entry` is NULL. `end` is the offset behind the question.
 * Returns 0 or a drop reason.
 */
static __always_inline int dns_respond(struct __sk_buff *skb, struct context *context, const struct name_entry *entry,
				       __u32 end, __be16 type)
{
	const struct packet *packet = &context->packet;
	struct dns_buffers *buffers = dns_buffers_get();
	__u32 l4 = packet->l4, old, new;
	struct dns_record record;
	struct dns_header header;
	__be16 ports[2];
	__u64 size;
	int reason;

	if (!buffers)
		return DROP_NO_CONFIGURATION;
	old = bpf_ntohs(buffers->query.udp.len);
	size = entry ? dns_record_fill(&record, type, entry) : 0;
	new = end - l4 + size;
	header = buffers->query.header;
	header.flags &= bpf_htons(DNS_RECURSION_DESIRED | DNS_CHECKING_DISABLED);
	header.flags |= bpf_htons(DNS_RESPONSE | DNS_AUTHORITATIVE | DNS_RECURSION_AVAILABLE);
	if (!entry)
		header.flags |= bpf_htons(DNS_NAME_ERROR);
	header.answers = size ? bpf_htons(1) : 0;
	header.additional = 0;
	ports[0] = buffers->query.udp.dest;
	ports[1] = buffers->query.udp.source;
	if (bpf_skb_change_tail(skb, end + size, 0) < 0 || bpf_skb_store_bytes(skb, l4, ports, sizeof(ports), 0) < 0 ||
	    bpf_skb_store_bytes(skb, l4 + DNS_MESSAGE, &header, sizeof(header), 0) < 0)
		return DROP_WRITE_ERROR;
	/* clang would test a flag instead of the size, and a verifier that joins paths would have to start again */
	asm volatile("" : "+r"(size));
	if (size && bpf_skb_store_bytes(skb, end, &record, size, 0) < 0)
		return DROP_WRITE_ERROR;
	reason = dns_length_write(skb, packet, old, new);
	if (!reason)
		reason = dns_checksum_update(skb, l4, buffers, old, new);
	if (!reason)
		reason = dns_turn(skb, packet->is6);
	if (reason)
		return reason;
	answer_copy(skb, l4);
	context->outcome.action = bpf_redirect_peer(skb->ifindex, 0);
	return 0;
}

/*
 * Answers a container's packet to port 53 if it is a query for a service. Returns 0, DNS_NOT_ANSWERED if the packet must
 * be forwarded, or a drop reason. No policy applies, because nothing leaves the host.
 */
static __noinline int dns_answer(struct __sk_buff *skb)
{
	struct dns_buffers *buffers = dns_buffers_get();
	struct context *context = context_get();
	const struct name_entry *entry;
	const struct dns_header *header;
	struct dns_question question;
	__u32 l4, length, name, end;

	if (!buffers || !context)
		return DNS_NOT_ANSWERED;
	l4 = context->packet.l4;
	length = dns_length(skb, &context->packet);
	header = &buffers->query.header;
	if (!dns_load(skb, l4, &buffers->query, length) || !dns_is_query(header))
		return DNS_NOT_ANSWERED;
	name = dns_name_measure();
	if ((context->source.flags & ENDPOINT_POD) && !(name & DNS_BELOW_WEIR))
		return DNS_NOT_ANSWERED;
	if (!dns_key_fill(skb, l4 + DNS_QUESTION, &buffers->key, name & 0xff))
		return DNS_NOT_ANSWERED;
	end = l4 + DNS_QUESTION + (name & 0xff) + sizeof(question);
	if (bpf_skb_load_bytes(skb, end - sizeof(question), &question, sizeof(question)) < 0 ||
	    question.class != bpf_htons(DNS_INTERNET) || !dns_is_complete(skb, header, end, l4 + length))
		return DNS_NOT_ANSWERED;
	entry = name_find(&buffers->key, context->source.groups);
	if (!entry && !(name & DNS_BELOW_WEIR))
		return DNS_NOT_ANSWERED;
	return dns_respond(skb, context, entry, end, question.type);
}

/*
 * Turns a query that must not reach any server into an NXDOMAIN response. A resolver then continues with its next
 * search domain, and so finds the names of containers. Returns 0 or a drop reason.
 */
static __noinline int dns_deny(struct __sk_buff *skb)
{
	struct dns_buffers *buffers = dns_buffers_get();
	struct context *context = context_get();
	struct dns_datagram *query;
	__be16 port, before;
	__u32 l4;

	if (!buffers || !context)
		return DROP_NO_CONFIGURATION;
	query = &buffers->query;
	l4 = context->packet.l4;
	if (context->packet.fragment || bpf_skb_load_bytes(skb, l4, query, DNS_QUESTION) < 0 ||
	    !dns_is_query(&query->header))
		return DROP_INVALID;
	port = query->udp.source;
	query->udp.source = query->udp.dest;
	query->udp.dest = port;
	before = query->header.flags;
	query->header.flags &= bpf_htons(DNS_RECURSION_DESIRED | DNS_CHECKING_DISABLED);
	query->header.flags |= bpf_htons(DNS_RESPONSE | DNS_RECURSION_AVAILABLE | DNS_NAME_ERROR);
	if (bpf_skb_store_bytes(skb, l4, query, DNS_QUESTION, 0) < 0 ||
	    bpf_l4_csum_replace(skb, l4 + offsetof(struct udphdr, check), before, query->header.flags,
				BPF_F_MARK_MANGLED_0 | 2) < 0 ||
	    dns_turn(skb, context->packet.is6))
		return DROP_WRITE_ERROR;
	context->outcome.action = bpf_redirect_peer(skb->ifindex, 0);
	return 0;
}

/* Whether a packet is UDP to port 53. For nearly all packets, this cheap test is the only work for DNS. */
static __always_inline bool is_dns(const struct packet *packet)
{
	return packet->tuple.destination_port == bpf_htons(DNS_PORT) && packet->protocol == IPPROTO_UDP;
}
