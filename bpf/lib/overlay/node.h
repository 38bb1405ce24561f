/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * What the BPF programs know about the other hosts of weir's cluster, so that containers of different hosts can reach
 * each other. The agent writes both maps.
 *
 * To send to a container of another host, the programs find the container in weir_ipcache, whose field `tunnel` has the
 * address of its host. weir_node maps that address to the path: uplink, MAC addresses and MTU. For received frames,
 * weir_node_mac maps the source MAC address back to the host's address. Fields named `own_` describe this host.
 */
#pragma once
#include <linux/if_ether.h>
#include "../packet/addr.h"

enum node_flag {
	NODE_NATIVE = 1,    /* gets packets of containers without a tunnel */
	NODE_ENCRYPTED = 2, /* no packet in the clear is sent to it or accepted from it */
	NODE_WIREGUARD = 4, /* gets packets through WireGuard, as `weir_wireguard` says */
};

struct node {
	__u32 ifindex; /* uplink on the same Ethernet segment; 0 = the host is not on one */
	__u32 mtu;     /* largest packet of a container that needs no fragmentation */
	__u8 mac[6];   /* of the host on the segment */
	__u8 own_mac[6];
	__u32 flags;	     /* enum node_flag */
	struct addr address; /* ends of the tunnel */
	struct addr own_address;
};

struct node_mac {
	__u8 mac[6];
	__u16 unused;
};

/*
 * @map address of another host → how to send to it: uplink, MAC addresses, MTU, and whether to use a tunnel or
 * encryption | agent | rebuilt
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	/*
	 * @limit cluster | other hosts to which this host can send the packets of containers | Containers on further
	 * hosts are not reachable.
	 */
	__uint(max_entries, 8192);
	__type(key, struct addr);
	__type(value, struct node);
} weir_node SEC(".maps");

/*
 * @map MAC address → the other host that has it, which identifies the sender of a packet without a tunnel (native
 * routing) | agent | rebuilt
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 8192);
	__type(key, struct node_mac);
	__type(value, struct addr);
} weir_node_mac SEC(".maps");

/*
 * Hosts of different clusters may have equal addresses. So a host of another cluster gets one in
 * fd77:6569:6d65:7368::/64, whose last 32 bits are the number of its WireGuard key.
 */
#define MESH_PREFIX0 bpf_htonl(0xfd776569)
#define MESH_PREFIX1 bpf_htonl(0x6d657368)

static __always_inline bool is_mesh_host(const struct addr *address)
{
	return address->word[0] == MESH_PREFIX0 && address->word[1] == MESH_PREFIX1;
}

/* Whether the host that is reached at `address` has sent a frame. */
static __always_inline bool node_has_sent(const struct ethhdr *eth, const struct addr *address)
{
	const struct addr *sender;
	struct node_mac key = {};

	mac_copy(key.mac, eth->h_source);
	sender = bpf_map_lookup_elem(&weir_node_mac, &key);
	return sender && addr_equal(sender, address);
}
