/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The host-wide settings that the BPF programs read for each packet. The agent writes them
 * (network/datapath/config.ts). The agent first writes the entries of a new version of the policy, and then changes
 * `generation`, which puts them into force atomically.
 *
 * Packets between containers and the world take one of two paths. With CONFIG_HOST_STACK, the host's stack forwards
 * them and netfilter translates them. Without it ("direct host routing"), the programs do both. After a switch to the
 * stack, older connections stay direct until the agent has handed them over to netfilter (CONFIG_HANDED_OVER).
 */
#pragma once
#include "overlay/format.h"
#include "packet/addr.h"

enum config_flag {
	CONFIG_AUDIT = 1,	   /* log policy denials without enforcing them */
	CONFIG_DENY_ICMP = 2,	   /* reply to denied packets of containers with an ICMP error */
	CONFIG_ENCRYPTED = 4,	   /* no packet in the clear is sent to other hosts or accepted from them */
	CONFIG_HOST_STACK = 8,	   /* new connections with the world pass the host's stack */
	CONFIG_HANDED_OVER = 16,   /* netfilter has also taken over those that began with direct host routing */
	CONFIG_NAMED_UPLINKS = 32, /* only the devices in weir_uplink carry traffic of containers */
	CONFIG_HOST_POLICY = 64,   /* the policy has rules for the host's firewall (policy/host.h) */
	CONFIG_HOST_AUDIT = 128,   /* denials by these rules are only logged */
	CONFIG_EXTERNAL = 256,	   /* services have external addresses (service/external.h) */
	CONFIG_DNS_FILTER = 1024,  /* domains are blocked, so the agent gets all DNS queries (dns/dns-proxy.h) */
	CONFIG_MIGRATING = 2048,   /* some devices may still have programs that use other maps */
};

/*
 * Which forwarded packets emit a trace event (event.h): none below TRACE_MEDIUM, which reports those that change the
 * state of a connection. TRACE_MAX reports all, and turns the fast path off.
 */
enum trace_level { TRACE_NONE = 0, TRACE_LOW = 1, TRACE_MEDIUM = 2, TRACE_MAX = 3 };

struct config {
	__u32 generation;  /* of the policy entries in force; 0 = none yet, all traffic is denied */
	__u32 trace_level; /* enum trace_level */
	__u32 uplink;	   /* ifindex of the default uplink, 0 = none */
	__u16 nat_low;	   /* first and last masquerade port */
	__u16 nat_high;
	__u32 flags;	  /* enum config_flag */
	__u32 overlay;	  /* ifindex of the VXLAN device, 0 = none */
	__u64 netns;	  /* cookie of the host's network namespace, 0 = not known */
	__u32 proxy;	  /* ifindex of the device to the L7 proxy, 0 = none */
	__u32 host;	  /* ifindex of weir0, the host's own device on weir's networks */
	__u32 mesh;	  /* ifindex of the WireGuard device to other clusters, 0 = none */
	__u8 host_mac[6]; /* MAC address of weir0 */
	__u8 unused[2];
	__u32 host4; /* the IPv4 address of weir0 that is no gateway, in host byte order */
};

/*
 * @map settings for the programs: the policy generation in force, flags such as audit mode, the default uplink and the
 * range of masquerade ports | agent | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct config);
} weir_config SEC(".maps");

static __always_inline const struct config *config_get(void)
{
	__u32 zero = 0;

	return bpf_map_lookup_elem(&weir_config, &zero);
}

/*
 * Masquerade ports for containers that use a port below 1024 themselves, because the server requires it, as NFS does.
 * The host's own clients of such servers use 600 and higher.
 */
#define RESERVED_LOW 512
#define RESERVED_HIGH 599

/* Whether a port is in a range for masquerading, which sockets of the host do not use. */
static __always_inline bool is_masquerade_port(__be16 port)
{
	const struct config *config = config_get();
	const __u16 number = bpf_ntohs(port);

	return (number >= RESERVED_LOW && number <= RESERVED_HIGH) ||
	       (config && number >= config->nat_low && number <= config->nat_high);
}

/*
 * The "epoch", a counter that the agent increases at each change to endpoints, devices and services. The fast path only
 * uses connection entries that were updated in the current epoch.
 * @map counter of changes to endpoints, devices and services; after each change, a connection is checked again before
 * it uses the fast path | agent | pinned
 */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} weir_epoch SEC(".maps");

static __always_inline const __u32 *epoch_get(void)
{
	__u32 zero = 0;

	return bpf_map_lookup_elem(&weir_epoch, &zero);
}

/*
 * Addresses for masquerading, all zero if there is none. Bridges of the host have none: they only carry connections
 * to published ports, and the replies.
 */
struct uplink {
	struct addr ip4;
	struct addr ip6;
};

/* @map uplink → its IPv4 and IPv6 address, which masqueraded packets get as their source | agent | copied */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 1024);
	__type(key, __u32);
	__type(value, struct uplink);
} weir_uplink SEC(".maps");
