/** Adds decisions at the edge of the host to the trace of a connection. Pure. */
import type { api } from '../../../base/core/index.ts';
import { strictness } from '../cluster/merge.ts';

/** A decision besides those of container policy. */
export interface Step {
  verdict: api.DirectionVerdict;
  reason: string;
  matched?: api.TraceMatch[];
}

const MILDEST_FIRST: readonly Step['verdict'][] = ['none', 'allowed', 'audited', 'denied'];
/** What a trace says of a side that is no container. */
const NO_POLICY = /(; )?(in|e)gress [^:;]+: no policy on this side/g;

export function byStrictness(a: Pick<Step, 'verdict'>, b: Pick<Step, 'verdict'>): number {
  return MILDEST_FIRST.indexOf(a.verdict) - MILDEST_FIRST.indexOf(b.verdict);
}

/** Returns the result with the stricter verdict, and with both reasons. */
export function withStep(result: api.TraceResult, step: Step): api.TraceResult {
  const own = step.verdict === 'none' ? 'allowed' : step.verdict;
  const verdict = strictness({ verdict: own }) > strictness(result) ? own : result.verdict;
  const former = result.reason.replace(NO_POLICY, '').replace(/^; /, '');
  const reason = [step.reason, former].filter(Boolean).join('; ');
  const { lines = [], networks } = result;
  return {
    ...result,
    verdict,
    reason,
    matched: [...(step.matched ?? []), ...result.matched],
    ...(networks &&
      verdict !== result.verdict && { networks: networks.map((each) => withVerdictOf(step, each)) }),
    lines: [
      ...lines.slice(0, lines.lastIndexOf('')),
      '',
      `Reason: ${reason}`,
      `Final verdict: ${verdict.toUpperCase()}`,
    ],
  };
}

function withVerdictOf({ verdict, reason }: Step, network: api.NetworkVerdict): api.NetworkVerdict {
  return verdict === 'none' || strictness(network) >= strictness({ verdict })
    ? network
    : { ...network, verdict, reason };
}

/** The same for the verdicts of the host firewall of `node`, which must all allow the connection. */
export function withFirewall(result: api.TraceResult, steps: readonly Step[], node: string): api.TraceResult {
  const { verdict } = steps.toSorted(byStrictness).at(-1)!;
  const deciding = steps.filter((step) => step.verdict === verdict);
  const matched = new Map(deciding.flatMap((step) => step.matched ?? []).map((match) => [match.rule, match]));
  const reason = [...new Set(deciding.map((step) => step.reason))].join('; ');
  return {
    ...withStep(result, { verdict, reason, matched: [...matched.values()] }),
    firewall: { verdict, node },
  };
}
