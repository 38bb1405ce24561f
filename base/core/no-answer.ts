import type { UnavailableHost } from './api.gen.ts';

/**
 * The message of the error when the agent of another host in the cluster has not answered a request. It is a shared
 * constant so that `weir observe` can recognize it: that command prints "host X does not answer" with the error's
 * message, and omits this one, which would add nothing.
 */
export const NO_ANSWER = 'no answer';

/** Returns one line for hosts that were asked and have not answered, as in `host a: no answer; host b: …`. */
export function describeUnavailable(hosts: readonly UnavailableHost[]): string {
  return hosts.map(({ node, reason }) => `host ${node}: ${reason}`).join('; ');
}
