/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/* What the filters on a container's loopback device (resolver.h) and the gate for DNS (gate.bpf.c) both have to know. */
#pragma once

#define RESOLVER_ADDRESS bpf_htonl(0x7f00000b) /* 127.0.0.11 */
/*
 * The value of tc_index in the resolver's packets. No socket option sets this field, and packets that skip the egress
 * filter lack it.
 */
#define OWN_MARK 0x7765
/* The value of tc_index in the other queries, once the ingress filter has decided on them. */
#define FILTERED_MARK 0x7766
