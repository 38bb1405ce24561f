/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The gate for DNS. A new container on one of Docker's bridges waits behind a table of nftables until it has its rules
 * (features/bridges/gate.ts). But its queries to 127.0.0.11 never cross the bridge, and Docker may forward them from the
 * host. This program runs for every socket, so it covers a container before the agent knows of it. It drops those
 * queries until weir's filters are on the container's loopback device (lib/dns/resolver.h).
 *
 * No helper tells whether a network namespace has a waiting port, so the program reads the kernel's list of devices.
 * libbpf finds the offsets in the kernel's BTF. It is an object of its own, because some kernels have none.
 *
 * Example: the container has lo and eth0. The peer of eth0 is veth1a2b3c4 on this host, which is not in the group of
 * admitted ports, so the query is dropped. A container on a macvlan, or inside Docker in Docker, has no such peer.
 */
#include <stdbool.h>
#include <stddef.h>
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/ip.h>
#include <bpf/bpf_core_read.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>
#include "lib/dns/marks.h"

char _license[] SEC("license") = "Dual BSD/GPL";

#define NAME_SIZE 16
#define PORT_NAME_LENGTH 11
/* A namespace begins with a device for each loaded kind of tunnel, such as sit0. */
#define DEVICES_MAX 32
#define NETDEV_ALIGN 32

enum { PACKET_DROP, PACKET_PASS };

/* The kernel's types, with only the fields that are read here. */
#pragma clang attribute push(__attribute__((preserve_access_index)), apply_to = record)
struct list_head {
	struct list_head *next;
};
struct net {
	struct list_head dev_base_head;
	struct ns_common {
		unsigned int inum;
	} ns;
};
struct net_device {
	char name[NAME_SIZE];
	struct list_head dev_list;
	const void *rtnl_link_ops;
	int group;
	struct {
		struct net *net;
	} nd_net;
};
struct sock_common {
	struct {
		struct net *net;
	} skc_net;
};
#pragma clang attribute pop

/* @map inode of the host's network namespace → the link group of admitted ports | agent | until the gate is written */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} weir_gate_host SEC(".maps");

/* @map names of ports that look like Docker's, but are on other bridges | agent | until the gate is written */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 8192);
	__type(key, char[NAME_SIZE]);
	__type(value, __u32); /* not used */
} weir_gate_skip SEC(".maps");

/* Returns the other end of a veth pair, which is the first field of the driver's data behind the device. Else NULL. */
static __always_inline struct net_device *peer_of(struct net_device *device)
{
	const __u32 size = (bpf_core_type_size(struct net_device) + NETDEV_ALIGN - 1) & -NETDEV_ALIGN;
	const void *kind = BPF_CORE_READ(device, rtnl_link_ops);
	struct net_device *peer = 0;

	bpf_probe_read_kernel(&peer, sizeof(peer), (const char *)device + size);
	return kind && BPF_CORE_READ(peer, rtnl_link_ops) == kind ? peer : 0;
}

/* Whether a name of PORT_NAME_LENGTH characters is "veth" and hex digits. */
static __always_inline bool is_port_name(const char *name)
{
	if (name[0] != 'v' || name[1] != 'e' || name[2] != 't' || name[3] != 'h')
		return false;
	for (int i = 4; i < PORT_NAME_LENGTH; i++)
		if ((__u8)(name[i] - '0') > 9 && (__u8)(name[i] - 'a') > 5)
			return false;
	return true;
}

/* Whether the table of nftables holds a device back. */
static __always_inline bool is_waiting(struct net_device *port)
{
	const __u32 inode = BPF_CORE_READ(port, nd_net.net, ns.inum);
	const __u32 *admitted = bpf_map_lookup_elem(&weir_gate_host, &inode);
	char name[NAME_SIZE] = {};

	return admitted && (__u32)BPF_CORE_READ(port, group) != *admitted &&
	       bpf_core_read_str(name, sizeof(name), &port->name) == PORT_NAME_LENGTH + 1 && is_port_name(name) &&
	       !bpf_map_lookup_elem(&weir_gate_skip, name);
}

static __always_inline bool has_waiting_port(struct net *net)
{
	const __u32 offset = bpf_core_field_offset(struct net_device, dev_list);
	struct list_head *head = &net->dev_base_head, *entry = head;
	struct net_device *port;

	for (int i = 0; i < DEVICES_MAX; i++) {
		entry = BPF_CORE_READ(entry, next);
		if (entry == head)
			break;
		port = peer_of((void *)entry - offset);
		if (port && is_waiting(port))
			return true;
	}
	return false;
}

SEC("cgroup_skb/ingress")
int hold_queries(struct __sk_buff *skb)
{
	struct sock_common *socket = 0;
	struct bpf_sock *receiver;
	__be32 address = 0;

	if (skb->ifindex != 1 /* lo */ || skb->protocol != bpf_htons(ETH_P_IP))
		return PACKET_PASS;
	bpf_skb_load_bytes(skb, offsetof(struct iphdr, daddr), &address, sizeof(address));
	if (address != RESOLVER_ADDRESS || skb->tc_index == OWN_MARK || skb->tc_index == FILTERED_MARK)
		return PACKET_PASS;
	/* The verifier allows offsets only on a plain copy of the pointer. */
	receiver = skb->sk;
	bpf_probe_read_kernel(&socket, sizeof(socket), &receiver);
	return has_waiting_port(BPF_CORE_READ(socket, skc_net.net)) ? PACKET_DROP : PACKET_PASS;
}
