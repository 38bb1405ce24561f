/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The L7 proxy, which enforces rules on requests, accepts a client's connection in place of the server. So the client's
 * connect() would succeed even if the server is down, and the client would not try the server's other addresses. This
 * code runs in the proxy's network namespace, and checks first that the server is reachable.
 *
 * So the client's SYN is stored and sent to the server first, as a probe, unless the server has accepted a connection
 * of this client recently. A reset or an ICMP error goes to the client unchanged. After a SYN-ACK, the proxy gets the
 * stored SYN. No probe is sent from a source port that the proxy itself uses for that server (listener.h).
 */
#pragma once
#include "../gateway/reply.h"
#include "legs.h"

#define TCP_HEADER_MAX 60
#define FRAME_PADDED 60 /* Ethernet pads shorter frames */
/* After a server has accepted a connection, its client needs no probe for this many ticks of 1.07 s. */
#define REACHED_TICKS 30

/* A client's SYN, with the number of the proxy's listener that gets it after the probe (`slot`, see legs.h). */
struct kept_syn {
	__u32 sequence;
	__u16 slot;
	__u16 length;
	__u8 frame[L4_OFFSET6 + TCP_HEADER_MAX];
};

/*
 * @map connection to the proxy → the client's SYN, kept while the programs check that the real server accepts
 * connections | programs | with the programs
 */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 1024);
	__type(key, struct ct_key);
	__type(value, struct kept_syn);
} weir_kept_syn SEC(".maps");

/*
 * Client, server and its port -> tick until which no probe is needed.
 * @map client, server and port for which that server has recently accepted a connection → time until which the check of
 * `weir_kept_syn` is skipped | programs | with the programs
 */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 1024);
	__type(key, struct ct_key);
	__type(value, __u32);
} weir_reached SEC(".maps");

/*
 * Fills the key of weir_reached. It omits the client's port, so that it matches all connections to the server's port.
 */
static __always_inline void reached_key(const struct tuple *packet, bool reply, struct ct_key *key)
{
	struct tuple tuple = *packet;

	if (reply)
		tuple.destination_port = 0;
	else
		tuple.source_port = 0;
	ct_key_of(&tuple, key);
}

/* Sends the frame back to the host, as if the proxy had sent it. Returns the tc action. */
static __always_inline int frame_return(struct __sk_buff *skb)
{
	struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);

	if (!eth)
		return TC_ACT_SHOT;
	proxy_mac(eth->h_dest, /* slot */ 0);
	proxy_mac(eth->h_source, PROXY_ITSELF);
	return bpf_redirect(skb->ifindex, 0);
}

/*
 * Computes the full TCP checksum of a stored SYN. `addresses` is the size of both IP addresses, which precede `l4`. The
 * SYN may have an offloaded one, and the copy would never be completed.
 */
static __always_inline void syn_sum(__u8 *frame, __u32 l4, __u32 addresses, __u32 length)
{
	__u16 *check = (__u16 *)(frame + l4 + offsetof(struct tcphdr, check));

	*check = 0;
	*check = checksum_of(frame + l4 - addresses, addresses + TCP_HEADER_MAX, pseudo_sum(length - l4, IPPROTO_TCP));
}

/*
 * Clamps a length to the size of `frame` in struct kept_syn. The verifier of Linux 5.10 needs both comparisons as they
 * are.
 */
static __always_inline __u64 syn_length(__u64 length)
{
	barrier_var(length);
	if (length > L4_OFFSET6 + TCP_HEADER_MAX)
		length = L4_OFFSET6 + TCP_HEADER_MAX;
	barrier_var(length);
	if (length < L4_OFFSET4)
		length = L4_OFFSET4;
	barrier_var(length);
	return length;
}

/*
 * Stores a client's SYN if its server needs a probe, and returns whether it did. A SYN with data is never used as a
 * probe, because the data must not reach the server unchecked.
 */
static __noinline bool probe_begin(struct __sk_buff *skb, __u32 slot)
{
	struct context *context = context_get();
	struct kept_syn syn __attribute__((aligned(8))) = { .slot = slot };
	const struct packet *packet;
	const __u32 *reached;
	struct ct_key key;
	__u64 length;

	if (!context)
		return false;
	packet = &context->packet;
	reached_key(&packet->tuple, /* reply */ false, &key);
	reached = bpf_map_lookup_elem(&weir_reached, &key);
	length = packet->l4 + packet->l4_length;
	if ((reached && *reached >= context_tick(context)) || (skb->len > length && skb->len > FRAME_PADDED) ||
	    packet->l4 != (packet->is6 ? L4_OFFSET6 : L4_OFFSET4))
		return false;
	if (bpf_skb_load_bytes(skb, 0, syn.frame, syn_length(length)) < 0)
		return false;
	syn.length = length;
	syn.sequence = packet->sequence;
	if (packet->is6)
		syn_sum(syn.frame, L4_OFFSET6, 2 * sizeof(struct in6_addr), length);
	else
		syn_sum(syn.frame, L4_OFFSET4, 2 * sizeof(__be32), length);
	ct_key_of(&packet->tuple, &key);
	return !bpf_map_update_elem(&weir_kept_syn, &key, &syn, BPF_ANY);
}

/* Replaces the server's SYN-ACK by the client's SYN. A copy goes to the listener, which resets the probe. */
static __always_inline bool syn_restore(struct __sk_buff *skb, const struct kept_syn *syn)
{
	if (bpf_skb_store_bytes(skb, 0, syn->frame, 2 * ETH_ALEN, 0) < 0)
		return false;
	bpf_clone_redirect(skb, skb->ifindex, BPF_F_INGRESS);
	return !bpf_skb_change_tail(skb, syn->length, 0) &&
	       !bpf_skb_store_bytes(skb, L3_OFFSET, syn->frame + L3_OFFSET, syn_length(syn->length) - L3_OFFSET,
				    BPF_F_RECOMPUTE_CSUM);
}

#define PROBE_NONE 0
#define PROBE_FAILED -1

/*
 * Handles a server's SYN-ACK or reset, or an ICMP error. Returns PROBE_NONE if it is for the proxy, PROBE_FAILED if it
 * is for the client, or else a slot: the frame has then been replaced by the client's SYN for that slot.
 */
static __noinline int probe_end(struct __sk_buff *skb)
{
	struct context *context = context_get();
	const struct packet *packet;
	const struct kept_syn *syn;
	struct ct_key key;
	bool accepts;
	__u32 until;
	int slot;

	if (!context)
		return PROBE_NONE;
	packet = &context->packet;
	accepts = !packet->is_error && !(packet->tcp_flags & TCP_FLAG_RST_BIT);
	until = context_tick(context) + REACHED_TICKS;
	reached_key(&packet->tuple, /* reply */ true, &key);
	if (accepts)
		bpf_map_update_elem(&weir_reached, &key, &until, BPF_ANY);
	else
		bpf_map_delete_elem(&weir_reached, &key);
	ct_key_of(&packet->tuple, &key);
	syn = bpf_map_lookup_elem(&weir_kept_syn, &key);
	if (!syn || (!packet->is_error && packet->acknowledged != syn->sequence + 1))
		return PROBE_NONE;
	slot = !accepts ? PROBE_FAILED : syn_restore(skb, syn) ? syn->slot : PROBE_NONE;
	bpf_map_delete_elem(&weir_kept_syn, &key);
	return slot;
}
