/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Fast path for packets of established connections between two containers or with the world, which are most packets. A
 * recent packet of the connection has passed all checks, and the connection entry shows that nothing has changed
 * since: neither policy (generation) nor endpoints (epoch), and only a short time has passed (stamp). So one map
 * lookup is enough, or three for a packet to a service with a backend on this host. The code is short because it often
 * runs with cold caches. Every packet that needs more takes the slow path.
 */
#pragma once
#include "../deliver.h"
#include "../dns/dns.h"
#include "../overlay/tunnel.h"
#include "../router/next-hop.h"

#define FAST_MISS -1

/* Ethernet and IP header without options, and 20 bytes behind them: a TCP header, or a UDP header and data. */
#define FAST_HEADERS4 (L4_OFFSET4 + sizeof(struct tcphdr))
#define FAST_HEADERS6 (L4_OFFSET6 + sizeof(struct tcphdr))

#define TCP_CONTROL_BITS (TCP_FLAG_FIN_BIT | TCP_FLAG_SYN_BIT | TCP_FLAG_RST_BIT)

static __always_inline __u8 tcp_flags_of(const struct tcphdr *tcp)
{
	return ((const __u8 *)tcp)[13];
}

/* Whether the L4 header needs no decision: not DNS, and UDP or TCP with ACK and at most one of SYN, FIN and RST. */
static __always_inline bool is_plain(__u8 protocol, const struct tcphdr *tcp, __u32 l4, __u32 length)
{
	const __u8 control = tcp_flags_of(tcp) & TCP_CONTROL_BITS;

	if (tcp->dest == bpf_htons(DNS_PORT))
		return false;
	if (protocol != IPPROTO_TCP)
		return protocol == IPPROTO_UDP && tcp->source != bpf_htons(DNS_PORT);
	return tcp->doff >= 5 && l4 + tcp->doff * 4 <= length && (tcp_flags_of(tcp) & TCP_FLAG_ACK_BIT) &&
	       !(control & (control - 1));
}

/* Whether the length in an IP header is right. It is 0 in TCP segments of more than 64 KiB (BIG TCP). */
static __always_inline bool is_length(__be16 field, __u32 length, __u8 protocol)
{
	return bpf_ntohs(field) == length || (!field && length > 0xffff && protocol == IPPROTO_TCP);
}

/* Whether the IP header needs no decision: no options, no fragment, the TTL does not expire. */
static __always_inline bool is_plain4(const struct iphdr *ip, __u32 length)
{
	return *(const __u8 *)ip == 0x45 && ip->ttl > 1 &&
	       !(ip->frag_off & bpf_htons(IP_MORE_FRAGMENTS | IP_FRAGMENT_OFFSET)) &&
	       is_length(ip->tot_len, length - L3_OFFSET, ip->protocol);
}

static __always_inline bool is_plain6(const struct ipv6hdr *ip, __u32 length)
{
	return *(const __u8 *)ip >> 4 == 6 && ip->hop_limit > 1 &&
	       is_length(ip->payload_len, length - L4_OFFSET6, ip->nexthdr);
}

/* Whether the entry was validated recently, under the current policy and endpoints. */
static __always_inline bool is_current(const struct ct_entry *entry)
{
	const struct config *config = config_get();
	const __u32 *epoch = epoch_get();

	return config && epoch && entry->stamp == ct_stamp() && entry->generation == config->generation &&
	       entry->epoch == *epoch && config->trace_level < TRACE_MAX;
}

/* A connection, with the ends of this packet. */
struct fast {
	struct ct_entry *entry;
	const struct ct_end *from;
	const struct ct_end *to;
	struct tuple tuple;
	__u8 headers;	/* length of all headers */
	__u8 tcp_flags; /* 0 for UDP */
	bool reply;
	bool upstream;
};

