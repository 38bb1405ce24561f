/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Answers the ARP requests (RFC 826) of containers. weir has no bridge that would carry a request to the other
 * containers: the gateway and all neighbours are reached through the host side of the container's veth pair. So the
 * program there replies itself. For the host's addresses it gives the MAC address of that device. For any other address
 * it gives a MAC address that encodes the requested one, which later shows through which neighbour the container has
 * routed a packet (router/next-hop.h).
 *
 * An address is "claimed" if the container uses it in addition to its own, such as a virtual IP of keepalived. The
 * label weir.sources must allow that. The container that has last announced such an address is its "holder", and gets
 * its packets (router/claims.h).
 */
#pragma once
#include "../deliver.h"
#include "../router/claims.h"
#include "../router/next-hop.h"

/* <linux/if_arp.h> needs libc headers. */
#define ARPHRD_ETHER 1
#define ARPOP_REQUEST 1
#define ARPOP_REPLY 2

struct arp_frame {
	__u8 destination[6];
	__u8 source[6];
	__be16 ethertype;
	__be16 hardware;
	__be16 protocol;
	__u8 hardware_length;
	__u8 protocol_length;
	__be16 operation;
	__u8 sender_mac[6];
	__be32 sender_ip;
	__u8 target_mac[6];
	__be32 target_ip;
} __attribute__((packed));

/* Whether ARP requests for an address are answered: for all unicast addresses except the container's own. */
static __always_inline bool arp_is_answered(const struct device *device, const struct addr *target)
{
	if (!is_forwardable(target))
		return false;
	return addr_equal(target, &device->gateway4) || !device_owner(device, target);
}

/*
 * Answers ARP requests of a container. Its announcements and replies go to the host, unless they are for a claimed
 * address: those only make it the holder of that address. Returns 0 or a drop reason.
 */
static __noinline int arp_send(struct __sk_buff *skb, struct context *context, const struct device *device)
{
	const struct endpoint *endpoint = &device->endpoint;
	struct arp_frame frame __attribute__((aligned(8)));
	__be32 target_ip;
	bool is_claimed;
	int reason;

	if (bpf_skb_load_bytes(skb, 0, &frame, sizeof(frame)) < 0)
		return DROP_INVALID;
	if (frame.hardware != bpf_htons(ARPHRD_ETHER) || frame.protocol != bpf_htons(ETH_P_IP) ||
	    frame.hardware_length != 6 || frame.protocol_length != 4)
		return DROP_INVALID;
	context->packet.source = addr_from4(frame.sender_ip);
	context->packet.destination = addr_from4(frame.target_ip);
	if (!mac_equal(frame.source, endpoint->mac) || !mac_equal(frame.sender_mac, endpoint->mac))
		return DROP_INVALID_SOURCE_MAC;
	/* an ARP probe has no sender address (RFC 5227) */
	is_claimed = frame.sender_ip && !device_owner(device, &context->packet.source);
	reason = is_claimed ? claim_announce(device, &context->packet.source) : 0;
	if (reason)
		return reason;
	if (frame.operation == bpf_htons(ARPOP_REPLY) || frame.sender_ip == frame.target_ip) {
		context->outcome.action = is_claimed ? TC_ACT_SHOT : TC_ACT_OK;
		return 0;
	}
	target_ip = frame.target_ip;
	if (frame.operation != bpf_htons(ARPOP_REQUEST))
		return DROP_UNKNOWN_L3_TARGET;
	/* a reply to a probe means that the address is in use, which is only certain for the gateway's address */
	if (!frame.sender_ip && target_ip != device->gateway4.word[3])
		return DROP_MULTICAST;
	if (!arp_is_answered(device, &context->packet.destination))
		return DROP_UNKNOWN_L3_TARGET;
	__builtin_memcpy(frame.destination, frame.sender_mac, 6);
	__builtin_memcpy(frame.source, endpoint->gateway_mac, 6);
	__builtin_memcpy(frame.target_mac, frame.sender_mac, 6);
	frame.target_ip = frame.sender_ip;
	__builtin_memcpy(frame.sender_mac, endpoint->gateway_mac, 6);
	if (target_ip != device->gateway4.word[3] && !is_host(&context->packet.destination))
		hop_mac(frame.sender_mac, device, &context->packet.destination);
	frame.sender_ip = target_ip;
	frame.operation = bpf_htons(ARPOP_REPLY);
	if (bpf_skb_store_bytes(skb, 0, &frame, sizeof(frame), 0) < 0)
		return DROP_WRITE_ERROR;
	context->outcome.action = bpf_redirect(skb->ifindex, 0);
	return 0;
}
