/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * What the BPF programs know about the containers of this host.
 *
 * The agent writes each endpoint into two maps. weir_device finds it by the host side of its veth pair, to check what
 * the container sends. weir_endpoint finds it by its address, to deliver packets. Both contain the same
 * `struct endpoint`, so that a packet usually needs one lookup for its source and one for its destination.
 */
#pragma once
#include "groups.h"
#include "packet/addr.h"

enum endpoint_flag {
	ENDPOINT_NO_WORLD = 1,	 /* all networks of the container are --internal */
	ENDPOINT_AUDIT = 2,	 /* log denials of its policy without enforcing them */
	ENDPOINT_SPANNED = 16,	 /* its network is cluster-wide (weir.span), so other hosts accept its packets */
	ENDPOINT_MULTIHOMED = 8, /* the container has endpoints on several networks */
	ENDPOINT_ROUTED = 4,	 /* not masqueraded: connections to the world keep the container's address */
	ENDPOINT_REJECTS = 32,	 /* packets that its egress policy denies get a TCP reset or an ICMP error */
	/* its runtime has no DNS server in the container, so the gateway's address serves DNS */
	ENDPOINT_NO_RESOLVER = 64,
	/* a pod of Kubernetes: the cluster's DNS server answers all names but those that end in ".weir" */
	ENDPOINT_POD = 128,
	ENDPOINT_MESH = 256,	/* its network is visible to other clusters */
	ENDPOINT_BRIDGED = 512, /* its device is a port of one of Docker's bridges (bridge/port.h) */
};

struct endpoint {
	__u32 ifindex;	 /* host side of the veth pair */
	__u32 identity;	 /* 0 = not known yet: all traffic is denied */
	__u32 container; /* the same for all endpoints of a container, whose addresses are valid on all its interfaces */
	__u16 id;	 /* number of the endpoint on this host */
	__u16 flags;	 /* enum endpoint_flag */
	__u8 mac[6];
	__u8 gateway_mac[6]; /* MAC of the host side, so that pkt_type is HOST before redirect_peer (kernels < 6.15) */
	__u16 network;	     /* network group of this address */
	__u16 unused;
	__u16 groups[GROUPS_MAX] __attribute__((aligned(8))); /* of all networks of the container; 0 ends the list */
};

/* The host side of a container's veth pair, with the addresses that the container has on it. */
struct device {
	struct addr ip4; /* here and below: 0.0.0.0 or :: if there is none */
	struct addr ip6;
	struct addr gateway4; /* next hops of the container */
	struct addr gateway6;
	struct endpoint endpoint;
	__u32 next; /* ifindex of the next member of the Docker network, in a ring (see multicast.h); 0 = none */
	__u32 unused;
};

/*
 * @map host side of a container's veth pair → its endpoint and addresses, and the next device of the same network, for
 * copying multicast | agent | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 4096);
	__type(key, __u32);
	__type(value, struct device);
} weir_device SEC(".maps");

/* @map address of a container on this host → its endpoint, identity and network groups | agent | copied */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 8192);
	__type(key, struct addr);
	__type(value, struct endpoint);
} weir_endpoint SEC(".maps");

/*
 * Returns the endpoint that has an address if it belongs to the device's container, else NULL. All addresses of a
 * container are valid on all its interfaces.
 */
static __always_inline const struct endpoint *device_owner(const struct device *device, const struct addr *address)
{
	const struct endpoint *owner;

	/* a device without an address of this family has an unspecified one */
	if (addr_is_none(address))
		return 0;
	if (addr_equal(address, &device->ip4) || addr_equal(address, &device->ip6))
		return &device->endpoint;
	owner = bpf_map_lookup_elem(&weir_endpoint, address);
	return owner && owner->container && owner->container == device->endpoint.container ? owner : 0;
}

/*
 * Whether any of the four 16-bit numbers in a word equals `group`. It needs no branch: the XOR makes an equal number 0,
 * and subtracting 1 from that sets its top bit.
 */
static __always_inline bool lanes_have(__u64 lanes, __u16 group)
{
	__u64 difference = lanes ^ group * 0x0001000100010001ull;

	return (difference - 0x0001000100010001ull) & ~difference & 0x8000800080008000ull;
}

/* Whether a list of network groups includes a group. Group 0 is in no list. */
static __always_inline bool groups_include(const __u16 *groups, __u16 network)
{
	const __u64 *lanes = (const __u64 *)groups;

	return network && (lanes_have(lanes[0], network) || lanes_have(lanes[1], network));
}
