/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * A container queries Docker's DNS server at 127.0.0.11, so its queries stay on its loopback device. weir must see
 * them to enforce rules that allow DNS names, and to show names in flows. These programs run on that loopback device.
 * They pass the queries to weir's resolver while it listens there, and otherwise copy Docker's answers to the agent
 * (lib/dns/resolver.h).
 *
 * A container gets the egress program and one of the four ingress programs. These differ in which queries they drop
 * while the resolver is not running, so that no query bypasses the DNS rules. "The datapath" is weir's programs on the
 * container's veth pair.
 */
#include "lib/config.h"
#include "lib/dns/resolver.h"

char _license[] SEC("license") = "Dual BSD/GPL";

SEC("tc")
int resolver_egress(struct __sk_buff *skb)
{
	resolver_send(skb);
	return TC_ACT_UNSPEC;
}

/* Whether domains are blocked. It is read for each packet, so that `weir cleanup` can end the wait for a resolver. */
static __always_inline bool has_blocked_domains(void)
{
	const struct config *config = config_get();

	return config && (config->flags & CONFIG_DNS_FILTER);
}

/*
 * Ingress, for a container that may query Docker's server itself. While domains are blocked, its connections wait for
 * the resolver here, because Docker would give up on those that the datapath holds back.
 */
SEC("tc")
int guard_none(struct __sk_buff *skb)
{
	return resolver_receive(skb, has_blocked_domains() ? GUARD_TCP : GUARD_NONE);
}

/* Ingress, for a container whose queries Docker may forward past the datapath, and so past the block lists. */
SEC("tc")
int guard_lists(struct __sk_buff *skb)
{
	return resolver_receive(skb, has_blocked_domains() ? GUARD_ALL : GUARD_NONE);
}

/* Ingress, for a container with DNS rules whose queries Docker forwards through the datapath. */
SEC("tc")
int guard_tcp(struct __sk_buff *skb)
{
	return resolver_receive(skb, GUARD_TCP);
}

/* Ingress, for a container with DNS rules whose queries Docker forwards from the host. */
SEC("tc")
int guard_all(struct __sk_buff *skb)
{
	return resolver_receive(skb, GUARD_ALL);
}
