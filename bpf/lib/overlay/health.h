/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Health probes show whether the containers of other hosts are reachable, and with which latency and packet size. To
 * test the right path, the BPF programs send them exactly like the packets of containers. The agent writes a request to
 * the VXLAN device (`health_send`). The programs of the other host return it with the same size, also while no agent
 * runs there (`health_receive`). The agent reads the replies from a ring buffer.
 *
 * A probe is accepted only from a host of the cluster, as packets of containers are. In the tunnel it has an identity
 * that no container gets. Without a tunnel, its TTL shows that no host has forwarded it.
 */
#pragma once
#include "../event.h"
#include "../policy/ipcache.h"
#include "tunnel.h"

#define IDENTITY_HEALTH 4
#define HEALTH_ADDRESS bpf_htonl(0xc0000008) /* source and destination: the dummy address of RFC 7600 */
#define HEALTH_PROTOCOL 253		     /* for experiments, RFC 3692 */
#define HEALTH_TTL 255
#define HEALTH_NS_PER_SECOND 1000000000ull

enum health_kind {
	HEALTH_REQUEST = 1,
	HEALTH_ALERT = 2, /* a request that also makes the receiver's agent probe all hosts */
	HEALTH_REPLY = 3,
};

/* Follows the IPv4 header, and is followed by zeros. Hosts of all versions must agree on this layout. */
struct health_probe {
	struct addr host; /* the receiver in what the agent sends, the sender in what it reads */
	__u64 token;	  /* a secret of the agent, which a forged reply lacks */
	__u64 time;	  /* in ns: when the request was sent; in the ring, the round-trip time */
	__u32 size;	  /* of the IP packet */
	__u32 boot;	  /* in a reply: `boot` of the sender's struct health */
	__u32 idle;	  /* in a reply: seconds since the agent of its sender has sent a request */
	__u32 kind;	  /* enum health_kind */
};

#define HEALTH_OFFSET L4_OFFSET4
#define HEALTH_SIZE_MIN (sizeof(struct iphdr) + sizeof(struct health_probe))

struct health {
	__u64 probed; /* time of the agent's last request */
	__u32 boot;   /* random; changes when the host has lost its maps, and so its containers */
	__u32 unused;
};

/*
 * @map a random number by which other hosts notice a reboot of this one, and the time of the agent's last health probe
 * | agent, programs | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct health);
} weir_health SEC(".maps");

/*
 * @map ring buffer that gives the agent the replies to its health probes, and other hosts' requests to probe all hosts
 * at once | programs | pinned
 */
struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, 1 << 18);
} weir_probes SEC(".maps");

/*
 * Replies of other clusters have their own ring, so that they cannot displace those of this cluster.
 * @map ring buffer that gives the agent the replies to its health probes from hosts of other clusters | programs |
 * pinned
 */
struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, 1 << 17);
} weir_mesh_probe SEC(".maps");

static __always_inline struct health *health_get(void)
{
	__u32 zero = 0;

	return bpf_map_lookup_elem(&weir_health, &zero);
}

static __noinline bool health_is_probe(struct __sk_buff *skb)
{
	struct iphdr ip;

	return skb->protocol == bpf_htons(ETH_P_IP) && !bpf_skb_load_bytes(skb, L3_OFFSET, &ip, sizeof(ip)) &&
	       ip.protocol == HEALTH_PROTOCOL && ip.ttl == HEALTH_TTL && ip.saddr == HEALTH_ADDRESS &&
	       ip.daddr == HEALTH_ADDRESS;
}

/* Writes a probe to the packet, and sends it on the same path as a packet of a container. Returns the tc action. */
static __noinline int health_transmit(struct __sk_buff *skb, const struct node *node, const struct health_probe *probe)
{
	int action;

	if (bpf_skb_store_bytes(skb, HEALTH_OFFSET, probe, sizeof(*probe), 0) < 0)
		return TC_ACT_SHOT;
	action = skb->len - ETH_HLEN > node->mtu ? device_send(skb, &node->address, IDENTITY_HEALTH)
						 : node_send(skb, node, IDENTITY_HEALTH);
	return action < 0 ? TC_ACT_SHOT : action;
}

