import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { parsePolicy } from '../parse/parse.ts';
import type { RequestFilter, TlsFilter } from '../requests/filter.ts';
import { filterContent } from '../requests/filter-text.ts';
import { usedRequestKinds } from '../requests/kinds.ts';
import { decideRequest } from '../requests/match.ts';
import { type Interception, treatName, passthroughFilter } from '../requests/server-name.ts';
import type { Rule } from '../rule.ts';
import { compile } from './compile.ts';
import { decide } from './decide.ts';
import { selectsName } from './dns-name.ts';
import { contextOf } from './identities.test-support.ts';
import type { Peer } from './isolation.ts';
import { decideFilter } from './request-entry.ts';
import { resolve, resolver } from './resolve.ts';
import { allow, declare, get, item, list, NAMES } from './egress-lists.test-support.ts';

const CONTEXT = contextOf({ mode: 'default' });
/** Looks up connections to an address to which all of `names` have resolved. */
function connect(rules: Rule[], names: string[], labels = ['weir:network=front'], sharesFilters = false) {
  const policy = compile(rules);
  const selectors = names.flatMap((name) => policy.names.selecting(name));
  const peer: Peer = { id: 0x100_0001, labels: [], named: { selectors, within: undefined } };
  const { entries, requests } = resolver(policy, [peer], CONTEXT, { sharesFilters })({ id: 300, labels });
  return (port: number, protocol = 6): { isAllowed: boolean; filter: RequestFilter | undefined } => {
    const query = { direction: 'egress', peer, sameNetwork: false, protocol, port } as const;
    return { isAllowed: decide(entries, query).verdict === 'allow', filter: decideFilter(requests, query) };
  };
}

test('a request needs an item for its own name in each list, whichever names share the address', async () => {
  const seen = new Set<string>();
  const property = fc.property(fc.tuple(list, list, list), fc.subarray(NAMES), (lists, names) => {
    const { labels, rules } = declare(lists);
    const { isAllowed, filter } = connect(rules, names, labels)(443);
    for (const name of names) {
      const expected = ['/x', '/y', '/z'].map((path) => allow(lists, name, path));
      const passes = (path: string): boolean =>
        isAllowed && (filter === undefined || decideRequest(filter, get(name, path)).isAllowed);
      assert.deepEqual(['/x', '/y', '/z'].map(passes), expected, name);
      if (!expected.includes(true)) continue;
      const { action } =
        filter?.kind === 'tls' ? treatName(filter, name, () => ['api.a.io']) : { action: 'pass' };
      assert.equal(action, name === 'api.a.io' || expected.includes(false) ? 'open' : 'pass', name);
      seen.add(`${name} ${action}`);
    }
  });
  await fc.assert(property, { numRuns: sized(60, 300) });
  assert.equal(seen.size, 5, 'one-sided test');
});

/** Returns what the proxy does with a server name, at an address to which `names` have resolved. */
function outcomeOf(filter: RequestFilter | undefined, name: string, names: string[]): string {
  if (filter?.kind !== 'tls') return filter?.kind ?? 'pass';
  const treatment = treatName(filter, name, () => ['api.a.io']);
  if (treatment.action === 'open') {
    const passes = ['/x', '/y', '/z'].filter((path) => decideRequest(filter, get(name, path)).isAllowed);
    return names.includes(name) ? ['open', ...passes, ...treatment.secrets].join(' ') : 'refuse';
  }
  const isListed = (selectors: string[]): boolean =>
    selectors.some((selector) => names.some((each) => selectsName(selector, each)));
  return (filter.passthroughTo ?? []).every(isListed) ? treatment.action : 'refuse';
}

test('a shared filter treats the names of an address alike, and lets no other name pass in addition', async () => {
  const property = fc.property(fc.tuple(list, list, list), fc.subarray(NAMES), (lists, names) => {
    const { labels, rules } = declare(lists);
    const [own, shared] = [false, true].map((shares) => connect(rules, names, labels, shares)(443));
    for (const name of own!.isAllowed ? NAMES : []) {
      const [before, after] = [own, shared].map((each) => outcomeOf(each!.filter, name, names));
      if (names.includes(name) || after !== 'refuse') assert.equal(after, before, name);
    }
  });
  await fc.assert(property, { numRuns: sized(80, 500) });
});

