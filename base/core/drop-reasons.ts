/** The drop reasons that code outside the datapath asks for. bpf/lib/drop.h is the source of all. */
export { DROP_REASONS } from './drop-reasons.gen.ts';

/** Reasons with lower numbers are Cilium's, and have Hubble's names. */
export const FIRST_OWN_DROP_REASON = 210;

/** No rule allows it. */
export const DROP_POLICY_DENIED = 133;
/** A deny rule matches. */
export const DROP_POLICY_DENY = 181;
export const DROP_AUTH_REQUIRED = 189;
export const DROP_INTERNAL_NETWORK = 211;
export const DROP_DNS_NAME = 222;
/** Only the agent reports it: a limit keeps an address of a DNS name from being allowed. */
export const DROP_NAME_LIMIT = 223;
/** The host firewall: no rule allows it, or a deny rule matches. */
export const DROP_HOST_POLICY_DENIED = 242;
export const DROP_HOST_POLICY_DENY = 243;

/** The reasons for which a server is not there or not ready, as while a stack starts. No rule has denied the packet. */
export const ABSENCE_DROP_REASONS: ReadonlySet<number> = new Set([151, 158, 169, 210, 221, 224, 241, 245]);

/** The reasons that are verdicts of the host firewall. */
export const HOST_DROP_REASONS: ReadonlySet<number> = new Set([
  DROP_HOST_POLICY_DENIED,
  DROP_HOST_POLICY_DENY,
]);

/** The reasons that are verdicts of the policy. */
export const POLICY_DROP_REASONS: ReadonlySet<number> = new Set([
  DROP_POLICY_DENIED,
  DROP_POLICY_DENY,
  DROP_AUTH_REQUIRED,
  DROP_DNS_NAME,
  DROP_HOST_POLICY_DENIED,
  DROP_HOST_POLICY_DENY,
]);
