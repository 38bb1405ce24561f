/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * IPv4 and IPv6 addresses in one format: 16 bytes, IPv4 mapped into ::ffff:0:0/96 (RFC 4291 section 2.5.5.2). So the
 * same maps and code serve both versions. For example, 10.210.0.2 is ::ffff:10.210.0.2, and `word[3]` is the IPv4
 * address.
 */
#pragma once
#include <stdbool.h>
#include <linux/bpf.h>
#include <linux/types.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

struct addr {
	union {
		__be32 word[4];
		__u64 half[2];
	};
};

#define MAPPED_PREFIX bpf_htonl(0xffff)

static __always_inline struct addr addr_from4(__be32 ip)
{
	struct addr a = { .word = { 0, 0, MAPPED_PREFIX, ip } };

	return a;
}

/*
 * Reads an IPv6 address from a packet header. It is aligned to 8 bytes there, so two reads are enough. A copy of the
 * header on the stack must be declared with that alignment, or the verifier refuses the reads.
 */
static __always_inline struct addr addr_from6(const void *ip)
{
	const __u64 *half = ip;
	struct addr a = { .half = { half[0], half[1] } };

	return a;
}

static __always_inline bool addr_equal(const struct addr *a, const struct addr *b)
{
	return a->half[0] == b->half[0] && a->half[1] == b->half[1];
}

static __always_inline bool addr_is4(const struct addr *a)
{
	return a->half[0] == 0 && a->word[2] == MAPPED_PREFIX;
}

/* Whether an address is unspecified: 0.0.0.0 or ::. */
static __always_inline bool addr_is_none(const struct addr *a)
{
	return !a->half[0] && !a->word[3] && (!a->word[2] || a->word[2] == MAPPED_PREFIX);
}

static __always_inline bool addr_is_multicast4(const struct addr *a)
{
	return addr_is4(a) && bpf_ntohl(a->word[3]) >> 28 == 0xe;
}

static __always_inline bool addr_is_multicast6(const struct addr *a)
{
	return *(const __u8 *)a == 0xff;
}

static __always_inline bool addr_is_link_local6(const struct addr *a)
{
	return (a->word[0] & bpf_htonl(0xffc00000)) == bpf_htonl(0xfe800000);
}

/* Whether an address is ::1. */
static __always_inline bool addr_is_loopback6(const struct addr *a)
{
	return !a->half[0] && !a->word[2] && a->word[3] == bpf_htonl(1);
}

/* Whether an address is in 127.0.0.0/8. */
static __always_inline bool addr_is_loopback4(const struct addr *a)
{
	return addr_is4(a) && *(const __u8 *)&a->word[3] == 127;
}

/* Whether an address is fe80::1, the IPv6 gateway of containers on every network. */
static __always_inline bool addr_is_default_gateway(const struct addr *a)
{
	return a->word[0] == bpf_htonl(0xfe800000) && !a->word[1] && !a->word[2] && a->word[3] == bpf_htonl(1);
}

/* Orders addresses, so that both directions of a flow give the same connection key. Any total order would do. */
static __always_inline bool addr_less(const struct addr *a, const struct addr *b)
{
	return a->half[0] != b->half[0] ? a->half[0] < b->half[0] : a->half[1] < b->half[1];
}

/* Compares as 16-bit words: MAC addresses are aligned to 2 bytes everywhere, and clang would compare single bytes. */
static __always_inline bool mac_equal(const __u8 *left, const __u8 *right)
{
	const __u16 *a = (const __u16 *)left, *b = (const __u16 *)right;

	return !((a[0] ^ b[0]) | (a[1] ^ b[1]) | (a[2] ^ b[2]));
}

static __always_inline void mac_copy(__u8 *to, const __u8 *from)
{
	__u16 *a = (__u16 *)to;
	const __u16 *b = (const __u16 *)from;

	a[0] = b[0];
	a[1] = b[1];
	a[2] = b[2];
}

/* Distributes all bits of a number over the result. */
static __always_inline __u32 hash_mix(__u32 h)
{
	h ^= h >> 15;
	h *= 0x27d4eb2fu;
	return h ^ h >> 13;
}
