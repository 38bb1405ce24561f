/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Counts the packets that the BPF programs forward, and those that they drop, by drop reason (enum drop_reason) and
 * direction (enum policy_direction). Each CPU has its own counters, so counting needs no lock. The agent adds them up
 * for its metrics.
 */
#pragma once
#include <linux/bpf.h>
#include <bpf/bpf_helpers.h>

struct metric {
	__u64 packets;
	__u64 bytes;
};

#define METRIC_DIRECTIONS 4
#define METRIC_LOST 255 /* events lost because the ring buffer was full */

/*
 * Index: reason * METRIC_DIRECTIONS + direction. Reason 0 counts forwarded packets.
 * @map drop reason and direction → number of packets and bytes; reason 0 counts forwarded packets | programs | copied
 */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 256 * METRIC_DIRECTIONS);
	__type(key, __u32);
	__type(value, struct metric);
} weir_metrics SEC(".maps");

/* Counts a packet of `length` bytes: as dropped for `reason`, or as forwarded if that is 0. */
static __always_inline void metric_count(__u8 reason, __u8 direction, __u32 length)
{
	__u32 index = reason * METRIC_DIRECTIONS + (direction & (METRIC_DIRECTIONS - 1));
	struct metric *metric = bpf_map_lookup_elem(&weir_metrics, &index);

	if (!metric)
		return;
	metric->packets++;
	metric->bytes += length;
}
