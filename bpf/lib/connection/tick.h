/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The clock for timeouts in the BPF programs, such as those of tracked connections. It counts "ticks" of 2^30 ns (1.07
 * s) instead of seconds: a shift then replaces a division, and the precision is sufficient.
 */
#pragma once
#include <linux/types.h>
#include <bpf/bpf_helpers.h>

#define TICK_SHIFT 30

static __always_inline __u32 tick_now(void)
{
	return bpf_ktime_get_ns() >> TICK_SHIFT;
}
