/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * What the programs know about the containers on Docker's own bridges. Such a container is an endpoint like any other,
 * and weir_device has its "port": the host's end of the veth pair that Docker has made. But its addresses are in
 * weir_bridged instead of weir_endpoint, because only Docker's bridge may deliver its packets. So the programs of weir's
 * networks see it as a part of the world.
 */
#pragma once
#include "../context.h"
#include "../process.h"
#include "../service/service.h"

/* The steps by which the agent turns the rules on for containers that already run (features/bridges). */
enum bridge_phase {
	PHASE_ENFORCING = 0,
	PHASE_PASSING = 1,  /* some ports have no programs yet, so all frames pass unseen */
	PHASE_ADOPTING = 2, /* the agent is adding the open connections; only a SYN gets a new entry */
};

struct bridges {
	/* The name of the program with which Docker forwards some clients of published ports. */
	__u8 relay_command[COMMAND_SIZE] __attribute__((aligned(8)));
	/* A random source address that marks the L7 proxy's frames at a port (proxy.h). No container ever sees it. */
	__u8 proxy_mac[6];
	__u8 phase; /* enum bridge_phase */
	__u8 unused;
};

/* @map settings for the programs on Docker's bridges | agent | copied */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct bridges);
} weir_bridges SEC(".maps");

/* @map address of a container on one of Docker's bridges → its endpoint and identity | agent | copied */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 8192);
	__type(key, struct addr);
	__type(value, struct endpoint);
} weir_bridged SEC(".maps");

struct port_key {
	__u8 mac[6];
	__u16 network; /* network group of the bridge */
};

/* @map bridge of Docker and MAC address → the port of the container that has it | agent | copied */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 4096);
	__type(key, struct port_key);
	__type(value, __u32);
} weir_port SEC(".maps");

/*
 * Each port has an entry for both of its ends. That of the container leads to a loopback address only if the port is
 * published nowhere else.
 * @map port that Docker publishes, at the host or at its container → the other of the two | agent | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 65536);
	__type(key, struct service_key);
	__type(value, struct service);
} weir_published SEC(".maps");

/*
 * What the sender's port has found out about a frame. It is in `tc_index`, which lasts through bridges, routing and NAT,
 * and which the port overwrites in every frame.
 */
enum origin {
	ORIGIN_OWN = 0x7701,	   /* admitted, with the container's own address */
	ORIGIN_PROXY = 0x7702,	   /* from the L7 proxy, in the container's name */
	ORIGIN_ROUTED = 0x7703,	   /* with another address, and admitted for the container that gets it */
	ORIGIN_FORWARDED = 0x7704, /* with another address, and admitted for another destination */
	ORIGIN_UNCHECKED = 0x7705, /* any other frame */
};

/* Whether a container has sent the frame, and its port does not vouch for the source address. */
static __always_inline bool origin_is_foreign(__u32 origin)
{
	return origin >= ORIGIN_ROUTED && origin <= ORIGIN_UNCHECKED;
}

/* Whether an address is multicast or the broadcast of any link, for which Linux also takes 0.0.0.0. */
static __always_inline bool is_group_address(const struct addr *address)
{
	const __u32 ip = bpf_ntohl(address->word[3]);

	return addr_is4(address) ? ip >> 28 == 0xe || ip == 0xffffffff || !ip : addr_is_multicast6(address);
}

/* Whether Linux routes packets to an address. Unlike weir's networks (`is_forwardable`), it does for 0/8 and 240/4. */
static __always_inline bool is_routable(const struct addr *address)
{
	return !is_group_address(address) && !addr_is_link_local6(address) && !addr_is_loopback4(address);
}

/* The `scope` of a connection with a container's own address (struct tuple). transit.h uses the higher numbers. */
#define SCOPE_BRIDGE 1

static __always_inline const struct bridges *bridges_get(void)
{
	__u32 zero = 0;

	return bpf_map_lookup_elem(&weir_bridges, &zero);
}

/* Returns the port with this ifindex, or NULL if it is another kind of device. */
static __always_inline const struct device *port_get(__u32 ifindex)
{
	const struct device *device = bpf_map_lookup_elem(&weir_device, &ifindex);

	return device && (device->endpoint.flags & ENDPOINT_BRIDGED) ? device : 0;
}

/* Returns the ifindex of the container that has a MAC address on the bridge of `port`, or 0. */
static __always_inline __u32 port_with_mac(const struct device *port, const __u8 *mac)
{
	struct port_key key = { .network = port->endpoint.network };
	const __u32 *ifindex;

	mac_copy(key.mac, mac);
	ifindex = bpf_map_lookup_elem(&weir_port, &key);
	return ifindex ? *ifindex : 0;
}

/* Returns the endpoint that has an address, on any bridge, if it belongs to the container of `port`. Else NULL. */
static __always_inline const struct endpoint *port_owner(const struct device *port, const struct addr *address)
{
	const struct endpoint *owner;

	if (addr_is_none(address))
		return 0;
	if (addr_equal(address, &port->ip4) || addr_equal(address, &port->ip6))
		return &port->endpoint;
	owner = bpf_map_lookup_elem(&weir_bridged, address);
	return owner && owner->container == port->endpoint.container ? owner : 0;
}

/*
 * Fills the source's or the destination's side by its address. A container on a weir network counts as one of another
 * host, because its own device applies its rules.
 */
__noinline int bridged_resolve(__u32 is_source)
{
	struct context *context = context_get();
	const struct endpoint *endpoint;
	const struct addr *address;
	struct side *side;

	if (!context)
		return 0;
	side = is_source ? &context->source : &context->destination;
	address = is_source ? &context->packet.tuple.source : &context->packet.tuple.destination;
	endpoint = bpf_map_lookup_elem(&weir_bridged, address);
	if (endpoint) {
		side_of_endpoint(endpoint, side);
		return 0;
	}
	endpoint = bpf_map_lookup_elem(&weir_endpoint, address);
	side_of_ipcache(address, side);
	if (endpoint) {
		side->identity = endpoint->identity;
		side->ipcache_flags = IPCACHE_REMOTE;
	}
	return 0;
}

/* Whether no rule restricts an identity in a direction. Only identities with a container on a bridge can be open. */
__noinline int identity_is_open(__u32 identity, __u32 direction)
{
	struct policy_key key = {
		.prefix_length = POLICY_PREFIX_FULL, .subject = identity, .peer = PEER_OPEN, .direction = direction
	};
	const struct context *context = context_get();

	if (!context)
		return false;
	key.generation = context->config.generation;
	return bpf_map_lookup_elem(&weir_policy, &key) != 0;
}

/* Whether all frames may pass a port in a direction, also those to which policy cannot be applied. */
__noinline int port_is_open(__u32 ifindex, __u32 direction)
{
	const struct context *context = context_get();
	const struct device *port = port_get(ifindex);

	if (!context || !port)
		return false;
	return context->bridge.is_adopting || (context->config.flags & CONFIG_AUDIT) ||
	       (port->endpoint.flags & ENDPOINT_AUDIT) || identity_is_open(port->endpoint.identity, direction);
}
