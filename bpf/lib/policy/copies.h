/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * What is special about policy for the copies of a broadcast or multicast datagram (gateway/multicast.h, bridge/link.h).
 * Each copy is decided on as if it were sent to its receiver. The entity `broadcast` adds entries that apply only to
 * copies, so that a container can take part in discovery without a rule that opens its neighbours' ports.
 */
#pragma once
#include "../context.h"

/* An allowed copy is reported once in this many bits of nanoseconds, which are about four seconds. */
#define COPY_REPORT_SHIFT 32

/*
 * A stream would fill the ring buffer if each copy were reported.
 * @map endpoint, direction and port → when an allowed copy of a broadcast or multicast datagram was last reported |
 * programs | pinned
 */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 4096);
	__type(key, __u64);
	__type(value, __u32);
} weir_copies SEC(".maps");

/* Merges the subject's entry for the entity `broadcast` into the verdict on a copy. `class` is that of the other end. */
__noinline int copy_amend(__u32 direction, __u32 subject, __u32 class, __u32 port)
{
	struct policy_key key = {
		.prefix_length = POLICY_PREFIX_FULL, .subject = subject, .peer = PEER_BROADCAST, .direction = direction
	};
	struct context *context = context_get();

	if (!context)
		return 0;
	key.generation = context->config.generation;
	key.protocol = context->packet.tuple.protocol;
	key.port = port;
	policy_consider(&key, class == PEER_NETWORK ? CONNECTION_NEAR : CONNECTION_FAR, &context->policy.verdict);
	return 0;
}

/* Whether an allowed copy is to be reported for an endpoint. The agent learns from that who sends and who receives. */
__noinline int copy_is_due(__u32 direction, __u32 endpoint, __u32 port)
{
	const __u64 key = (__u64)endpoint << 32 | direction << 16 | (__u16)port;
	const __u32 now = bpf_ktime_get_ns() >> COPY_REPORT_SHIFT;
	const __u32 *last = bpf_map_lookup_elem(&weir_copies, &key);

	if (last && *last == now)
		return false;
	return !bpf_map_update_elem(&weir_copies, &key, &now, BPF_ANY);
}
