/**
 * Measures sequential TCP connections per second, with client and server on one CPU. On weir, a policy selects the
 * server.
 */
import { setPolicy } from '../test/index.ts';
import { compare, pairedClosely } from './paired.ts';
import type { Report } from './report.ts';
import { onEachNetwork, SHORT_MS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const CPU = '1';
const PORT = '7000';

const POLICY = [
  {
    endpointSelector: { matchLabels: { role: 'server' } },
    ingress: [
      {
        fromEndpoints: [{ matchLabels: { role: 'client' } }],
        toPorts: [{ ports: [{ port: PORT, protocol: 'TCP' }] }],
      },
    ],
  },
];

export async function connectRate(testbed: Testbed, rounds: number): Promise<Report> {
  const addresses = await onEachNetwork(async (network, name) => {
    await testbed.start(`client-${name}`, network, ['sleep', '1d'], ['role=client']);
    return testbed.start(`server-${name}`, network, ['traffic', 'accept', CPU, PORT], ['role=server']);
  });
  await setPolicy(testbed.host, POLICY);
  const rate = async (name: keyof typeof addresses): Promise<number> => {
    const command = ['connect', CPU, addresses[name], PORT, SHORT_MS];
    return (await testbed.measure<{ perSecond: number }>(`client-${name}`, ...command)).perSecond;
  };
  const results = await pairedClosely(rounds, {
    bridge: () => rate('bridge'),
    weir: () => rate('weir'),
    again: () => rate('again'),
  });
  await setPolicy(testbed.host, []);
  const rates = { what: 'connections, policy enforced', unit: '/s', bar: { atLeast: 1 } };
  return {
    title: testbed.titled('TCP connect rate'),
    ratios: [compare(rates, results.weir, { base: results.bridge, again: results.again })],
  };
}
