/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/* Times are in ticks of 2^30 ns (1.07 s): a shift replaces a division, and the precision is sufficient for timeouts. */
#pragma once
#include <linux/types.h>
#include <bpf/bpf_helpers.h>

#define TICK_SHIFT 30

static __always_inline __u32 tick_now(void)
{
	return bpf_ktime_get_ns() >> TICK_SHIFT;
}
