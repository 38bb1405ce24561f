/**
 * The result of `weir policy trace` inside the agent. It is built in steps: first the containers' policy, then the host
 * firewall, block lists and published ports. So it has more fields than the API's result. `lines` is the output for
 * `--verbose`.
 */
import type { api } from '../../base/core/index.ts';

export interface Trace extends api.TraceResult {
  /**
   * The reason to show if the host firewall, a block list or a published port adds a reason of its own. It is `reason`
   * without the parts that only say that a side has no policy. Default: `reason`.
   */
  policyReason?: string;
  /** Set if `advice` is about both sides, and not one line for each. */
  isAdviceWhole?: boolean;
}

/** Returns the result without the fields that are not part of the API. */
export function toApiResult({
  policyReason: _internal,
  isAdviceWhole: _isAdviceWhole,
  ...result
}: Trace): api.TraceResult {
  return result;
}

/** Replaces the reason. In `lines`, it follows the last empty line. */
export function withReason(result: Trace, reason: string, policyReason = reason): Trace {
  const { lines = [] } = result;
  const gapAt = lines.lastIndexOf('');
  return {
    ...result,
    reason,
    policyReason,
    lines: gapAt < 0 ? lines : lines.toSpliced(gapAt + 1, 1, `Reason: ${reason}`),
  };
}
