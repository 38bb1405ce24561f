import assert from 'node:assert/strict';
import test from 'node:test';
import { parsePolicy } from '../parse/parse.ts';
import { compile } from '../resolve/compile.ts';
import { decide } from '../resolve/decide.ts';
import type { Peer } from '../resolve/isolation.ts';
import { resolve } from '../resolve/resolve.ts';
import { decideHost, type HostQuery } from './decide-host.ts';
import { resolveHost } from './host-entries.ts';
import { compileHostPolicy } from './host-policy.ts';

const HOST = {
  name: 'one',
  labels: ['role=edge'],
  storePorts: [2379],
  ownPorts: {
    cluster: [{ protocol: 17, first: 8472, last: 8472 }],
    world: [{ protocol: 6, first: 2481, last: 2481 }],
    visit: { addresses: ['192.0.2.9'], ports: [{ protocol: 6, first: 2483, last: 2483 }] },
  },
  inSet: (set: string, address: string) => set === 'office' && address === '198.51.100.7',
};
const WEB: Peer = { id: 256, labels: ['container:app=web', 'weir:network=shop'] };
const DB: Peer = { id: 257, labels: ['container:app=db', 'weir:network=back'] };
const ports = (port: number, more = ''): string => `toPorts: [{ports: [{port: "${port}"${more}}]}]`;
const DENY_ALL = 'ingressDeny: [{fromEntities: [all]}]';

function reasonOf(fields: string, query: Partial<HostQuery>): string {
  const policy = compileHostPolicy(parsePolicy(`[{nodeSelector: {}, ${fields}}]`, 'f'), HOST);
  return decideHost(policy, { source: '198.51.100.7', protocol: 6, port: 80, ...query }).reason;
}

function allowsContainer(fields: string, peer: Peer, port = 80): boolean {
  const policy = compile(parsePolicy(`[{nodeSelector: {}, ${fields}}]`, 'f'));
  const entries = resolveHost(policy, HOST, [WEB, DB]) ?? [];
  return (
    decide(entries, { direction: 'ingress', peer, sameNetwork: true, protocol: 6, port }).verdict === 'allow'
  );
}

const EXCEPT = 'ingress: [{fromCIDRSet: [{cidr: 198.51.0.0/16, except: [198.51.100.0/25]}]}]';
const OF_CONTAINER = { isClusterHost: true, isMasqueraded: true };
const CASES: [title: string, fields: string, query: Partial<HostQuery>, reason: string][] = [
  ['the first rule denies by default', 'ingress: [{}]', {}, 'default-deny'],
  ['default deny can be turned off', 'ingress: [{}], enableDefaultDeny: {ingress: false}', {}, 'no-rules'],
  ['a deny wins over an allow', `ingress: [{${ports(80)}}], ${DENY_ALL}`, {}, 'deny'],
  ['an exception of a range is not allowed', EXCEPT, {}, 'default-deny'],
  ['the rest of a range is allowed', EXCEPT, { source: '198.51.100.128' }, 'allow'],
  [
    'an item without ports allows VRRP',
    'ingress: [{fromEntities: [world]}]',
    { protocol: 112, port: 0 },
    'allow',
  ],
  ['ping needs a rule', `ingress: [{${ports(8)}}]`, { protocol: 1, port: 8 }, 'default-deny'],
  ['no rule denies neighbour discovery', DENY_ALL, { source: 'fe80::1', protocol: 58, port: 135 }, 'always'],
  ['a deny without ports leaves SSH open', DENY_ALL, { port: 22 }, 'ssh'],
  ['UDP port 22 does not name SSH', `ingress: [{${ports(22, ', protocol: UDP')}}]`, { port: 22 }, 'ssh'],
  [
    'a range names SSH',
    `ingress: [{fromEntities: [host], ${ports(20, ', endPort: 30')}}]`,
    { port: 22 },
    'default-deny',
  ],
  ['strangers do not reach the tunnel', 'ingress: [{}]', { protocol: 17, port: 8472 }, 'default-deny'],
  ['a joining host reaches weir', 'ingress: [{}]', { port: 2481 }, 'weir'],
  ["a deny closes weir's ports for strangers", DENY_ALL, { port: 2481 }, 'deny'],
  [
    "no deny closes weir's ports for the cluster",
    DENY_ALL,
    { ...OF_CONTAINER, protocol: 17, port: 8472 },
    'weir',
  ],
  ["the cluster reaches the user's etcd", DENY_ALL, { isClusterHost: true, port: 2379 }, 'weir'],
  ["strangers do not reach the user's etcd", 'ingress: [{}]', { port: 2379 }, 'default-deny'],
  [
    'another host is not the world',
    'ingress: [{fromEntities: [world]}]',
    { isClusterHost: true },
    'default-deny',
  ],
  [
    "another host's container is not that host",
    'ingress: [{fromEntities: [remote-node]}]',
    OF_CONTAINER,
    'default-deny',
  ],
  [
    "another host's container is in the cluster",
    'ingress: [{fromEntities: [cluster]}]',
    OF_CONTAINER,
    'allow',
  ],
  ['a range from port 1 names SSH', `ingressDeny: [{${ports(1, ', endPort: 65535')}}]`, { port: 22 }, 'deny'],
  [
    'all ports of TCP do not name SSH',
    `ingressDeny: [{${ports(0, ', protocol: TCP')}}]`,
    { port: 22 },
    'ssh',
  ],
  ['one of several items names SSH', `ingress: [{${ports(80)}}, {${ports(22)}}]`, { port: 22 }, 'allow'],
  ['a port below a range is closed', `ingress: [{${ports(81, ', endPort: 90')}}]`, {}, 'default-deny'],
  ['a port above a range is closed', `ingress: [{${ports(70, ', endPort: 79')}}]`, {}, 'default-deny'],
  [
    'a gap between ports is closed',
    `ingress: [{toPorts: [{ports: [{port: 79}, {port: 81}]}]}]`,
    {},
    'default-deny',
  ],
  ['one of several ranges is enough', 'ingress: [{fromCIDR: [10.0.0.0/8, 198.51.100.7]}]', {}, 'allow'],
  ['one of several entities is enough', 'ingress: [{fromEntities: [host, world]}]', {}, 'allow'],
  [
    'a masquerade port makes no stranger a container',
    'ingress: [{fromEntities: [cluster]}]',
    { isMasqueraded: true },
    'default-deny',
  ],
  [
    'a visiting host reaches the ports that it checks',
    'ingress: [{}]',
    { source: '192.0.2.9', port: 2483 },
    'weir',
  ],
  ['strangers do not reach the ports for a visit', 'ingress: [{}]', { port: 2483 }, 'default-deny'],
  ['an address of one of the sets is allowed', 'ingress: [{fromSets: [other, office]}]', {}, 'allow'],
  ['an address of no set is not allowed', 'ingress: [{fromSets: [other]}]', {}, 'default-deny'],
  ['a query can name the set of its source', 'ingress: [{fromSets: [other]}]', { set: 'other' }, 'allow'],
  [
    'a query can put its source into no set',
    'ingress: [{fromSets: [office]}]',
    { set: null },
    'default-deny',
  ],
];