/* Returns whether the packet belongs to a connection for which the fast path is possible, and fills `fast`. */
static __always_inline bool fast_find(struct fast *fast, bool upstream)
{
	struct ct_entry *entry;
	struct ct_key key;
	bool high = ct_key_of(&fast->tuple, &key);

	fast->upstream = key.upstream = upstream;
	entry = bpf_map_lookup_elem(&weir_ct, &key);
	if (!entry || !is_current(entry))
		return false;
	fast->entry = entry;
	fast->from = high ? &entry->high : &entry->low;
	fast->to = high ? &entry->low : &entry->high;
	fast->reply = high != (entry->flags & CT_INITIATOR_HIGH);
	return true;
}

/* Returns the identity of the packet's source. */
static __always_inline __u32 fast_identity(const struct fast *fast)
{
	return fast->reply ? fast->entry->destination_identity : fast->entry->source_identity;
}

/* Whether the packet changes its entry: it opens or closes, is the first reply, or the answer to it. */
static __always_inline bool fast_changes(const struct fast *fast)
{
	const struct ct_entry *entry = fast->entry;

	if ((fast->tcp_flags & TCP_CONTROL_BITS) || ct_is_finished(entry))
		return true;
	return entry->flags & CT_REPLIED ? !entry->answered && (!fast->reply || fast->tcp_flags) : fast->reply;
}

static __always_inline __u32 proxy_device(void)
{
	const struct config *config = config_get();

	return config ? config->proxy : 0;
}

/* Whether the packet is from a client to the backend of a service. */
static __always_inline bool fast_is_request(const struct fast *fast)
{
	return fast->entry->backend && !fast->reply;
}

/* Finds the connection of a packet to a service, and replaces the destination in `fast` by the backend. */
static __noinline bool fast_find_balanced(struct fast *fast)
{
	const struct nat_key key = nat_key_of(&fast->tuple);
	const struct nat_entry *chosen = bpf_map_lookup_elem(&weir_balance, &key);

	if (!chosen)
		return false;
	fast->tuple.destination = chosen->address;
	fast->tuple.destination_port = chosen->port;
	return fast_find(fast, false) && fast_is_request(fast) && fast->entry->frontend_port == key.local_port &&
	       addr_equal(&fast->entry->frontend, &key.local);
}

/* Finds the connection of a packet that a container of this host or the proxy has sent, on either leg. */
static __always_inline bool fast_find_local(struct __sk_buff *skb, struct fast *fast)
{
	/* a packet to the backend's own address belongs to another connection with the same ports */
	if (fast_find(fast, false) && fast->from->ifindex == skb->ifindex)
		return !fast_is_request(fast);
	if (!fast->tcp_flags)
		return false;
	if (proxy_device() && fast_find(fast, true) && fast->from->ifindex == skb->ifindex)
		return true;
	return fast_find_balanced(fast) && fast->from->ifindex == skb->ifindex;
}

/* Whether the frame is from the end of the connection to its gateway or its peer. The proxy has one gateway for all slots. */
static __always_inline bool fast_is_local(struct __sk_buff *skb, const struct ethhdr *eth, const struct fast *fast)
{
	const struct addr *destination = fast_is_request(fast) ? &fast->entry->frontend : &fast->tuple.destination;

	return mac_equal(eth->h_source, fast->from->mac) &&
	       (hop_accept(skb, eth, destination) || mac_equal(eth->h_dest, fast->from->gateway_mac) ||
		skb->ifindex == proxy_device());
}

/*
 * Reads the addresses and ports of an IPv4 frame. Returns false if the packet needs the slow path.
 */
static __always_inline bool fast_parse4(struct __sk_buff *skb, struct fast *fast)
{
	const struct iphdr *ip = (void *)(long)skb->data + L3_OFFSET;
	const struct tcphdr *tcp = (void *)(long)skb->data + L4_OFFSET4;

	if ((void *)(long)skb->data + FAST_HEADERS4 > (void *)(long)skb->data_end || !is_plain4(ip, skb->len) ||
	    !is_plain(ip->protocol, tcp, L4_OFFSET4, skb->len))
		return false;
	fast->tuple = (struct tuple){
		.source = addr_from4(ip->saddr),
		.destination = addr_from4(ip->daddr),
		.source_port = tcp->source,
		.destination_port = tcp->dest,
		.protocol = ip->protocol,
	};
	fast->headers = L4_OFFSET4 + (ip->protocol == IPPROTO_TCP ? tcp->doff * 4 : sizeof(struct udphdr));
	fast->tcp_flags = ip->protocol == IPPROTO_TCP ? tcp_flags_of(tcp) : 0;
	return true;
}