test('the addresses of all names of a label have one filter', async () => {
  const ofNames = fc.array(
    item.filter(({ peer, ports }) => peer !== 'world' && ports !== ':80'),
    { minLength: 1, maxLength: 4 },
  );
  const property = fc.property(ofNames, (items) => {
    const { labels, rules } = declare([items]);
    const all = [...NAMES.map((name) => [name]), NAMES].map((names) =>
      connect(rules, names, labels, true)(443),
    );
    assert.equal(new Set(all.flatMap((each) => (each.isAllowed ? JSON.stringify(each.filter) : []))).size, 1);
  });
  await fc.assert(property, { numRuns: sized(40, 200) });
});

function egress(...items: object[]): Rule[] {
  return parsePolicy(JSON.stringify([{ endpointSelector: {}, egress: items }]), 'test');
}

function to(name: string, port: string, more: object = {}, endPort?: number): object {
  const peer = name === 'world' ? { toEntities: [name] } : { toFQDNs: [{ matchPattern: name }] };
  return { ...peer, toPorts: [{ ports: [{ port, endPort, protocol: 'ANY' }], ...more }] };
}

function tlsOf(rules: Rule[], port = 443): TlsFilter {
  const { filter } = connect(rules, NAMES)(port);
  assert.ok(filter?.kind === 'tls');
  return filter;
}

function actionsOf(filter: TlsFilter): string {
  return [...NAMES, ''].map((name) => treatName(filter, name).action).join(' ');
}

function interceptionOf(filter: TlsFilter, name = 'api.a.io'): Interception {
  const treatment = treatName(filter, name);
  assert.ok(treatment.action === 'open');
  return treatment;
}

const ONLY_X = { rules: { http: [{ path: '/x' }] } };
const ENDS = { terminatingTLS: { secret: { name: 'server' } } };
const OPENS = { originatingTLS: { secret: { namespace: 'ns', name: 'upstream' } } };

test('of a range of ports of a name, only 443 is opened, and none allows UDP', () => {
  const at = connect(egress(to('api.a.io', '80', ONLY_X, 500)), NAMES);
  const kinds = [79, 80, 442, 443, 444, 500, 501].map((port) => at(port).isAllowed && at(port).filter?.kind);
  assert.deepEqual(kinds, [false, 'http', 'http', 'tls', 'http', 'http', false]);
  assert.equal(at(443, 17).isAllowed, false);
});

test('a plain name without server names lifts nothing for another name on its address', () => {
  const rules = egress(to('api.a.io', '443', ONLY_X), to('b.io', '443'));
  assert.equal(actionsOf(tlsOf(rules)), 'open refuse pass refuse');
  assert.equal(actionsOf(passthroughFilter(tlsOf(rules))), 'refuse refuse pass refuse');
  assert.equal(connect(rules, ['b.io'])(443).filter, undefined);
});

test('server names narrow the names of a rule, and add none', () => {
  const rules = egress(to('*.a.io', '443', { ...ONLY_X, serverNames: ['api.*.io', 'b.io'] }));
  assert.equal(actionsOf(tlsOf(rules)), 'open refuse refuse refuse');
  assert.deepEqual(passthroughFilter(tlsOf(rules)).layers, [[]]);
});

