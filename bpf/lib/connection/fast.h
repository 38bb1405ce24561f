/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The fast path forwards packets of established connections, which are most packets. The slow path looks up the device,
 * the destination and the connection for each packet, although the results rarely change. So it stores in the
 * connection's entry what a delivery needs: the devices and MAC addresses of both ends. The fast path then needs one
 * hash lookup, or three for a packet to a service with a backend on this host. The code is short because it often runs
 * with cold caches.
 *
 * An entry is used only while three of its numbers are current (`is_current`): the generation, which changes with the
 * policy; the epoch, which changes with endpoints, devices and services; and the stamp, a coarse clock that changes
 * every 32 to 320 ms. The slow path also decides which connections qualify: it stores no devices for the others
 * (`ct_stamp_entry`). Any other packet, such as a fragment, a DNS query or a first SYN, gets FAST_MISS and takes the
 * slow path unchanged.
 *
 * Example: web (10.210.0.2) has a connection to db (10.210.0.3:5432). `fast_forward` finds its entry, checks that the
 * segment came from web's device and MAC address, writes db's MAC addresses, and redirects the segment into db's
 * network namespace. After `weir policy import`, the entry has an old generation. The next segment takes the slow path,
 * where policy decides again, and the following ones use the fast path if the connection is still allowed.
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

/*
 * Whether the fast path can handle the L4 header: it is not DNS, and is UDP, or TCP with ACK and at most one of SYN,
 * FIN and RST.
 */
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

/* Whether the fast path can handle the IP header: it has no options, is no fragment, and its TTL does not expire. */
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

/* A packet on the fast path, with its connection. `from` and `to` are the ends in the direction of this packet. */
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

/*
 * Looks up the connection of `fast->tuple`, and fills the rest of `fast`. `upstream` selects the L7 proxy's connection
 * to the server. Returns false if there is no current entry.
 */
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

/*
 * Whether the packet changes the state of its connection (state.h): it has SYN, FIN or RST, follows both FINs, is the
 * first reply, or is the first packet that continues the connection after a reply.
 */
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
	return fast_find(fast, /* upstream */ false) && fast_is_request(fast) &&
	       fast->entry->frontend_port == key.local_port && addr_equal(&fast->entry->frontend, &key.local);
}

/*
 * Finds the connection of a packet that a container of this host or the L7 proxy has sent. It tries the packet's own
 * addresses first, and for TCP then the proxy's upstream leg and a service's backend. The packet must come from the
 * device that the entry has for its sender, which rules out spoofed source addresses.
 */
static __always_inline bool fast_find_local(struct __sk_buff *skb, struct fast *fast)
{
	/*
	 * If the client opened this connection through a service, a packet to the backend's own address is not part of
	 * it.
	 */
	if (fast_find(fast, /* upstream */ false) && fast->from->ifindex == skb->ifindex)
		return !fast_is_request(fast);
	if (!fast->tcp_flags)
		return false;
	if (proxy_device() && fast_find(fast, /* upstream */ true) && fast->from->ifindex == skb->ifindex)
		return true;
	return fast_find_balanced(fast) && fast->from->ifindex == skb->ifindex;
}

/*
 * Whether the frame has the sender's MAC address as its source, and that of its gateway or its peer as its destination.
 * The destination is not checked for the L7 proxy, which uses one gateway address for all its listeners.
 */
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

/* Reads the addresses and ports of an IPv6 frame. Returns false if the packet needs the slow path. */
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

/*
 * Adds a forwarded packet to the traffic counters (traffic.h). Usually the counter for this client and server exists
 * already, and the context is not needed.
 */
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

/* Redirects a packet into the network namespace of a container or the L7 proxy. Returns the tc action. */
static __always_inline int fast_deliver(struct __sk_buff *skb, struct ethhdr *eth, const struct ct_end *to,
					enum policy_direction direction)
{
	mac_copy(eth->h_dest, to->mac);
	mac_copy(eth->h_source, to->gateway_mac);
	metric_count(/* reason */ 0, direction, skb->len);
	return bpf_redirect_peer(to->ifindex, 0);
}

