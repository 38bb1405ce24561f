/** Makes one result of the traces of two hosts: that of the source has decided on egress, the other on ingress. */
import type { api } from '../../../base/core/index.ts';

type Verdict = api.TraceResult['verdict'];

/** What a host has said. */
export interface HostTrace {
  node: string;
  result: api.TraceResult;
}

const MILDEST_FIRST: readonly Verdict[] = ['allowed', 'redirected', 'audited', 'denied'];

export function strictness({ verdict }: { verdict: Verdict }): number {
  return MILDEST_FIRST.indexOf(verdict);
}

export function isRefused({ verdict }: { verdict: Verdict }): boolean {
  return verdict === 'denied' || verdict === 'audited';
}

/** Returns the strictest verdict, with the reasons of the hosts that refuse, or else of all. */
function decided(
  all: readonly { node: string; verdict: Verdict; reason: string }[],
): Pick<api.TraceResult, 'verdict' | 'reason'> {
  const deciding = all.some(isRefused) ? all.filter(isRefused) : all;
  return {
    verdict: MILDEST_FIRST[Math.max(...all.map(strictness))]!,
    reason: deciding.map(({ node, reason }) => `on host ${node}, ${reason}`).join('; '),
  };
}

/** Returns the verdicts on the networks that all hosts have traced. */
function mergeNetworks(traces: readonly HostTrace[]): api.NetworkVerdict[] {
  const all = traces.flatMap(({ node, result }) =>
    (result.networks ?? []).map((each) => ({ ...each, node })),
  );
  return [...new Set(all.map(({ network }) => network))].flatMap((network) => {
    const verdicts = all.filter((each) => each.network === network);
    return verdicts.length === traces.length ? [{ network, ...decided(verdicts) }] : [];
  });
}

/** Returns the lines between the heading and the reason. */
function hostSteps({ node, result: { lines = [] } }: HostTrace): string[] {
  return ['', `On host ${node}:`, ...lines.slice(3, lines.lastIndexOf(''))];
}

/** `traces`: of the source's host and of the destination's, or of one host that has decided on both sides. */
export function mergeTraces(traces: readonly [HostTrace, ...HostTrace[]]): api.TraceResult {
  const [{ result: first }, { result: last } = traces[0]] = traces;
  const { verdict, reason } = decided(traces.map(({ node, result }) => ({ ...result, node })));
  const requestRules = traces.flatMap(({ result }) => result.requestRules ?? []);
  const networks = mergeNetworks(traces);
  return {
    verdict,
    ingress: last.ingress,
    egress: first.egress,
    matched: traces.flatMap(({ node, result }) => result.matched.map((match) => ({ ...match, node }))),
    ...(requestRules.length > 0 && { requestRules }),
    reason,
    ...(last.otherCluster && { otherCluster: last.otherCluster }),
    ...(last.firewall && { firewall: last.firewall }),
    ...(networks.length > 0 && { networks }),
    lines: [
      ...(first.lines ?? []).slice(0, 2),
      ...traces.flatMap(hostSteps),
      '',
      `Reason: ${reason}`,
      ...networks.map(
        (each) => `Destination address on network ${each.network}: ${each.verdict} (${each.reason})`,
      ),
      `Final verdict: ${verdict.toUpperCase()}`,
    ],
  };
}

/** Adds a remark to the reason. */
export function withNote(result: api.TraceResult, note: string): api.TraceResult {
  const lines = (result.lines ?? []).map((line) => (line.startsWith('Reason: ') ? `${line}; ${note}` : line));
  return { ...result, reason: `${result.reason}; ${note}`, lines };
}
