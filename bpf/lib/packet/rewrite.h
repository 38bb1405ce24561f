/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Writes address translations into packets, for masquerading, published ports and services, and decrements their TTL.
 * The caller puts the old and the new address and port of one end into `context->rewrite`, and calls `rewrite_apply`.
 * An ICMP error is harder, because it also contains ("quotes") the start of the packet that caused it, with that end in
 * the opposite position.
 *
 * Each change must keep the checksums right. The L4 checksum is updated with kernel helpers, because only the kernel
 * knows whether it is complete or left to checksum offload. Fields that only the IPv4 header checksum covers are
 * written directly.
 *
 * The `remap_` functions at the end serve connections whose client port was replaced by a "mapped" one, because another
 * connection had the same addresses and ports (connection/remap.h).
 */
#pragma once
#include "../connection/nat.h"

/* Decrements the TTL. It is the high byte of its 16-bit word, so the checksum grows by 0x0100 (RFC 1141). */
static __always_inline void ttl_decrement4(struct iphdr *ip)
{
	__u32 check = (__u32)ip->check + bpf_htons(0x0100);

	ip->check = check + (check >= 0xffff);
	ip->ttl--;
}

/*
 * Decrements the hop limit. An IPv6 header has no checksum that cancels out the change, so the checksum that a network
 * interface computed over the whole packet changes, too.
 */
static __always_inline void hop_limit_decrement(struct __sk_buff *skb, struct ipv6hdr *ip)
{
	ip->hop_limit--;
	bpf_csum_update(skb, ~(__u32)bpf_htons(1));
}

/* Decrements the TTL or hop limit (RFC 1812 section 5.3.1). Returns 0 or a drop reason. */
static __always_inline int ttl_decrement(struct __sk_buff *skb, bool is6)
{
	struct ipv6hdr *ip6 = HEADER_AT(skb, L3_OFFSET, struct ipv6hdr);
	struct iphdr *ip = HEADER_AT(skb, L3_OFFSET, struct iphdr);

	if (is6) {
		if (!ip6)
			return DROP_INVALID;
		if (ip6->hop_limit <= 1)
			return DROP_TTL_EXCEEDED;
		hop_limit_decrement(skb, ip6);
		return 0;
	}
	if (!ip)
		return DROP_INVALID;
	if (ip->ttl <= 1)
		return DROP_TTL_EXCEEDED;
	ttl_decrement4(ip);
	return 0;
}

/* Fills the offsets of the ports and the checksum, for an L4 header at `l4`. Returns 0 or a drop reason. */
static __always_inline int l4_fields_of(__u8 protocol, __u32 l4, struct l4_fields *fields)
{
	fields->source_port = l4;
	fields->destination_port = l4 + 2;
	fields->flags = BPF_F_PSEUDO_HDR;
	switch (protocol) {
	case IPPROTO_TCP:
		fields->check = l4 + __builtin_offsetof(struct tcphdr, check);
		return 0;
	case IPPROTO_UDP:
		fields->check = l4 + __builtin_offsetof(struct udphdr, check);
		fields->flags |= BPF_F_MARK_MANGLED_0;
		return 0;
	case IPPROTO_ICMP: /* no pseudo header, and one id for both directions */
		fields->source_port = fields->destination_port = l4 + __builtin_offsetof(struct icmphdr, id);
		fields->check = l4 + __builtin_offsetof(struct icmphdr, checksum);
		fields->flags = 0;
		return 0;
	case IPPROTO_ICMPV6:
		fields->source_port = fields->destination_port = l4 + __builtin_offsetof(struct icmphdr, id);
		fields->check = l4 + __builtin_offsetof(struct icmphdr, checksum);
		return 0;
	default:
		return DROP_NAT_UNSUPPORTED;
	}
}

/* Returns the checksum difference between the new and the old address. A call of bpf_csum_diff takes longer. */
static __always_inline __u32 rewrite_difference(const struct rewrite *rewrite)
{
	__u64 sum = 0;

#pragma unroll
	for (int word = 0; word < 4; word++)
		sum += (__u64)(__u32)~rewrite->old_address.word[word] + rewrite->new_address.word[word];
	sum = (__u32)sum + (sum >> 32);
	return sum + (sum >> 32);
}

/*
 * Writes the new address into an IPv4 header, at the offset `header`: the packet's own, or the one that an ICMP error
 * quotes.
 */
static __always_inline int rewrite_address4(struct __sk_buff *skb, const struct rewrite *rewrite, __u32 header,
					    bool is_source)
{
	__u32 check = header + __builtin_offsetof(struct iphdr, check);
	__u32 field = header +
		      (is_source ? __builtin_offsetof(struct iphdr, saddr) : __builtin_offsetof(struct iphdr, daddr));

	if (bpf_l3_csum_replace(skb, check, rewrite->old_address.word[3], rewrite->new_address.word[3], 4) < 0 ||
	    bpf_skb_store_bytes(skb, field, &rewrite->new_address.word[3], 4, 0) < 0)
		return DROP_WRITE_ERROR;
	return 0;
}

