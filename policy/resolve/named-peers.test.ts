/** A named peer stands for many addresses, and must give each the verdicts and filters of its own names. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { ICMP, TCP, UDP } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { NAMES } from '../requests/random-requests.test-support.ts';
import { treatName } from '../requests/server-name.ts';
import { Container } from './container.test-support.ts';
import { decide } from './decide.ts';
import { Identities } from './identities.test-support.ts';
import type { Peer } from './isolation.ts';
import { NamedPeers } from './named-peers.ts';
import { selectorsAt } from './public-address.ts';
import { setups } from './random-setups.test-support.ts';
import { compiled, type Setup } from './reach.test-support.ts';
import { decideFilter } from './request-entry.ts';
import { type Resolution, resolver, SubjectPolicy } from './resolve.ts';

const FLOWS = [
  ...[22, 53, 80, 81, 443, 8443].map((port) => ({ protocol: TCP, port })),
  ...[53, 443].map((port) => ({ protocol: UDP, port })),
  { protocol: ICMP, port: 8 },
];
const ADDRESSES = [
  '203.0.113.1',
  '203.0.113.200',
  '198.51.100.1',
  '10.1.2.3',
  '10.1.9.9',
  '10.2.0.1',
  '192.168.1.1',
  'fd00:1::6',
  '2001:db8::1',
];

const few = <T>(value: fc.Arbitrary<T>, maxLength = 2) => fc.array(value, { minLength: 1, maxLength });
const ports = few(
  fc.constantFrom('22', '80', '443').map((port) => ({ port, protocol: 'TCP' })),
  1,
);
const toFQDNs = few(
  fc.constantFrom(...NAMES, '*', '*.a.io', '**.a.io').map((matchPattern) => ({ matchPattern })),
);
const toCIDRSet = few(
  fc.constantFrom<object>(
    { cidr: '0.0.0.0/0', except: ['10.0.0.0/8', '203.0.113.0/25'] },
    { cidr: '10.0.0.0/8', except: ['10.1.0.0/16'] },
    { cidr: '10.1.0.0/16', except: ['10.1.2.3/32'] },
    { cidr: '203.0.113.0/24' },
    { cidr: '::/0', except: ['fd00::/8'] },
  ),
);
const plainPorts = fc.tuple(fc.record({ ports }));
const toPorts = fc.oneof(
  { weight: 3, arbitrary: plainPorts },
  fc.tuple(fc.record({ ports, rules: fc.constantFrom('/a', '/b').map((path) => ({ http: [{ path }] })) })),
  fc.tuple(fc.record({ ports, serverNames: few(fc.constantFrom(...NAMES)) })),
);
/** It has many items on few ports, so that items often form one grant. */
const denseRule = fc.record(
  {
    endpointSelector: fc.constant({}),
    egress: few(
      fc.oneof({ weight: 3, arbitrary: fc.record({ toFQDNs, toPorts }) }, fc.record({ toCIDRSet, toPorts })),
      6,
    ),
    egressDeny: few(fc.record({ toCIDRSet, toPorts: plainPorts })),
  },
  { requiredKeys: ['endpointSelector', 'egress'] },
);
const scenes = fc
  .tuple(setups, fc.array(denseRule, { maxLength: 2 }), fc.constantFrom(true, true, false))
  .map(([setup, dense, hasLabels]): Setup => ({
    ...setup,
    labels: hasLabels ? setup.labels : [],
    imported: [...setup.imported, ...dense],
  }));
const answers = fc.array(
  fc.record({
    address: fc.constantFrom(...ADDRESSES),
    names: few(fc.constantFrom(...NAMES, 'c.org', 'intranet'), 4),
  }),
  { minLength: 8, maxLength: 8 },
);

/** Returns the verdict, its rule and the filter for each kind of connection to a peer. */
function treatment({ entries, requests }: Resolution, peer: Peer) {
  return FLOWS.map((flow) => {
    const query = { ...flow, direction: 'egress' as const, peer, sameNetwork: false };
    const { verdict, reason, rule, redirected } = decide(entries, query);
    return { ...flow, verdict, reason, rule, redirected, filter: decideFilter(requests, query) };
  });
}

/** Whether the proxy serves a connection for one of these names only if it knows the address. */
function needsAddress({ verdict, filter }: ReturnType<typeof treatment>[number], names: string[]): boolean {
  if (verdict !== 'allow' || filter?.kind !== 'tls') return false;
  const treatments = names.map((name) => treatName(filter, name));
  return (
    filter.passthroughTo !== undefined || treatments.some((each) => each.action === 'open' && each.isResolved)
  );
}

