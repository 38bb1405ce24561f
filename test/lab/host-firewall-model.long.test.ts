/** With random rules for the host, real packets, `weir policy trace` and the model have the same verdicts. */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import type { api } from '../../base/core/index.ts';
import { SEED } from '../../base/core/seed.test-support.ts';
import {
  hostRules,
  isAllowed,
  type ModelClient,
  type ModelRule,
  OUTSIDE,
} from '../../features/trace/firewall/model.test-support.ts';
import { EdgeLab, hostAddressFor, SERVED } from './edge-lab.ts';
import { HOST } from './host-stack-lab.ts';
import type { Knock } from './knock.ts';

const RUNS = 15;
const edge = new EdgeLab('edgemodel');

function knocksTo(to: string, ports: readonly number[], rules: ModelRule[], client: ModelClient): Knock[] {
  return [
    ...ports.flatMap((port) => (['TCP', 'UDP'] as const).map((protocol) => ({ protocol, port }))),
    to.includes(':')
      ? ({ protocol: 'ICMPv6', port: 128 } as const)
      : ({ protocol: 'ICMP', port: 8 } as const),
  ].map((each) => ({
    ...each,
    to,
    ...('address' in client && { from: client.address }),
    isExpected: isAllowed(rules, client, each),
  }));
}

/** Returns a line for each connection on which the three disagree. */
async function differences(knocks: Knock[], container?: string): Promise<string[]> {
  const answered = await edge.knock(knocks, container);
  const lines: string[] = [];
  for (const [at, knock] of knocks.entries()) {
    const source: api.TraceParty = knock.from
      ? { address: knock.from }
      : { endpoint: `container-name:${container}` };
    const { verdict, reason } = await edge.trace(source, knock);
    if (answered[at] !== knock.isExpected || verdict !== (knock.isExpected ? 'allowed' : 'denied'))
      lines.push(`${JSON.stringify(knock)}: answered ${answered[at]}, trace ${verdict} (${reason})`);
  }
  return lines;
}

for (const [offset, routing] of (['kernel', 'direct'] as const).entries())
  edge.lab.test(
    `packets, trace and model agree on random host rules, with host-routing ${routing}`,
    async (_host, context) => {
      await edge.begin(routing);
      const verdicts: boolean[] = [];
      for (const rules of await fc.sample(hostRules, { seed: SEED * 2 + offset, numRuns: RUNS })) {
        await edge.replaceRules(rules);
        const outside = OUTSIDE.flatMap((address) =>
          knocksTo(hostAddressFor(address), [...SERVED.process, ...SERVED.published], rules, { address }),
        );
        const inside = [HOST[4], HOST[6]].flatMap((to) =>
          knocksTo(to, SERVED.process, rules, { labels: { role: 'a' } }),
        );
        const found = await Promise.all([differences(outside), differences(inside, 'client')]);
        assert.deepEqual(found.flat(), [], `${found.flat().join('\n')}\n${JSON.stringify(rules)}`);
        verdicts.push(...[...outside, ...inside].map(({ isExpected }) => isExpected));
      }
      assert.equal(new Set(verdicts).size, 2, 'the rules allow some connections and deny others');
      context.diagnostic(`${verdicts.length} connections, ${verdicts.filter(Boolean).length} allowed`);
    },
  );
