/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The user's rules in the form in which the BPF programs look them up. The agent compiles them into one trie for the
 * whole host: (generation, subject, peer, direction, protocol, port) -> verdict.
 *
 * Subject and peer are the identities of containers, of the host, or of a CIDR. For example, "db accepts web on TCP
 * port 5432" is (7, db, web, ingress, TCP, 5432) -> allow. Protocol and port come last in the key because only they can
 * be wildcards: the trie returns the longest match.
 *
 * The generation numbers the revisions of the policy. A new revision is written beside the current one, and then the
 * host's config is set to its generation, so each packet sees exactly one revision.
 *
 * Each connection needs three lookups (`policy_decide`): by the peer's identity, by the peer's "class", and for any
 * peer. A class is a wider group: NETWORK if the client is on the network of the address that it connects to, and WORLD
 * for the identity of a CIDR. A deny in any lookup wins, then an allow. Without a match the connection is denied.
 */
#pragma once
#include "../packet/addr.h"
#include "../drop.h"

#define PEER_ANY 0
#define PEER_NETWORK 0xffffffff
/* an entry for this peer means that the subject has DNS rules, so the agent handles its queries */
#define PEER_DNS 0xfffffffe
/* for Docker's bridges: an entry for this peer means that no rule restricts the direction */
#define PEER_OPEN 0xfffffffd
/* for Docker's bridges: the entries that apply to a client whose address is not known (bridge/published.h) */
#define PEER_HIDDEN 0xfffffffc
/* the denials of the ports that the host publishes, and of those of services (frontends.h) */
#define PEER_HOST_PORT 0xfffffffb
#define PEER_SERVICE_PORT 0xfffffffa
/* only in weir_request: the names that are denied on the port of any frontend */
#define PEER_FRONTEND 0xfffffff9
/* the entries that apply to the copies of a broadcast or multicast datagram, whoever the other end is */
#define PEER_BROADCAST 0xfffffff8
#define POLICY_PREFIX_FULL 128 /* bits of struct policy_key after prefix_length */

enum policy_direction { DIRECTION_INGRESS = 1, DIRECTION_EGRESS = 2 };
enum policy_verdict {
	VERDICT_ALLOW = 1,
	VERDICT_DENY = 2,
	VERDICT_PUBLISHED = 3, /* allows connections through a published port, and is ignored for others */
	VERDICT_SOME = 16,     /* with bits of enum connection_kind: allows these, and is ignored for others */
};
/*
 * Kinds of connections, as bits of a set. A connection is near if its peer has the class NETWORK or is another host of
 * the cluster, else far. It is published if it uses a published port.
 */
enum connection_kind {
	CONNECTION_FAR = 1,
	CONNECTION_NEAR = 2,
	CONNECTION_PUBLISHED_FAR = 4,
	CONNECTION_PUBLISHED_NEAR = 8,
};
/*
 * The lowest bits of an entry's `authentication`. The others rank the rule: of the entries that the three lookups find,
 * the highest value decides, also if that entry does not allow the connection itself.
 */
#define AUTHENTICATION_MODE 3
#define AUTHENTICATION_REQUIRED 2 /* 0 and 1 require nothing; no peer satisfies 3 */
enum policy_scope { SCOPE_ANY = 0, SCOPE_PROTOCOL = 1, SCOPE_PORT = 2 };
/* What the deciding entry specified, for events: a peer (L3), a protocol (PROTO), a port (L4), or nothing (ALL). */
enum policy_match {
	MATCH_NONE = 0,
	MATCH_L3 = 1,
	MATCH_L3_L4 = 2,
	MATCH_L4 = 3,
	MATCH_ALL = 4,
	MATCH_L3_PROTO = 5,
	MATCH_PROTO = 6,
};

struct policy_key {
	__u32 prefix_length;
	__u32 generation;
	__u32 subject;
	__u32 peer;	/* identity, PEER_ANY, PEER_NETWORK or IDENTITY_WORLD as a class */
	__u8 direction; /* enum policy_direction */
	__u8 protocol;	/* IANA number */
	__be16 port;	/* destination port; the type of an ICMP message */
};

struct policy_entry {
	__u8 verdict;	     /* enum policy_verdict */
	__u8 scope;	     /* enum policy_scope: whether the entry specifies protocol and port */
	__u8 authentication; /* see AUTHENTICATION_MODE */
	__u8 unused;
	__u32 rule; /* 1-based number of the rule in the revision, 0 = default isolation */
};