test('the server gets TLS on port 443 of a name, and with originatingTLS', () => {
  const ways = [
    tlsOf(egress(to('api.a.io', '443', ONLY_X))),
    tlsOf(egress(to('api.a.io', '443', OPENS))),
    tlsOf(egress(to('api.a.io', '8443', ENDS)), 8443),
    tlsOf(egress(to('api.a.io', '8443', { ...ENDS, ...OPENS })), 8443),
    tlsOf(egress(to('world', '443', ENDS))),
  ].map((filter) => {
    const { isResolved, isHttps, hasOrigin, terminatingTLS, originatingTLS } = interceptionOf(filter);
    return [isResolved, isHttps, hasOrigin, terminatingTLS?.name, originatingTLS?.name];
  });
  assert.deepEqual(ways, [
    [true, true, true, undefined, undefined],
    [true, true, true, undefined, 'upstream'],
    [true, false, false, 'server', undefined],
    [true, false, true, 'server', 'upstream'],
    [false, false, false, 'server', undefined],
  ]);
});

test('terminatingTLS opens any name or none for other peers, also in ingress', () => {
  const ingress = [{ toPorts: [{ ports: [{ port: '8443' }], ...ENDS }] }];
  const rules = parsePolicy(JSON.stringify([{ endpointSelector: {}, ingress }]), 'test');
  const peer = { id: 301, labels: [] };
  const { requests } = resolve(compile(rules), { id: 300, labels: [] }, [peer], CONTEXT);
  const query = { direction: 'ingress', peer, sameNetwork: true, protocol: 6, port: 8443 } as const;
  const filter = decideFilter(requests, query);
  assert.ok(filter?.kind === 'tls');
  assert.equal(actionsOf(filter), 'open open open open');
  assert.equal(usedRequestKinds(rules).size, 1);
  const narrowed = egress(to('world', '443', { ...ENDS, serverNames: ['*.a.io'] }));
  assert.equal(actionsOf(tlsOf(narrowed)), 'open open refuse refuse');
});

test('originatingTLS alone takes plain HTTP, also beside a plain allow and another layer', () => {
  const layer = egress(to('world', '8080', ONLY_X)).map((rule) => ({ ...rule, layer: 'labels' }));
  const rules = [...layer, ...egress(to('b.io', '8080', OPENS), to('world', '8080'))];
  assert.deepEqual(connect(rules, NAMES)(8080).filter, {
    kind: 'http',
    layers: [[{ rule: 2, match: {} }], [{ rule: 1, match: { path: '/x' } }]],
    originatingTLS: OPENS.originatingTLS.secret,
    limits: 1,
  });
});

test('a plain allow lifts the restriction of a rule, but not its change of a header', () => {
  const entry = { path: '/x', headerMatches: [{ name: 'X-A', value: 'b', mismatch: 'REPLACE' }] };
  const changes = { rules: { http: [entry] } };
  const layers = [[entry, {}].map((match) => ({ rule: 1, match }))];
  assert.deepEqual(
    connect(egress(to('b.io', '80', changes), to('world', '80')), NAMES)(80).filter?.layers,
    layers,
  );
  const besideName = tlsOf(egress(to('api.a.io', '443', changes), to('*.a.io', '443')));
  assert.deepEqual(interceptionOf(besideName).filter.layers, layers);
  const besideWorld = tlsOf(egress(to('api.a.io', '443', changes), to('world', '443')));
  assert.deepEqual(interceptionOf(besideWorld).filter.layers, layers);
  assert.equal(actionsOf(besideWorld), 'open pass pass pass');
  assert.deepEqual(passthroughFilter(besideWorld).layers, []);
  assert.equal(connect(egress(to('b.io', '443', ONLY_X), to('world', '443')), NAMES)(443).filter, undefined);
});

test('filters that differ only in what happens inside TLS have different contents', () => {
  const plain = tlsOf(egress(to('b.io', '443', { serverNames: ['b.io'] })));
  const intercepted = [ONLY_X, OPENS, ENDS].map((more) => tlsOf(egress(to('b.io', '443', more))));
  const http = { kind: 'http' as const, layers: [] };
  const filters = [
    plain,
    { ...plain, secrets: ['a'] },
    ...intercepted,
    http,
    { ...http, originatingTLS: { name: 'a' } },
  ];
  assert.equal(new Set(filters.map(filterContent)).size, filters.length);
});
