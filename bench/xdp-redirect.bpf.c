/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/* Sends every frame to the veth TARGET, whose peer then gets it without an skb, as a network card does. */
#include <linux/bpf.h>

static long (*const bpf_redirect)(__u32 ifindex, __u64 flags) = (void *)BPF_FUNC_redirect;

__attribute__((section("xdp"), used)) int redirect(struct xdp_md *frame)
{
	return bpf_redirect(TARGET, 0);
}