/* Sends a packet to a container of another host. Returns the tc action, or FAST_MISS. */
static __noinline int fast_leave(struct __sk_buff *skb, const struct fast *fast)
{
	const struct node *node = bpf_map_lookup_elem(&weir_node, &fast->entry->node);
	const __u32 length = skb->len;
	int action;

	/* The slow path handles a packet, or a segment of it, that exceeds the MTU of the path. */
	if (!node || (skb->gso_size ? fast->headers + skb->gso_size : length) - L3_OFFSET > node->mtu)
		return FAST_MISS;
	if (!(fast->entry->path & CT_ON_LINK))
		ttl_decrement(skb, skb->protocol == bpf_htons(ETH_P_IPV6));
	action = node_send(skb, node, fast_identity(fast));
	if (action < 0)
		return TC_ACT_SHOT;
	metric_count(/* reason */ 0, DIRECTION_EGRESS, length);
	return action;
}

/* Passes a packet for the world to the host's stack. Returns the tc action, or FAST_MISS. */
static __always_inline int fast_hand_over(struct __sk_buff *skb, const struct fast *fast)
{
	const __u32 l4 = skb->protocol == bpf_htons(ETH_P_IP) ? L4_OFFSET4 : L4_OFFSET6;
	struct ct_entry *entry = fast->entry;
	__be32 acknowledged;

	if (!(entry->flags & CT_REPLIED))
		return FAST_MISS;
	/* Store the acknowledged sequence number, as `ct_number` does. Resets from outside are checked against it. */
	if (fast->tcp_flags &&
	    !bpf_skb_load_bytes(skb, l4 + offsetof(struct tcphdr, ack_seq), &acknowledged, sizeof(acknowledged)))
		entry->expected = bpf_ntohl(acknowledged);
	metric_count(/* reason */ 0, DIRECTION_EGRESS, skb->len);
	return TC_ACT_OK;
}

/* Initializes the context. As a global function, it is verified once. */
__noinline int fast_begin(void)
{
	return context_reset(DIRECTION_EGRESS) != 0;
}

/*
 * Updates the entry of a TCP connection that opens or closes, and emits the event. The identities and endpoints of both
 * ends are taken from the entry. Returns false if the packet needs the slow path. Not inlined, so that its variables
 * are not on the stack during the delivery.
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
	if (ct_transition(entry, context, /* fresh */ true)) {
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

/*
 * Forwards a packet of a container or the L7 proxy. Returns the tc action, or FAST_MISS if the packet needs the slow
 * path. The packet is unchanged then.
 */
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
 * Delivers a packet from the host with the address `sender`. `identity` is the identity in the tunnel header, or 0 if
 * the packet came without a tunnel. Returns the tc action, or FAST_MISS if the packet needs the slow path.
 */
static __noinline int fast_receive(struct __sk_buff *skb, const struct addr *sender, __u32 identity)
{
	struct ethhdr *eth;
	struct fast fast;

	if (!fast_parse(skb, &fast) || !fast_find(&fast, /* upstream */ false))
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

/*
 * Returns whether a packet that the stack forwards from the world may enter its container. False means that the slow
 * path must decide. STACK_PUBLISHED is netfilter's tag for a packet to a published port, and must agree with the entry.
 */
static __noinline bool fast_enter(struct __sk_buff *skb)
{
	struct fast fast;

	if (!skb->ingress_ifindex || !fast_parse(skb, &fast) || !fast_find(&fast, /* upstream */ false) ||
	    !(fast.entry->path & CT_STACK) || fast.to->ifindex != skb->ifindex || fast_changes(&fast))
		return false;
	/* Packets from a flowtable have no tag (`published_is_open`). */
	if (is_stack_tag(skb->priority) &&
	    (skb->priority == STACK_PUBLISHED) != ((fast.entry->flags & CT_SERVICE) && !fast.reply))
		return false;
	fast_count(&fast, skb->len);
	metric_count(/* reason */ 0, DIRECTION_INGRESS, skb->len);
	return true;
}
