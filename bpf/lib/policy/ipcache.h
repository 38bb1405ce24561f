/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Policy refers to identities, but a packet has only addresses. The identities in enum identity are reserved, and the
 * agent gives out those of containers. The IP cache finds the identity of every address that is not a container of this
 * host, by longest prefix match. Such an address belongs to this host, to another host or a container there, to a CIDR
 * that a rule names, or to "the world", which is everything else.
 *
 * Despite the name, the kernel evicts nothing: only the agent adds and removes entries.
 */
#pragma once
#include "../packet/addr.h"
#include "../endpoint.h"

enum identity {
	IDENTITY_UNKNOWN = 0,
	IDENTITY_HOST = 1,
	IDENTITY_WORLD = 2,
	IDENTITY_UNMANAGED = 3,	  /* only in the host's entries: a container of another host with that host's address */
	IDENTITY_INIT = 5,	  /* a container whose labels are not known yet */
	IDENTITY_REMOTE_NODE = 6, /* another host of the cluster */
};
#define IDENTITY_LOCAL_SCOPE 0x1000000 /* identities of CIDRs start here */
#define IDENTITY_NAMED 0x1800000       /* those of addresses in DNS answers start here (named.h) */
#define IDENTITY_MESH 0x2000000	       /* those of containers in other clusters start here */

enum ipcache_flag {
	IPCACHE_UNROUTABLE = 1, /* inside the cluster CIDR, but no endpoint has the address */
	IPCACHE_NATIVE = 2,	/* reached without masquerading (the setting `native-cidr`) */
	IPCACHE_SERVICE = 4,	/* the address of a service */
	IPCACHE_REMOTE = 8,	/* a container of another host, whose address is `tunnel` */
	IPCACHE_NAMED = 16,	/* the address of a DNS name, as the previous release has written it (named.h) */
	IPCACHE_FLOATING = 32,	/* a floating address: the host's, but only for ping and its own ports */
	/* with IPCACHE_SERVICE: no route rejects the other ports, so socket.h refuses the host's sockets */
	IPCACHE_REFUSING = 64,
	IPCACHE_DISCONNECTED = 128, /* with IPCACHE_UNROUTABLE: in the range of a cluster that has left the mesh */
};

/* BPF_MAP_TYPE_LPM_TRIE requires the prefix length first. For an IPv4 prefix of n bits it is 96 + n. */
struct ipcache_key {
	__u32 prefix_length;
	struct addr address;
} __attribute__((packed, aligned(4)));
_Static_assert(sizeof(struct ipcache_key) == 20, "the trie compares every bit behind prefix_length, padding too");

struct ipcache_entry {
	__u32 identity;
	__u16 flags;   /* enum ipcache_flag */
	__u16 network; /* network group of a container of another host */
	/* for another host or a container there: the address that the host's packets come from */
	struct addr tunnel;
	/* A service has the peers for its address and for its name in the next two fields (frontends.h). */
	__u32 range;	 /* for another host: identity of the policy's CIDR that contains the address; 0 = none */
	__u32 announced; /* for a container of another cluster: its identity there, which its packets carry */
	__u16 groups[GROUPS_MAX] __attribute__((aligned(8)));
};

/*
 * @map address or prefix that is not a container of this host → its identity and, for a container of another host, that
 * host | agent | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	/*
	 * @limit policy | addresses and prefixes that have an identity, counted together: CIDRs in rules, and
	 * addresses of containers on other hosts | The change that needs
	 * another entry is refused (MAP_FULL). | bpf-map-size: ipcache=N
	 */
	__uint(max_entries, 65536);
	__type(key, struct ipcache_key);
	__type(value, struct ipcache_entry);
} weir_ipcache SEC(".maps");

/* @map broadcast or anycast address of one of the host's subnets → nothing | agent | copied */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 8192);
	__type(key, struct addr);
	__type(value, __u32);
} weir_broadcast SEC(".maps");

static __always_inline const struct ipcache_entry *ipcache_lookup(const struct addr *address)
{
	struct ipcache_key key = { .prefix_length = 128, .address = *address };

	return bpf_map_lookup_elem(&weir_ipcache, &key);
}

/* Whether an address belongs to the host. */
static __always_inline bool is_host(const struct addr *address)
{
	const struct ipcache_entry *entry = ipcache_lookup(address);

	return entry && entry->identity == IDENTITY_HOST;
}

static __always_inline bool is_floating(const struct addr *address)
{
	const struct ipcache_entry *entry = ipcache_lookup(address);

	return entry && (entry->flags & IPCACHE_FLOATING);
}

/* Whether an address belongs to the host, and is not floating. */
static __always_inline bool is_ordinary_host(const struct addr *address)
{
	const struct ipcache_entry *entry = ipcache_lookup(address);

	return entry && entry->identity == IDENTITY_HOST && !(entry->flags & IPCACHE_FLOATING);
}

/* Whether an address belongs to another host of the cluster. */
static __always_inline bool is_other_host(const struct addr *address)
{
	const struct ipcache_entry *entry = ipcache_lookup(address);

	return entry && entry->identity == IDENTITY_REMOTE_NODE;
}

/* Whether an identity is outside the cluster: the world as a whole, or a CIDR or address that the policy names. */
static __always_inline bool identity_is_world(__u32 identity)
{
	return identity == IDENTITY_WORLD || (identity & IDENTITY_LOCAL_SCOPE);
}

static __always_inline bool identity_is_named(__u32 identity)
{
	return identity >= IDENTITY_NAMED && identity < IDENTITY_MESH;
}