/* @map generation, subject, peer, direction, protocol, port → verdict | agent | rebuilt */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	/*
	 * @limit policy | entries of the BPF map into which the rules are compiled; during a change, it must hold both
	 * the old and the new policy | The new policy is not applied, and the old one stays in force
	 * (POLICY_TOO_LARGE). | bpf-map-size: policy=N
	 */
	__uint(max_entries, 131072);
	__type(key, struct policy_key);
	__type(value, struct policy_entry);
} weir_policy SEC(".maps");

/* The merged result of the lookups for one side. `rule` is the number of the rule that has decided. */
struct policy_result {
	__u32 rule;
	__u32 authentication_rule;
	__u8 authentication; /* the highest value of the matching entries */
	__u8 reason;	     /* 0 = allowed */
	__u8 match;	     /* enum policy_match */
	__u8 audit;	     /* audit mode: the reason is logged, but the packet is forwarded */
};

static __always_inline bool is_policy_drop(__u32 reason)
{
	return reason == DROP_POLICY || reason == DROP_POLICY_DENY || reason == DROP_AUTHENTICATION_REQUIRED;
}

static __always_inline bool is_host_drop(__u32 reason)
{
	return reason == DROP_HOST_POLICY || reason == DROP_HOST_POLICY_DENY;
}

static __always_inline __u8 policy_match_of(const struct policy_entry *entry, __u32 peer)
{
	if (peer == PEER_ANY)
		return entry->scope == SCOPE_PORT ? MATCH_L4 : entry->scope == SCOPE_PROTOCOL ? MATCH_PROTO : MATCH_ALL;
	return entry->scope == SCOPE_PORT ? MATCH_L3_L4 : entry->scope == SCOPE_PROTOCOL ? MATCH_L3_PROTO : MATCH_L3;
}

/* Whether an entry applies to connections of a kind. */
static __always_inline bool policy_applies(__u8 verdict, enum connection_kind kind)
{
	if (verdict == VERDICT_PUBLISHED)
		return kind & (CONNECTION_PUBLISHED_FAR | CONNECTION_PUBLISHED_NEAR);
	return !(verdict & VERDICT_SOME) || verdict & kind;
}

/* Looks up one key and merges the entry into the result: a deny replaces an allow, never the reverse. */
static __always_inline void policy_consider(const struct policy_key *key, enum connection_kind kind,
					    struct policy_result *result)
{
	const struct policy_entry *entry = bpf_map_lookup_elem(&weir_policy, key);
	bool deny;

	if (!entry)
		return;
	if (entry->authentication > result->authentication) {
		result->authentication = entry->authentication;
		result->authentication_rule = entry->rule;
	}
	if (result->reason == DROP_POLICY_DENY || !policy_applies(entry->verdict, kind))
		return;
	deny = entry->verdict != VERDICT_ALLOW && entry->verdict != VERDICT_PUBLISHED &&
	       !(entry->verdict & VERDICT_SOME);
	if (result->reason == 0 && !deny)
		return;
	result->reason = deny ? DROP_POLICY_DENY : 0;
	result->rule = entry->rule;
	result->match = policy_match_of(entry, key->peer);
}

/*
 * Writes the verdict of one side's policy on a new connection to `result`. Without a match the reason is DROP_POLICY.
 * `translated` means that the connection counts as one to a published port. The result should be in a map: on the
 * stack, the verifier checks each lookup for all results of the earlier ones.
 */
static __always_inline void policy_decide(struct policy_key *key, __u32 class, bool translated,
					  struct policy_result *result)
{
	bool near = class == PEER_NETWORK || key->peer == IDENTITY_REMOTE_NODE;
	enum connection_kind kind = (near ? CONNECTION_NEAR : CONNECTION_FAR) << (translated ? 2 : 0);

	*result = (struct policy_result){ .reason = DROP_POLICY };
	key->prefix_length = POLICY_PREFIX_FULL;
	policy_consider(key, kind, result);
	if (class != PEER_ANY && class != key->peer) {
		key->peer = class;
		policy_consider(key, kind, result);
	}
	key->peer = PEER_ANY;
	policy_consider(key, kind, result);
}