/* Enlarges a request, because the agent cannot send more than the MTU of the VXLAN device. Returns 0 or an error. */
static __always_inline int health_pad(struct __sk_buff *skb, __u32 size)
{
	struct iphdr ip __attribute__((aligned(8))) = {
		.version = 4,
		.ihl = 5,
		/* with constants only, clang would use .rodata, whose BTF Linux 5.10 refuses */
		.tot_len = bpf_htons(size),
		.frag_off = bpf_htons(IP_DONT_FRAGMENT),
		.ttl = HEALTH_TTL,
		.protocol = HEALTH_PROTOCOL,
		.saddr = HEALTH_ADDRESS,
		.daddr = HEALTH_ADDRESS,
	};

	/* a request that the kernel cannot enlarge stays small: that is no fault of the path */
	if (size > HEALTH_SIZE_MIN)
		bpf_skb_change_tail(skb, ETH_HLEN + size, 0);
	ip.tot_len = bpf_htons(skb->len - ETH_HLEN);
	ip.check = ip_checksum(&ip);
	return bpf_skb_store_bytes(skb, L3_OFFSET, &ip, sizeof(ip), 0);
}

/* Sends a request of the agent. Returns the tc action. */
static __noinline int health_send(struct __sk_buff *skb)
{
	struct health *health = health_get();
	struct health_probe probe;
	const struct node *node;

	if (!health || skb->ingress_ifindex || bpf_skb_load_bytes(skb, HEALTH_OFFSET, &probe, sizeof(probe)) < 0)
		return TC_ACT_SHOT;
	node = bpf_map_lookup_elem(&weir_node, &probe.host);
	if (!node || health_pad(skb, probe.size) < 0)
		return TC_ACT_SHOT;
	health->probed = probe.time = bpf_ktime_get_ns();
	return health_transmit(skb, node, &probe);
}

/* Returns the host that has an address, or NULL. */
static __always_inline const struct node *health_sender(const struct addr *address)
{
	const struct node *node = bpf_map_lookup_elem(&weir_node, address);
	const struct ipcache_entry *entry;

	if (node)
		return node;
	entry = ipcache_lookup(address);
	return entry && entry->identity == IDENTITY_REMOTE_NODE ? bpf_map_lookup_elem(&weir_node, &entry->tunnel) : 0;
}

/*
 * Answers a request, or reports a reply to the agent. `context->arrival.sender` is the host that has sent it. Returns 0
 * or a drop reason.
 */
static __noinline int health_receive(struct __sk_buff *skb)
{
	const struct health *health = health_get();
	struct context *context = context_get();
	struct health_probe probe;
	const struct node *node;
	__u64 probed, now;

	if (!health || !context)
		return DROP_NO_CONFIGURATION;
	context->outcome.action = TC_ACT_SHOT;
	node = health_sender(&context->arrival.sender);
	if (!node || bpf_skb_load_bytes(skb, HEALTH_OFFSET, &probe, sizeof(probe)) < 0) {
		/* no event: a host that is joining or was evicted would fill the flows */
		metric_count(DROP_FOREIGN_PROBE, DIRECTION_INGRESS, context->frame.length);
		return 0;
	}
	probed = health->probed; /* before the clock, because another CPU may change it */
	now = bpf_ktime_get_ns();
	probe.host = node->address;
	if (probe.kind == HEALTH_REPLY)
		probe.time = now - probe.time;
	if (is_mesh_host(&probe.host)) {
		if (probe.kind == HEALTH_REPLY)
			bpf_ringbuf_output(&weir_mesh_probe, &probe, sizeof(probe), BPF_RB_NO_WAKEUP);
	} else if (probe.kind == HEALTH_REPLY || probe.kind == HEALTH_ALERT) {
		bpf_ringbuf_output(&weir_probes, &probe, sizeof(probe), BPF_RB_NO_WAKEUP);
	}
	if (probe.kind != HEALTH_REQUEST && probe.kind != HEALTH_ALERT)
		return 0;
	probe.kind = HEALTH_REPLY;
	probe.boot = health->boot;
	probe.idle = (now - probed) / HEALTH_NS_PER_SECOND;
	context->outcome.action = health_transmit(skb, node, &probe);
	return 0;
}