/* The same for IPv6. */
static __always_inline bool fast_parse6(struct __sk_buff *skb, struct fast *fast)
{
	const struct ipv6hdr *ip = (void *)(long)skb->data + L3_OFFSET;
	const struct tcphdr *tcp = (void *)(long)skb->data + L4_OFFSET6;

	if ((void *)(long)skb->data + FAST_HEADERS6 > (void *)(long)skb->data_end || !is_plain6(ip, skb->len) ||
	    !is_plain(ip->nexthdr, tcp, L4_OFFSET6, skb->len))
		return false;
	fast->tuple = (struct tuple){
		.source = addr_from6(&ip->saddr),
		.destination = addr_from6(&ip->daddr),
		.source_port = tcp->source,
		.destination_port = tcp->dest,
		.protocol = ip->nexthdr,
	};
	fast->headers = L4_OFFSET6 + (ip->nexthdr == IPPROTO_TCP ? tcp->doff * 4 : sizeof(struct udphdr));
	fast->tcp_flags = ip->nexthdr == IPPROTO_TCP ? tcp_flags_of(tcp) : 0;
	/* an IPv6 header with IPv4-mapped addresses must not match the entry of an IPv4 connection */
	return !addr_is4(&fast->tuple.source);
}

static __always_inline bool fast_parse(struct __sk_buff *skb, struct fast *fast)
{
	if (skb->vlan_present)
		return false;
	if (skb->protocol == bpf_htons(ETH_P_IP))
		return fast_parse4(skb, fast);
	return skb->protocol == bpf_htons(ETH_P_IPV6) && fast_parse6(skb, fast);
}

/* Counts a packet that the fast path forwards. Most packets only add bytes to an edge that exists. */
static __noinline int fast_count(const struct fast *fast, __u32 length)
{
	__u32 change = fast->reply ? EDGE_RECEIVED : EDGE_SENT;
	struct ct_entry *entry = fast->entry;
	struct edge_count *count;
	struct context *context;
	struct edge_key key;

	if (fast->upstream || !edge_counts(entry))
		return 0;
	if (fast->reply)
		change |= edge_answer(entry, fast->tcp_flags);
	edge_key_of(&fast->tuple, entry, fast->reply, &key);
	key.flags |= turn_get() & EDGE_ODD;
	count = bpf_map_lookup_elem(&weir_traffic, &key);
	if (count) {
		edge_add(count, change, length);
		return 0;
	}
	context = context_get();
	if (!context)
		return 0;
	context->scratch.edge = key;
	return traffic_add(change, length);
}

static __always_inline int fast_deliver(struct __sk_buff *skb, struct ethhdr *eth, const struct ct_end *to,
					enum policy_direction direction)
{
	mac_copy(eth->h_dest, to->mac);
	mac_copy(eth->h_source, to->gateway_mac);
	metric_count(0, direction, skb->len);
	return bpf_redirect_peer(to->ifindex, 0);
}

/* Sends a packet to a container of another host. Returns the tc action, or FAST_MISS. */
static __noinline int fast_leave(struct __sk_buff *skb, const struct fast *fast)
{
	const struct node *node = bpf_map_lookup_elem(&weir_node, &fast->entry->node);
	const __u32 length = skb->len;
	int action;

	if (!node || (skb->gso_size ? fast->headers + skb->gso_size : length) - L3_OFFSET > node->mtu)
		return FAST_MISS;
	if (!(fast->entry->path & CT_ON_LINK))
		ttl_decrement(skb, skb->protocol == bpf_htons(ETH_P_IPV6));
	action = node_send(skb, node, fast_identity(fast));
	if (action < 0)
		return TC_ACT_SHOT;
	metric_count(0, DIRECTION_EGRESS, length);
	return action;
}

