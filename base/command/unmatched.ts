/**
 * Helps commands such as `weir observe` to explain a denied request. An L7 rule lists the requests, such as
 * `GET /api/.*`, that weir's proxy allows on a port. The flow of a denied request can name that rule, which would read
 * as if the rule had matched. So the commands print "no match in RULE" where `isUnmatched` is true.
 */
// past the index: a command loads only the files that it needs, so that it starts fast
import { PATH_REASONS, REASON_DENIED } from '../core/drop-reasons.ts';
import type { api } from '../core/index.ts';

const UNMATCHED_REASONS = new Set<string>([REASON_DENIED, ...Object.values(PATH_REASONS)]);

/**
 * Returns whether a request was denied because it matches none of the requests that the flow's L7 rule allows. `rule` is 0
 * if the flow has no rule. Other denied requests did match the rule, and the proxy refused them for another reason.
 */
export function isUnmatched({ type, rule, reason }: api.Flow): boolean {
  return type === 'l7' && rule !== 0 && UNMATCHED_REASONS.has(reason);
}
