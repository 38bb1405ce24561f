import { UserError } from '../../base/core/index.ts';

/**
 * Returns what is wrong with an item of a label, and what would be right.
 * @error POLICY_LABEL_INVALID A [label](labels.md) of the container has a mistake in its value or its key:
 * `weir.ingress`, `weir.egress`, `weir.secrets`, `weir.inspect`, `weir.no-inspect` or `weir.deny-response`. The same
 * error covers the network options `weir.ingress` and `weir.egress`, and the rules given to `weir run`, `weir allow`
 * and `weir firewall set`. The message contains the wrong entry and a correct example.
 */
export function invalidItem(problem: string, hint: string): UserError {
  return new UserError('POLICY_LABEL_INVALID', problem, { hint });
}
