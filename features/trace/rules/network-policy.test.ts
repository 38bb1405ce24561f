import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../../base/core/long.test-support.ts';
import * as fc from '../../../base/core/random.test-support.ts';
import { compile, parsePolicy, type PolicyContext, trace, type TraceQuery } from '../../../policy/index.ts';
import * as kubernetes from '../../../policy/parse/network-policy-model.test-support.ts';

const GROUPS: Record<string, number> = { front: 2, back: 3 };
const CONTEXT: PolicyContext = { mode: 'default', groupOf: (network) => GROUPS[network] ?? 0 };
const PROTOCOLS: Record<number, 'TCP' | 'UDP' | 'SCTP' | 'ICMP'> = {
  6: 'TCP',
  17: 'UDP',
  132: 'SCTP',
  1: 'ICMP',
};

function labelsOf(party: kubernetes.Party): string[] {
  if (party === 'host') return ['reserved:host'];
  if ('address' in party) return [`cidr:${party.address}`];
  const own = Object.entries(party.labels).map(([key, value]) => `${key}=${value}`);
  return [...own, `weir:network=${party.namespace}`];
}

test('gives the same verdicts as the Kubernetes model for random policies, pods and ports', async () => {
  const seen = { allowed: 0, isolated: 0, free: 0 };
  await fc.assert(
    fc.property(
      kubernetes.networkPolicies,
      kubernetes.pod,
      fc.array(fc.tuple(kubernetes.party, kubernetes.traffic), { minLength: 1, maxLength: 8 }),
      (policies, pod, cases) => {
        const policy = compile(parsePolicy(JSON.stringify(policies), 'random'));
        for (const [other, traffic] of cases) {
          const expected = kubernetes.judge(policies, pod, other, traffic);
          const [source, destination] = traffic.direction === 'egress' ? [pod, other] : [other, pod];
          const dports: TraceQuery['dports'] = [
            { port: traffic.port, protocol: PROTOCOLS[traffic.protocol] ?? 'ANY' },
          ];
          const query: TraceQuery = { source: labelsOf(source), destination: labelsOf(destination), dports };
          const found = trace(policy, query, CONTEXT);
          const judgement = found[traffic.direction];
          seen[expected]++;
          // Without a policy the default isolation applies, which allows less than Kubernetes.
          if (expected === 'free')
            assert.ok(
              found.matched.every(({ rule, direction }) => rule === 0 || direction !== traffic.direction),
            );
          else assert.equal(judgement, expected === 'allowed' ? 'allowed' : 'denied', found.lines.join('\n'));
        }
      },
    ),
    { numRuns: sized(90, 600) },
  );
  assert.ok(Math.min(...Object.values(seen)) > sized(15, 100), `one-sided test: ${JSON.stringify(seen)}`);
});
