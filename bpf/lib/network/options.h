/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Docker's bridge driver has network options that change how containers and other machines reach each other. weir
 * accepts the same options, and this file applies them to packets:
 * - The gateway mode says whether containers are masqueraded, and which ports are open on their own addresses.
 * - From a trusted device of the host, published ports are also open on the container's own address.
 * - A network can name the host's address with which its containers are masqueraded.
 *
 * For example, with the mode "routed" and a published port 80, another machine can connect to 10.210.0.3:80 directly.
 * The options differ between IPv4 and IPv6, so they are stored by subnet. Networks without such options have no entry.
 * `context` is the state of the current packet, and "the world" is every machine outside.
 */
#pragma once
#include "../context.h"
#include "../service/service.h"

#define TRUSTED_MAX 8

enum gateway_mode {
	GATEWAY_NAT = 0,	 /* the default: masquerading, and only published ports on the host's addresses */
	GATEWAY_ROUTED = 1,	 /* no masquerading; published ports are open on the container's address */
	GATEWAY_UNPROTECTED = 2, /* all ports are open to other machines on the container's address */
	GATEWAY_ISOLATED = 3,	 /* no connections with hosts */
};

struct subnet_options {
	struct addr source;	    /* for masquerading; all zero = the address that the route prefers */
	__u32 trusted[TRUSTED_MAX]; /* devices from which published ports are open on the container's address */
	__u32 mode;		    /* enum gateway_mode */
	__u32 unused;
};

/*
 * @map subnet of a network → its options of Docker's bridge driver: gateway mode, trusted host interfaces, and source
 * address for masquerading | agent | rebuilt
 */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 8192);
	__type(key, struct ipcache_key);
	__type(value, struct subnet_options);
} weir_subnet SEC(".maps");

static __always_inline const struct subnet_options *subnet_options_of(const struct addr *address)
{
	struct ipcache_key key = { .prefix_length = 128, .address = *address };

	return bpf_map_lookup_elem(&weir_subnet, &key);
}

static __always_inline bool has_gateway_mode(const struct addr *address, enum gateway_mode mode)
{
	const struct subnet_options *options = subnet_options_of(address);

	return options && options->mode == mode;
}

/* Whether connections of the packet's sender to the world keep its address. */
static __always_inline bool source_is_routed(const struct context *context)
{
	return (context->source.flags & ENDPOINT_ROUTED) ||
	       has_gateway_mode(&context->packet.tuple.source, GATEWAY_ROUTED);
}

/* Returns the address for masquerading that the network of a container's address has set, or NULL. */
static __always_inline const struct addr *source_of_subnet(const struct addr *address)
{
	const struct subnet_options *options = subnet_options_of(address);

	return options && !addr_is_none(&options->source) ? &options->source : 0;
}

/* Whether a device is in the network's list of trusted devices. */
static __always_inline bool is_trusted(const struct subnet_options *options, __u32 ifindex)
{
	__u64 found = 0;

	/* without branches, each of which would be a path for the verifier: only 0 - 1 sets the top bit */
#pragma unroll
	for (int i = 0; i < TRUSTED_MAX; i++)
		found |= (__u64)(options->trusted[i] ^ ifindex) - 1;
	return found >> 63;
}

/*
 * Whether a device is an uplink and not a bridge of the host. Bridges have no addresses in weir_uplink. Behind them are
 * containers of other Docker networks.
 */
static __always_inline bool leads_outside(__u32 ifindex)
{
	const struct uplink *uplink = bpf_map_lookup_elem(&weir_uplink, &ifindex);

	return uplink && !(addr_is_none(&uplink->ip4) && addr_is_none(&uplink->ip6));
}

/* Whether other machines may send packets to a container's own address through this device. */
static __always_inline bool subnet_is_reachable(const struct addr *address, __u32 ifindex)
{
	const struct subnet_options *options = subnet_options_of(address);

	return options && (options->mode == GATEWAY_ROUTED || is_trusted(options, ifindex) ||
			   (options->mode == GATEWAY_UNPROTECTED && leads_outside(ifindex)));
}

/* Whether the destination is a container whose own address other machines may use. */
__noinline int is_for_routed(void)
{
	const struct context *context = context_get();
	const struct endpoint *endpoint;

	if (!context || ((context->config.flags & CONFIG_NAMED_UPLINKS) &&
			 !bpf_map_lookup_elem(&weir_uplink, &context->frame.input)))
		return false;
	endpoint = bpf_map_lookup_elem(&weir_endpoint, &context->packet.destination);
	return endpoint && ((endpoint->flags & ENDPOINT_ROUTED) ||
			    subnet_is_reachable(&context->packet.destination, context->frame.input));
}

/*
 * Whether the flow goes to a container's own address, and the gateway mode or a trusted device opens the port there.
 * Policy treats it as a connection to a published port. Such a port is in weir_service with the container's address. A
 * reply does not show the device of the client, which was checked for the first packet. Not inlined, so that its keys
 * are not on the stack during the policy lookup.
 */
__noinline int flow_is_direct(void)
{
	const struct context *context = context_get();
	const struct subnet_options *options;
	struct service_key key = {};
	const struct tuple *tuple;
	bool reply;

	if (!context || context->service.translated ||
	    ((context->source.flags | context->destination.flags) & ENDPOINT_NO_WORLD))
		return false;
	tuple = &context->packet.tuple;
	reply = context->ct.reply;
	key.address = reply ? tuple->source : tuple->destination;
	key.port = reply ? tuple->source_port : tuple->destination_port;
	key.protocol = tuple->protocol;
	options = subnet_options_of(&key.address);
	if (!options)
		return false;
	if (options->mode != GATEWAY_ROUTED) {
		if (is_container(reply ? &context->destination : &context->source) ||
		    !(reply || subnet_is_reachable(&key.address, context->frame.input)))
			return false;
		return options->mode == GATEWAY_UNPROTECTED || bpf_map_lookup_elem(&weir_service, &key);
	}
	/* within the network, enable_icc decides */
	if (subnet_options_of(reply ? &tuple->destination : &tuple->source) == options)
		return false;
	return is_icmp(tuple->protocol) ? !tuple->message : bpf_map_lookup_elem(&weir_service, &key) != 0;
}

/* Whether the flow connects an address of an isolated network with something else than a container. */
__noinline int flow_is_isolated(void)
{
	const struct context *context = context_get();
	bool uses_host;

	if (!context)
		return true;
	uses_host = context->service.translated && !context->service.is_virtual;
	if ((uses_host || !is_container(&context->destination)) &&
	    has_gateway_mode(&context->packet.tuple.source, GATEWAY_ISOLATED))
		return true;
	return (uses_host || !is_container(&context->source)) &&
	       has_gateway_mode(&context->packet.tuple.destination, GATEWAY_ISOLATED);
}
