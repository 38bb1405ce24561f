/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Packets between containers of different hosts travel in VXLAN, or in GRE inside WireGuard. Both headers carry the
 * sender's identity. The definitions are in a file of their own, because the programs for block lists (block.bpf.c)
 * also read these headers.
 */
#pragma once
#include <linux/if_ether.h>
#include <linux/udp.h>

#define TUNNEL_PORT 8472 /* UDP port for packets between containers of different hosts */

/* Kernels before 6.0 refuse a struct bpf_tunnel_key with the fields behind this size. */
#define TUNNEL_KEY_SIZE offsetof(struct bpf_tunnel_key, local_ipv4)
/*
 * Replaces the sender's identity in the tunnel header of relayed packets: those of a client of one host's published
 * port, on their way to a backend on another host (service/relay.h). No container or host has this number.
 */
#define RELAY_IDENTITY 8

struct vxlan_header {
	struct udphdr udp;
	__be32 flags;
	__be32 vni; /* the sender's identity, in the upper 24 bits */
	struct ethhdr eth;
} __attribute__((packed));

/* The header that carries the identity inside WireGuard (wireguard.h). */
struct gre_header {
	__be16 flags;
	__be16 protocol;
	__be32 key;
};
