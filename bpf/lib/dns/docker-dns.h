/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Docker's DNS server has an address in the network namespace of each container. It may forward queries from the host's
 * network namespace, where the datapath does not see them. The agent then opens sockets in the container's namespace, and
 * these programs send the container's queries there.
 */
#pragma once
#include <linux/if_ether.h>
#include <linux/ip.h>
#include "../packet/addr.h"

#define DOCKER_DNS_ADDRESS bpf_htonl(0x7f00000b) /* 127.0.0.11 */
#define DOCKER_DNS_PORT bpf_htons(53)
/* Of the agent's sockets. Clients never get a port this low at random, and no service uses it. */
#define AGENT_DNS_ADDRESS bpf_htonl(0x7f00000c) /* 127.0.0.12 */
#define AGENT_DNS_PORT bpf_htons(253)
#define AGENT_DNS_MARK 0x7765

/* The agent's sockets in containers. Only the agent can add one, and the kernel removes it when the socket is closed. */
struct {
	__uint(type, BPF_MAP_TYPE_SK_STORAGE);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, int);
	__type(value, __u32); /* not used */
} weir_agent_socket SEC(".maps");

/* Whether the agent takes the queries of this socket. It does while it has a socket for them. */
static __always_inline bool docker_dns_is_replaced(struct bpf_sock_addr *ctx)
{
	struct bpf_sock_tuple tuple = {
		.ipv4 = { .daddr = AGENT_DNS_ADDRESS, .dport = AGENT_DNS_PORT },
	};
	struct bpf_sock *socket = ctx->sk;
	bool is_agent;

	if (!socket || bpf_sk_storage_get(&weir_agent_socket, socket, 0, 0))
		return false;
	socket = bpf_sk_lookup_udp(ctx, &tuple, sizeof(tuple.ipv4), BPF_F_CURRENT_NETNS, 0);
	if (!socket)
		return false;
	is_agent = bpf_sk_storage_get(&weir_agent_socket, socket, 0, 0);
	bpf_sk_release(socket);
	return is_agent;
}

/*
 * Replaces the address of Docker's DNS server by that of the agent's socket. Returns whether it did. The port does not
 * matter: Docker listens on a random one, to which it redirects port 53.
 */
static __always_inline bool docker_dns_replace(struct bpf_sock_addr *ctx, struct addr *address, __be16 *port)
{
	if (address->word[3] != DOCKER_DNS_ADDRESS || !addr_is4(address) || !docker_dns_is_replaced(ctx))
		return false;
	address->word[3] = AGENT_DNS_ADDRESS;
	*port = AGENT_DNS_PORT;
	return true;
}

/* Restores the address of Docker's DNS server, which the container has queried. Returns whether it did. */
static __always_inline bool docker_dns_restore(struct addr *address, __be16 *port)
{
	if (address->word[3] != AGENT_DNS_ADDRESS || *port != AGENT_DNS_PORT || !addr_is4(address))
		return false;
	address->word[3] = DOCKER_DNS_ADDRESS;
	*port = DOCKER_DNS_PORT;
	return true;
}

/*
 * Marks packets of the agent on the loopback device of a container. No socket option sets this field, and packets that
 * skip this program do not have the mark.
 */
static __always_inline void docker_dns_mark(struct __sk_buff *skb)
{
	struct bpf_sock *socket = skb->sk;

	socket = socket ? bpf_sk_fullsock(socket) : 0;
	skb->tc_index = socket && bpf_sk_storage_get(&weir_agent_socket, socket, 0, 0) ? AGENT_DNS_MARK : 0;
}

/* Whether a packet on the loopback device goes to Docker's DNS server and is not from the agent. */
static __always_inline bool docker_dns_is_bypass(struct __sk_buff *skb)
{
	__be32 destination = 0;

	bpf_skb_load_bytes(skb, ETH_HLEN + offsetof(struct iphdr, daddr), &destination, sizeof(destination));
	return skb->protocol == bpf_htons(ETH_P_IP) && destination == DOCKER_DNS_ADDRESS &&
	       skb->tc_index != AGENT_DNS_MARK;
}