/* Leaves a packet for the world to the stack. Returns the tc action, or FAST_MISS. */
static __always_inline int fast_hand_over(struct __sk_buff *skb, const struct fast *fast)
{
	const __u32 l4 = skb->protocol == bpf_htons(ETH_P_IP) ? L4_OFFSET4 : L4_OFFSET6;
	struct ct_entry *entry = fast->entry;
	__be32 acknowledged;

	if (!(entry->flags & CT_REPLIED))
		return FAST_MISS;
	/* as in `ct_number` */
	if (fast->tcp_flags &&
	    !bpf_skb_load_bytes(skb, l4 + offsetof(struct tcphdr, ack_seq), &acknowledged, sizeof(acknowledged)))
		entry->expected = bpf_ntohl(acknowledged);
	metric_count(0, DIRECTION_EGRESS, skb->len);
	return TC_ACT_OK;
}

/* Initializes the context. As a global function, it is verified once. */
__noinline int fast_begin(void)
{
	return context_reset(DIRECTION_EGRESS) != 0;
}

/*
 * Updates the entry of a TCP connection that opens or closes, and emits the event. Both sides are taken from the entry.
 * Returns false if the packet needs the slow path. Not inlined, so that its variables are not on the stack during the delivery.
 */
static __noinline bool fast_advance(struct __sk_buff *skb, const struct fast *fast)
{
	struct context *context = context_get();
	struct ct_entry *entry = fast->entry;

	if (!context || !fast->tcp_flags || !fast->to->ifindex || !fast_begin())
		return false;
	context->frame.ifindex = skb->ifindex;
	context->frame.length = skb->len;
	context->packet.tuple = fast->tuple;
	context->packet.source = fast->tuple.source;
	context->packet.destination = fast->tuple.destination;
	context->packet.protocol = IPPROTO_TCP;
	context->packet.tcp_flags = fast->tcp_flags;
	context->l7.upstream = fast->upstream;
	context->l7.from_proxy = context->frame.ifindex == context->config.proxy;
	context->ct.reply = fast->reply;
	context->ct.state = fast->reply ? CT_REPLY : CT_ESTABLISHED;
	initiator_of(context)->identity = entry->source_identity;
	initiator_of(context)->endpoint = entry->source_endpoint;
	responder_of(context)->identity = entry->destination_identity;
	responder_of(context)->endpoint = entry->destination_endpoint;
	if (entry->backend) {
		context->service.frontend = entry->frontend;
		context->service.frontend_port = entry->frontend_port;
		context->service.backend = entry->backend;
		context->service.is_virtual = true;
	}
	if (ct_transition(entry, context, true)) {
		context->ct.expires = entry->expires = context_tick(context) + ct_lifetime(IPPROTO_TCP, entry);
		context->ct.replied = entry->flags & CT_REPLIED;
		context->ct.stamped = true;
		balance_track(context);
	}
	trace_send(context, TRACE_TO_ENDPOINT);
	return true;
}

/* Sends a packet of a container or the proxy. Returns the tc action, or FAST_MISS. */
static __always_inline int fast_send(struct __sk_buff *skb, struct ethhdr *eth, const struct fast *fast)
{
	if (fast->entry->path & CT_STACK)
		return fast_hand_over(skb, fast);
	if (!fast->to->ifindex)
		return fast->entry->path & CT_AWAY ? fast_leave(skb, fast) : FAST_MISS;
	if (!(fast->entry->path & CT_ON_LINK) || fast_is_request(fast))
		ttl_decrement(skb, skb->protocol == bpf_htons(ETH_P_IPV6));
	return fast_deliver(skb, eth, fast->to, DIRECTION_EGRESS);
}