for (const [title, fields, query, reason] of CASES)
  test(`host firewall: ${title}`, () => assert.equal(reasonOf(fields, query), reason));

test('rules select a host by its name and labels, and keep their numbers', () => {
  const selectors = [
    '"weir:name": one',
    '"weir:name": two',
    'role: edge',
    'role: db',
    'kubernetes.io/hostname: one',
  ];
  const text = selectors.map((each) => `{nodeSelector: {matchLabels: {${each}}}, ingress: [{}]}`).join();
  const numbers = (host: Parameters<typeof compileHostPolicy>[1]): number[] =>
    compileHostPolicy(parsePolicy(`[${text}]`, 'f'), host).rules.map(({ number }) => number);
  assert.deepEqual(numbers(HOST), [1, 3, 5]);
  assert.deepEqual(numbers({ name: 'three', formerName: 'two', labels: [] }), [2]);
});

test('rules for containers never select the host, and rules for hosts no container', () => {
  const ofContainers = parsePolicy('[{endpointSelector: {}, ingress: [{}]}]', 'f');
  assert.equal(compileHostPolicy(ofContainers, HOST).isEnforced, false);
  assert.equal(resolveHost(compile(ofContainers), HOST, [WEB]), undefined);
  const ofHosts = compile(parsePolicy(`[{nodeSelector: {}, ${DENY_ALL}}]`, 'f'));
  const context = { mode: 'default', groupOf: () => 1 } as const;
  assert.deepEqual(resolve(ofHosts, WEB, [DB], context), resolve(compile([]), WEB, [DB], context));
});

test('containers on any network are peers of their host by labels and as the cluster, but not as the world', () => {
  const allowed = (peers: string): boolean[] =>
    [WEB, DB].map((peer) => allowsContainer(`ingress: [{${peers}}]`, peer));
  assert.deepEqual(allowed('fromEndpoints: [{matchLabels: {app: web}}]'), [true, false]);
  assert.deepEqual(allowed('fromEndpoints: [{}]'), [true, true]);
  assert.deepEqual(allowed('fromEntities: [cluster]'), [true, true]);
  assert.deepEqual(allowed('fromEntities: [world]'), [false, false]);
});

test('the policy map leaves SSH open to containers until a rule names it', () => {
  assert.equal(allowsContainer('ingressDeny: [{fromEntities: [cluster]}]', WEB, 22), true);
  assert.equal(allowsContainer(`ingress: [{fromEntities: [world], ${ports(22)}}]`, WEB, 22), false);
});

test('one of several rules turns on default deny or names SSH, in the table and in the policy map', () => {
  const open = `enableDefaultDeny: {ingress: false}, ingress: [{fromEntities: [host]}, {fromEntities: [host], ${ports(81)}}]`;
  const both = `${open}}, {nodeSelector: {}, ingress: [{}, {fromEntities: [host], toPorts: [{ports: [{port: 1}, {port: 22}]}]}]`;
  for (const port of [22, 80]) {
    assert.deepEqual([allowsContainer(open, WEB, port), allowsContainer(both, WEB, port)], [true, false]);
    assert.equal(reasonOf(both, { port }), 'default-deny');
  }
});

test('SSH stays open in the policy map for a container that a rule denies by its labels', () => {
  const fields =
    'ingress: [{fromEntities: [all]}], ingressDeny: [{fromEndpoints: [{matchLabels: {app: web}}]}]';
  assert.deepEqual(
    [allowsContainer(fields, WEB, 22), allowsContainer(fields, WEB), allowsContainer(fields, DB)],
    [true, false, true],
  );
});
