import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../../base/core/index.ts';
import { sized } from '../../../base/core/long.test-support.ts';
import * as fc from '../../../base/core/random.test-support.ts';
import { compile, compileHostPolicy, parsePolicy } from '../../../policy/index.ts';
import { type FirewallState, traceFirewall } from './firewall-trace.ts';
import {
  hostRulesWithSets,
  inSet,
  isAllowed,
  type ModelClient,
  type ModelPort,
  NODE_LABEL,
  OUTSIDE,
  PORTS,
} from './model.test-support.ts';

function stateOf(rules: readonly object[], mode: FirewallState['mode'] = 'enforce'): FirewallState {
  const [parsed, host] = [
    parsePolicy(JSON.stringify(rules), 'test'),
    { name: 'one', labels: [NODE_LABEL], inSet },
  ];
  const context = { mode: 'default', groupOf: () => 2 } as const;
  return { host, mode, context, policy: compileHostPolicy(parsed, host), compiled: compile(parsed) };
}

function labelsOf(client: ModelClient): string[] {
  if ('labels' in client) return Object.entries(client.labels).map((pair) => pair.join('='));
  return [...(client.isClusterHost ? ['reserved:remote-node'] : []), `cidr:${client.address}`];
}

const CLIENTS: ModelClient[] = [
  ...OUTSIDE.map((address) => ({ address })),
  { address: '198.51.100.131', isClusterHost: true },
  { labels: { role: 'a' } },
  { labels: { role: 'c' } },
];

function portsFor(client: ModelClient): ModelPort[] {
  const isIpv6 = 'address' in client && client.address.includes(':');
  return [
    ...PORTS.flatMap((port) => (['TCP', 'UDP'] as const).map((protocol) => ({ protocol, port }))),
    isIpv6 ? { protocol: 'ICMPv6', port: 128 } : { protocol: 'ICMP', port: 8 },
  ];
}

test('a trace to the host has the verdict of the model, for random rules and every kind of client', async () => {
  await fc.assert(
    fc.property(hostRulesWithSets, (rules) => {
      const state = stateOf(rules);
      for (const client of CLIENTS)
        for (const dport of portsFor(client)) {
          const { verdict, reason } = traceFirewall(state, { source: labelsOf(client), dport });
          assert.equal(
            verdict !== 'denied',
            isAllowed(rules, client, dport),
            `${labelsOf(client).join()}: ${reason}`,
          );
        }
    }),
    { numRuns: sized(25, 100) },
  );
});

const RULES = [
  {
    labels: ['name=a'],
    nodeSelector: {},
    ingress: [{ fromCIDR: ['0.0.0.0/1'], toPorts: [{ ports: [{ port: '443' }] }] }],
  },
  {
    nodeSelector: {},
    ingressDeny: [{ fromCIDR: ['198.51.100.0/24'], toPorts: [{ ports: [{ port: '81' }] }] }],
  },
];
const tcp = (port: number): api.TracePort => ({ port, protocol: 'TCP' });

for (const [source, dport, mode, expected] of [
  ['cidr:100.0.0.1', tcp(443), 'enforce', 'allowed: rule 1 allows it'],
  ['reserved:world', tcp(443), 'enforce', 'denied: no rule allows it (default deny)'],
  ['cidr:198.51.100.7', tcp(81), 'enforce', 'denied: rule 2 denies it'],
  ['cidr:198.51.100.7', tcp(22), 'enforce', 'allowed: SSH stays open until a rule names port 22'],
  ['role=a', tcp(2480), 'enforce', 'denied: no rule allows it (default deny)'],
  [
    'reserved:world',
    { port: 3, protocol: 'ICMP' },
    'enforce',
    'allowed: control messages are always allowed',
  ],
  ['reserved:host', tcp(81), 'enforce', 'none: the host always reaches itself'],
  ['cidr:198.51.100.7', tcp(81), 'audit', 'audited: rule 2 denies it; allowed because its mode is audit'],
  ['cidr:198.51.100.7', tcp(81), 'off', 'none: rule 2 denies it; allowed because its mode is off'],
] as const)
  test(`a trace from ${source} to ${dport.port}/${dport.protocol} of the host in mode ${mode} says "${expected}"`, () => {
    const { verdict, reason } = traceFirewall(stateOf(RULES, mode), { source: [source], dport });
    assert.equal(reason.replace(/^host firewall \S+/, `${verdict}:`), expected);
  });