/* Writes the new address into the packet's own IPv4 header, without helpers. The caller has checked that header. */
static __always_inline int rewrite_own4(struct __sk_buff *skb, const struct rewrite *rewrite)
{
	struct iphdr *ip = HEADER_AT(skb, L3_OFFSET, struct iphdr);
	const __u32 old = ~rewrite->old_address.word[3], new = rewrite->new_address.word[3];
	__u32 sum;

	if (!ip)
		return DROP_WRITE_ERROR;
	/* RFC 1624, equation 3 */
	sum = (__u16)~ip->check + (old & 0xffff) + (old >> 16) + (new & 0xffff) + (new >> 16);
	sum = (sum & 0xffff) + (sum >> 16);
	ip->check = ~(sum + (sum >> 16));
	if (rewrite->is_source)
		ip->saddr = new;
	else
		ip->daddr = new;
	return 0;
}

/*
 * Writes the new address into an IPv6 header. For the packet's own header, BPF_F_RECOMPUTE_CSUM corrects the checksum
 * that a network interface computed over the whole packet: bpf_l4_csum_replace assumes that the header has a checksum
 * that cancels out the change, and an IPv6 header has none.
 */
static __always_inline int rewrite_address6(struct __sk_buff *skb, const struct rewrite *rewrite, __u32 header,
					    bool is_source)
{
	__u32 field = header + (is_source ? __builtin_offsetof(struct ipv6hdr, saddr)
					  : __builtin_offsetof(struct ipv6hdr, daddr));
	__u64 flags = header == L3_OFFSET ? BPF_F_RECOMPUTE_CSUM : 0;

	return bpf_skb_store_bytes(skb, field, &rewrite->new_address, sizeof(struct addr), flags) < 0 ? DROP_WRITE_ERROR
												      : 0;
}

static __always_inline int rewrite_address(struct __sk_buff *skb, const struct packet *packet,
					   const struct rewrite *rewrite)
{
	return packet->is6 ? rewrite_address6(skb, rewrite, L3_OFFSET, rewrite->is_source)
			   : rewrite_address4(skb, rewrite, L3_OFFSET, rewrite->is_source);
}

/*
 * Returns the flags to store a port with. In a datagram without a checksum nothing cancels out the change, so the
 * checksum that a network interface computed over the whole packet changes, too.
 */
static __always_inline __u64 port_flags(struct __sk_buff *skb, const struct l4_fields *fields)
{
	__sum16 check = 1;

	if (fields->flags & BPF_F_MARK_MANGLED_0)
		bpf_skb_load_bytes(skb, fields->check, &check, sizeof(check));
	return check ? 0 : BPF_F_RECOMPUTE_CSUM;
}

/* Updates port and checksum of the L4 header, after the IP header was updated. Returns 0 or a drop reason. */
static __always_inline int rewrite_transport(struct __sk_buff *skb, const struct l4_fields *fields,
					     struct rewrite *rewrite)
{
	__u64 flags = fields->flags & BPF_F_MARK_MANGLED_0;

	if ((fields->flags & BPF_F_PSEUDO_HDR) &&
	    bpf_l4_csum_replace(skb, fields->check, 0, rewrite_difference(rewrite), fields->flags) < 0)
		return DROP_WRITE_ERROR;
	/* An unchanged port is not written. That also keeps the id of an ICMP echo, which only masquerading changes. */
	if (rewrite->old_port == rewrite->new_port)
		return 0;
	if (bpf_l4_csum_replace(skb, fields->check, rewrite->old_port, rewrite->new_port, flags | 2) < 0 ||
	    bpf_skb_store_bytes(skb, rewrite->is_source ? fields->source_port : fields->destination_port,
				&rewrite->new_port, 2, port_flags(skb, fields)) < 0)
		return DROP_WRITE_ERROR;
	return 0;
}

/* Rewrites address and port of a packet that is not an ICMP error. */
static __always_inline int rewrite_packet(struct __sk_buff *skb, const struct packet *packet, struct rewrite *rewrite,
					  struct l4_fields *fields)
{
	int reason;

	/* SCTP's checksum covers the ports, but not the addresses */
	if (is_portless(packet->protocol) ||
	    (packet->protocol == IPPROTO_SCTP && rewrite->old_port == rewrite->new_port))
		return rewrite_address(skb, packet, rewrite);
	reason = l4_fields_of(packet->protocol, packet->l4, fields);
	if (reason)
		return reason;
	reason = rewrite_address(skb, packet, rewrite);
	if (reason || packet->fragment == FRAGMENT_LATER)
		return reason;
	return rewrite_transport(skb, fields, rewrite);
}