test('the peer of an address has the verdicts and filters of all its selectors, for random rules and names', async () => {
  const seen = new Set<string>();
  const property = fc.property(scenes, answers, (setup, resolved) => {
    const { self, policy, context } = compiled(setup);
    const identities = new Identities(policy.cidrs);
    const peers = NamedPeers.of(new SubjectPolicy(policy, self, [], context).rules);
    const treatmentOf = (peer: Peer) =>
      treatment(resolver(policy, [peer, ...identities.ranges], context, setup)(self), peer);
    for (const { address, names } of resolved) {
      // The true peer has every selector of the policy that matches, and the narrowest of all its CIDRs.
      const range = identities.of({ kind: 'address', address });
      const selectors = selectorsAt(
        address,
        names.flatMap((name) => policy.names.selecting(name)),
      );
      const expected = treatmentOf({ id: 0x1ff_0000, labels: [], named: { selectors, within: range.cidr } });
      const { grants } = peers;
      const namedAt = (some: string[]) =>
        grants.at(
          address,
          some.flatMap((name) => grants.selecting(name)),
          [],
        );
      const peer = peers.ensure(namedAt(names), () => void seen.add('not prepared'));
      assert.deepEqual(treatmentOf(peer ?? range), expected, `${address} ${names.join()}`);
      // The resolver and the agent add the grants of one answer after the other.
      assert.equal(
        names.reduce((sum, name) => sum | grants.of(namedAt([name])), 0n),
        peer?.grants ?? 0n,
      );
      if (peer === undefined) continue;
      if (expected.some((flow) => needsAddress(flow, names))) {
        assert.ok(grants.needsProxy(peer.grants), `${names.join()} must wait for the proxy`);
        seen.add('intercepted');
      }
      if (peer.named.selectors.some((each) => !selectors.includes(each))) seen.add('other selectors');
      if (peer.named.within !== range.cidr) seen.add('another CIDR');
      for (const { verdict, filter } of expected) seen.add(verdict).add(filter?.kind ?? 'direct');
    }
  });
  await fc.assert(property, { numRuns: sized(80, 3_000) });
  const wanted = [
    'allow',
    'deny',
    'direct',
    'http',
    'tls',
    'not prepared',
    'intercepted',
    'other selectors',
    'another CIDR',
  ];
  assert.deepEqual(
    wanted.filter((each) => !seen.has(each)),
    [],
    'one-sided test',
  );
});

/** Returns the verdicts on port 22 for an address of a.io inside 203.0.113.0/24, and for one outside. */
function verdictsAt(container: Container) {
  const peers = NamedPeers.of(
    new SubjectPolicy(container.policy, container.self, [], container.context).rules,
  );
  return ['203.0.113.1', '198.51.100.1'].map((address) => {
    const peer = peers.ensure(peers.grants.at(address, ['a.io'], []))!;
    return treatment(container.resolve(peer), peer).find(({ port }) => port === 22)?.verdict;
  });
}

test("an address of a sandbox's name needs the authentication of an imported range, although that allows nothing", () => {
  const imported = ['egress: [{toCIDR: [203.0.113.0/24], authentication: {mode: required}}]'];
  const sandbox = new Container(['container:weir.egress=a.io:22', 'weir:only-labels=true'], { imported });
  assert.deepEqual(verdictsAt(sandbox), ['deny', 'allow']);
});

test('an address in a range does not get the built-in denial of a metadata address in the same list', () => {
  const labels = ['weir:image-egress=a.io:22, 203.0.113.0/24, 169.254.169.254'];
  assert.deepEqual(verdictsAt(new Container(labels, { deniesMetadata: true })), ['allow', 'allow']);
});

test('only the answers for a name with a denied request wait for the proxy', () => {
  const { policy, self, context } = new Container([
    'container:weir.egress=*.io:443',
    'weir:egress-deny=a.io:443 PUT',
  ]);
  const { grants } = NamedPeers.of(new SubjectPolicy(policy, self, [], context).rules);
  const waits = (name: string) =>
    (grants.of(grants.at('203.0.113.1', grants.selecting(name), [])) & grants.table.intercepted) !== 0n;
  assert.deepEqual([waits('a.io'), waits('b.io')], [true, false]);
});

test('the proxy needs an address without grants only under a denial of requests to all names', () => {
  const needsProxy = (denied: string): boolean => {
    const { self, policy, context } = compiled({
      ...{ labels: [`weir:egress-deny=${denied}`], imported: [], allows: [], network: undefined },
      ...{ mode: 'on', policyMode: 'default', checksServerNames: true, sharesFilters: false },
    });
    return NamedPeers.of(new SubjectPolicy(policy, self, [], context).rules).grants.needsProxy(0n);
  };
  assert.deepEqual(['*:443 GET', 'a.io:443 GET', '*:22'].map(needsProxy), [true, false, false]);
});