/* Replaces the service by its backend in a request, and the reverse in a reply. Returns 0 or a drop reason. */
static __noinline int fast_translate(struct __sk_buff *skb, const struct fast *fast)
{
	const bool is6 = skb->protocol == bpf_htons(ETH_P_IPV6), reply = fast->reply;
	const struct ct_entry *entry = fast->entry;
	struct rewrite rewrite = {
		.old_address = reply ? fast->tuple.source : entry->frontend,
		.new_address = reply ? entry->frontend : fast->tuple.destination,
		.old_port = reply ? fast->tuple.source_port : entry->frontend_port,
		.new_port = reply ? entry->frontend_port : fast->tuple.destination_port,
		.is_source = reply,
	};
	const int reason = is6 ? rewrite_address6(skb, &rewrite, L3_OFFSET, reply) : rewrite_own4(skb, &rewrite);
	struct l4_fields fields;

	l4_fields_of(IPPROTO_TCP, is6 ? L4_OFFSET6 : L4_OFFSET4, &fields);
	return reason ? reason : rewrite_transport(skb, &fields, &rewrite);
}

/* Returns the tc action, or FAST_MISS if the packet needs the slow path. The packet is unchanged then. */
static __noinline int fast_forward(struct __sk_buff *skb)
{
	struct ethhdr *eth;
	struct fast fast;
	__u32 length;
	int action;

	if (!fast_parse(skb, &fast) || !fast_find_local(skb, &fast))
		return FAST_MISS;
	eth = HEADER_AT(skb, 0, struct ethhdr);
	if (!eth || !fast_is_local(skb, eth, &fast))
		return FAST_MISS;
	if (fast_changes(&fast) && !fast_advance(skb, &fast))
		return FAST_MISS;
	length = skb->len;
	action = fast_send(skb, eth, &fast);
	if (action == FAST_MISS)
		return action;
	fast_count(&fast, length);
	return fast.entry->backend && fast_translate(skb, &fast) ? TC_ACT_SHOT : action;
}

/* Returns the identity that the source's packets have in a tunnel. Another cluster has its own numbers. */
static __always_inline __u32 fast_announced(const struct fast *fast)
{
	const __u32 identity = fast_identity(fast);
	const struct ipcache_entry *entry;

	if (identity < IDENTITY_MESH)
		return identity;
	entry = ipcache_lookup(&fast->tuple.source);
	return entry ? entry->announced : 0;
}

/*
 * Delivers a packet that another host has sent, as the host at `sender`, in a tunnel with this identity, or without a tunnel
 * if it is 0. Returns the tc action, or FAST_MISS if the packet needs the slow path.
 */
static __noinline int fast_receive(struct __sk_buff *skb, const struct addr *sender, __u32 identity)
{
	struct ethhdr *eth;
	struct fast fast;

	if (!fast_parse(skb, &fast) || !fast_find(&fast, false))
		return FAST_MISS;
	eth = HEADER_AT(skb, 0, struct ethhdr);
	if (!eth || fast_changes(&fast) || !fast.to->ifindex || !(fast.entry->path & CT_AWAY) ||
	    !addr_equal(&fast.entry->node, sender))
		return FAST_MISS;
	if (identity && identity != fast_announced(&fast))
		return FAST_MISS;
	fast_count(&fast, skb->len);
	return fast_deliver(skb, eth, fast.to, DIRECTION_INGRESS);
}

/* Returns whether a packet that the stack forwards from the world may enter its container. */
static __noinline bool fast_enter(struct __sk_buff *skb)
{
	struct fast fast;

	if (!skb->ingress_ifindex || !fast_parse(skb, &fast) || !fast_find(&fast, false) ||
	    !(fast.entry->path & CT_STACK) || fast.to->ifindex != skb->ifindex || fast_changes(&fast) ||
	    (skb->priority == STACK_PUBLISHED) != ((fast.entry->flags & CT_SERVICE) && !fast.reply))
		return false;
	fast_count(&fast, skb->len);
	metric_count(0, DIRECTION_INGRESS, skb->len);
	return true;
}