/*
 * Rewrites the address in the packet that an ICMP error quotes. The ICMPv4 checksum does not change, because the
 * quoted header's own checksum cancels out the change. The ICMPv6 checksum does, and also covers the address of the
 * outer header, if `is_outer` says that it has changed.
 */
static __always_inline int rewrite_quoted(struct __sk_buff *skb, const struct packet *packet, struct rewrite *rewrite,
					  bool is_outer)
{
	__u32 check = packet->l4 + __builtin_offsetof(struct icmphdr, checksum);
	__u32 inner = packet->l4 + sizeof(struct icmphdr);
	__u32 difference;

	/* the source of an error is the destination of the quoted packet */
	if (!packet->is6)
		return rewrite_address4(skb, rewrite, inner, !rewrite->is_source);
	difference = rewrite_difference(rewrite);
	if ((is_outer && bpf_l4_csum_replace(skb, check, 0, difference, BPF_F_PSEUDO_HDR) < 0) ||
	    bpf_l4_csum_replace(skb, check, 0, difference, 0) < 0)
		return DROP_WRITE_ERROR;
	return rewrite_address6(skb, rewrite, inner, !rewrite->is_source);
}

/*
 * Rewrites an ICMP error: its own address, and address and port of the same end in the quoted packet. If a router has sent
 * it, its source stays.
 */
static __always_inline int rewrite_error(struct __sk_buff *skb, const struct packet *packet, struct rewrite *rewrite,
					 struct l4_fields *fields)
{
	__u32 check = packet->l4 + __builtin_offsetof(struct icmphdr, checksum);
	const bool is_outer = !rewrite->is_source || addr_equal(&packet->source, &rewrite->old_address);
	const bool has_ports = !is_portless(packet->tuple.protocol);
	int reason = has_ports ? l4_fields_of(packet->tuple.protocol, packet->inner_l4, fields) : 0;

	if (!reason && is_outer)
		reason = rewrite_address(skb, packet, rewrite);
	if (!reason)
		reason = rewrite_quoted(skb, packet, rewrite, is_outer);
	if (reason || !has_ports)
		return reason;
	if (bpf_l4_csum_replace(skb, check, rewrite->old_port, rewrite->new_port, 2) < 0 ||
	    bpf_skb_store_bytes(skb, rewrite->is_source ? fields->destination_port : fields->source_port,
				&rewrite->new_port, 2, 0) < 0)
		return DROP_WRITE_ERROR;
	return 0;
}

/* Applies the context's rewrite to the packet. Returns 0 or a drop reason. */
static __noinline int rewrite_apply(struct __sk_buff *skb)
{
	struct context *context = context_get();

	if (!context)
		return DROP_NO_CONFIGURATION;
	if (context->packet.is_error)
		return rewrite_error(skb, &context->packet, &context->rewrite, &context->scratch.fields);
	return rewrite_packet(skb, &context->packet, &context->rewrite, &context->scratch.fields);
}

/* Exchanges the client's own port and the mapped one, in the frame and in the flow. Returns 0 or a drop reason. */
static __always_inline int remap_swap(struct __sk_buff *skb, struct context *context)
{
	struct tuple *tuple = &context->packet.tuple;
	struct rewrite *rewrite = &context->rewrite;
	__be16 *port = context->ct.reply ? &tuple->destination_port : &tuple->source_port;

	rewrite->old_address = rewrite->new_address = context->ct.reply ? tuple->destination : tuple->source;
	rewrite->old_port = *port;
	/* The XOR turns either of the two ports into the other, so a second call undoes the first. */
	rewrite->new_port = *port ^= context->ct.client_port ^ context->ct.mapped_port;
	rewrite->is_source = !context->ct.reply;
	context->ct.is_remapped ^= true;
	return rewrite_apply(skb);
}

/*
 * Rewrites the client's port in an admitted packet of a remapped connection (remap.h): the server sees the mapped port,
 * and the client its own. Call it after `fragment_store`, and before other translations. Returns 0 or a drop reason.
 */
static __always_inline int remap_apply(struct __sk_buff *skb, struct context *context)
{
	return context->ct.client_port ? remap_swap(skb, context) : 0;
}

/*
 * Replaces `remap_apply` for a reply to a masquerade port. It changes only the flow, because the caller rewrites that
 * port in the frame.
 */
static __always_inline void remap_unmasquerade(struct context *context)
{
	if (context->ct.client_port)
		context->packet.tuple.destination_port = context->ct.client_port;
	context->ct.client_port = 0;
}
