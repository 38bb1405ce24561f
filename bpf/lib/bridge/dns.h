/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Leads the DNS queries of containers on Docker's bridges through the resolver (dns/dns-proxy.h). The host reaches servers
 * that Docker or its firewall closes for a container. So the resolver forwards a query with the container's address, and it
 * enters the bridge at the container's port. The answer is taken there, so the container can neither see nor forge it.
 *
 * These packets have no entry in the connection table. The resolver has applied the rules of client and server, and its
 * socket shows which packets are its own.
 */
#pragma once
#include "../dns/dns-proxy.h"
#include "proxy.h"

/* Whether a container's frame goes where the resolver's query would go, and not to a router of the container's choice. */
static __noinline int query_is_direct(struct __sk_buff *skb)
{
	const struct context *context = context_get();
	const struct endpoint *client = context ? bpf_map_lookup_elem(&weir_bridged, &context->packet.source) : 0;
	const struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);

	return context && client && eth && mac_equal(eth->h_dest, next_mac(client, &context->packet.destination));
}

/* Whether a frame is for a container or the gateway. Otherwise the client still has the MAC address of a server that has stopped. */
static __noinline int query_has_router(struct __sk_buff *skb)
{
	const struct device *port = port_get(skb->ifindex);
	const struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);

	return port && eth && (mac_equal(eth->h_dest, port->endpoint.gateway_mac) || port_with_mac(port, eth->h_dest));
}

/* Delivers a query to the resolver if rules or block lists need that. Returns 0, a drop reason or DNS_NOT_ANSWERED. */
static __always_inline int port_dns(struct __sk_buff *skb, struct context *context)
{
	int reason;

	if (!is_dns(&context->packet) && !is_dns_stream(&context->packet))
		return DNS_NOT_ANSWERED;
	if (!proxy_is_required(context)) {
		if (!proxy_filters(context) || !proxy_may_be_query(skb))
			return DNS_NOT_ANSWERED;
	} else if (!query_is_direct(skb)) {
		/* The resolver must neither bypass a VPN gateway nor trust its answers. In audit mode, the query passes. */
		if (port_is_open(skb->ifindex, DIRECTION_EGRESS) && !proxy_filters(context))
			return DNS_NOT_ANSWERED;
		return query_has_router(skb) ? DROP_NOT_ROUTABLE : DROP_STALE_OR_UNROUTABLE;
	} else if (context->destination.identity == IDENTITY_HOST) {
		/* The resolver does not know which container is behind a port that Docker publishes. */
		reason = published_decide();
		if (reason)
			return reason;
	}
	reason = proxy_require(skb);
	if (reason != PROXY_RESOLVER)
		return reason ? reason : DNS_NOT_ANSWERED;
	bpf_skb_change_type(skb, PACKET_HOST);
	return proxy_deliver(skb, context);
}

/* Whether the packet belongs to a query that the resolver forwards. `is_answer` says that it is from the server. */
static __noinline int query_is_forwarded(struct __sk_buff *skb, __u32 is_answer)
{
	const struct context *context = context_get();
	struct bpf_sock_tuple tuple = {};
	const struct addr *server, *client;
	__u32 zero = 0, size = sizeof(tuple.ipv4);
	const struct proxy *proxy;
	const struct tuple *flow;
	struct bpf_sock *socket;
	__be16 port;

	if (!context)
		return false;
	flow = &context->packet.tuple;
	port = is_answer ? flow->destination_port : flow->source_port;
	if ((is_answer ? flow->source_port : flow->destination_port) != bpf_htons(DNS_PORT) ||
	    port == bpf_htons(DNS_PORT))
		return false;
	proxy = bpf_map_lookup_elem(&weir_proxy, &zero);
	if (!proxy || !proxy->ifindex)
		return false;
	server = is_answer ? &flow->source : &flow->destination;
	client = is_answer ? &flow->destination : &flow->source;
	if (context->packet.is6) {
		__builtin_memcpy(tuple.ipv6.saddr, server, sizeof(*server));
		__builtin_memcpy(tuple.ipv6.daddr, client, sizeof(*client));
		tuple.ipv6.sport = bpf_htons(DNS_PORT);
		tuple.ipv6.dport = port;
		size = sizeof(tuple.ipv6);
	} else {
		tuple.ipv4.saddr = server->word[3];
		tuple.ipv4.daddr = client->word[3];
		tuple.ipv4.sport = bpf_htons(DNS_PORT);
		tuple.ipv4.dport = port;
	}
	if (flow->protocol == IPPROTO_TCP)
		socket = bpf_skc_lookup_tcp(skb, &tuple, size, proxy->netns, 0);
	else
		socket = flow->protocol == IPPROTO_UDP ? bpf_sk_lookup_udp(skb, &tuple, size, proxy->netns, 0) : 0;
	if (!socket)
		return false;
	bpf_sk_release(socket);
	fragment_store(&context->packet, &context->packet.destination, flow->destination_port);
	return true;
}

/* Delivers a server's answer from the client's port to the resolver. Returns 0 or a drop reason. */
static __noinline int answer_take(struct __sk_buff *skb)
{
	struct context *context = context_get();
	struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);
	const struct proxy *proxy;
	__u32 zero = 0;

	proxy = bpf_map_lookup_elem(&weir_proxy, &zero);
	if (!context || !proxy || !eth)
		return DROP_INVALID;
	/* A container has sent it with another address than its own. */
	if (skb->tc_index == ORIGIN_ROUTED || skb->tc_index == ORIGIN_UNCHECKED)
		return DROP_INVALID_SOURCE_IP;
	mac_copy(eth->h_dest, proxy->mac);
	context->outcome.action = bpf_redirect(proxy->ifindex, 0);
	return 0;
}
