import assert from 'node:assert/strict';
import test from 'node:test';
import { RESERVED } from '../../base/identity/index.ts';
import { parsePolicy } from '../parse/parse.ts';
import { PROTECT_LABEL } from '../protected-rules.ts';
import type { Rule } from '../rule.ts';
import { compile } from './compile.ts';
import { isResolvable, resolvableNames } from './decide-name.ts';
import { decide } from './decide.ts';
import { selectsName } from './dns-name.ts';
import { PEER_DNS } from './entry.ts';
import type { Peer, PolicyContext } from './isolation.ts';
import { resolve } from './resolve.ts';

const SUBJECT: Peer = { id: 300, labels: ['container:app=web'] };
const SERVER: Peer = { id: RESERVED.world, labels: ['reserved:world'] };
const CONTEXT: PolicyContext = { mode: 'default', groupOf: () => 0 };
const PORTS = ['UDP', 'TCP'].map((protocol) => ({ port: '53', protocol }));

const NAMES = { rules: { dns: [{ matchName: 'a.example' }] } };

function rule(egress: object[]): Rule[] {
  return parsePolicy(JSON.stringify([{ endpointSelector: {}, egress }]), 'test');
}

for (const [selector, names, others] of [
  ['api.example.com', ['api.example.com'], ['example.com', 'x.api.example.com', 'apixexample.com']],
  ['*.example.com', ['api.example.com', 'a-b.example.com'], ['example.com', 'a.b.example.com']],
  ['**.example.com', ['api.example.com', 'a.b.example.com'], ['example.com']],
  ['api*.example.com', ['api.example.com', 'api2.example.com'], ['myapi.example.com', 'api.x.example.com']],
  ['a.b*b.com', ['a.bb.com', 'a.b1b.com'], ['a.b.com', 'a.b.b.com', 'b.bb.com']],
  ['*', ['com', 'api.example.com'], []],
  ['**', ['com'], ['example.com']],
  ['a*b*c.*', ['abc.com', 'a1b2c.com'], ['a1c.com', 'abc', 'abc.example.com']],
  ['*.com', ['a_1.com'], ['a b.com']],
] as const) {
  test(`${selector} selects ${names.join(', ')}`, () => {
    for (const name of names) assert.equal(selectsName(selector, name), true, name);
    for (const name of others) assert.equal(selectsName(selector, name), false, name);
  });
}

test('matches patterns with many wildcards without backtracking', () => {
  const stars = `${'*a'.repeat(20)}*b.example`;
  assert.equal(selectsName(stars, `${'a'.repeat(63)}.example`), false);
  assert.equal(selectsName('a*a', 'a'), false);
  const long = 'my-bucket-name.s3.dualstack.eu-central-1.amazonaws.com:443';
  assert.throws(() => rule([{ toFQDNs: [{ matchName: long }] }]), /is not a DNS name/);
});

test('only addresses of allowed names are reachable, on the allowed ports', () => {
  const policy = compile(
    rule([
      {
        toFQDNs: [{ matchPattern: '*.Example.com.' }],
        toPorts: [{ ports: [{ port: '443', protocol: 'TCP' }] }],
      },
    ]),
  );
  assert.deepEqual([...policy.names], ['*.example.com']);
  const named: Peer = {
    id: 0x1000001,
    labels: [],
    named: { selectors: ['*.example.com'], within: undefined },
  };
  const { entries } = resolve(policy, SUBJECT, [named], CONTEXT);
  const isAllowed = (peer: Peer, port: number): boolean =>
    decide(entries, { direction: 'egress', peer, sameNetwork: false, protocol: 6, port }).verdict === 'allow';
  assert.deepEqual(
    [isAllowed(named, 443), isAllowed(named, 80), isAllowed(SERVER, 443)],
    [true, false, false],
  );
  assert.ok(
    entries.some(({ peer }) => peer === PEER_DNS),
    'the agent handles its queries',
  );
});

test('rules for the range around a named address apply to it too', () => {
  const policy = compile(rule([{ toCIDRSet: [{ cidr: '198.51.100.0/24', except: ['198.51.100.0/28'] }] }]));
  const at = (id: number, within: string): Peer => ({ id, labels: [], named: { selectors: [], within } });
  const peers = [at(0x1000001, '198.51.100.0/24'), at(0x1000002, '198.51.100.0/28')];
  const { entries } = resolve(policy, SUBJECT, peers, CONTEXT);
  assert.deepEqual(
    entries.filter(({ direction }) => direction === 'egress').map(({ peer }) => peer),
    [0x1000001],
  );
});

test('names are resolvable if a rule of each enforcing source allows them', () => {
  const dns = (matchName: string) => ({ toPorts: [{ ports: PORTS, rules: { dns: [{ matchName }] } }] });
  const network = rule([dns('a.example'), dns('b.example')]).map((each) => ({
    ...each,
    layer: 'network sandbox',
  }));
  const policy = compile([...rule([dns('b.example'), dns('c.example')]), ...network]);
  const lists = resolvableNames(
    policy,
    SUBJECT,
    { server: SERVER, sameNetwork: false, protocol: 17 },
    CONTEXT,
  );
  const allowed = ['a', 'b', 'c'].filter((name) => isResolvable(lists, `${name}.example`));
  assert.deepEqual(allowed, ['b']);
});

test('DNS rules open no port, and a deny rule for the server refuses every name', () => {
  const dns = { toPorts: [{ ports: PORTS, rules: { dns: [{ matchPattern: '*' }] } }] };
  const { entries } = resolve(compile(rule([dns])), SUBJECT, [], CONTEXT);
  assert.deepEqual(
    entries.filter(({ direction }) => direction === 'egress').map(({ peer }) => peer),
    [PEER_DNS],
  );
  const egressDeny = [{ toEntities: ['world'], toPorts: [{ ports: PORTS }] }];
  const denied = parsePolicy(JSON.stringify([{ endpointSelector: {}, egress: [dns], egressDeny }]), 'test');
  const query = { server: SERVER, sameNetwork: false, protocol: 17 };
  assert.equal(isResolvable(resolvableNames(compile(denied), SUBJECT, query, CONTEXT), 'a.example'), false);
});

test('without rules for egress, every name is resolvable', () => {
  const lists = resolvableNames(
    compile([]),
    SUBJECT,
    { server: SERVER, sameNetwork: false, protocol: 17 },
    CONTEXT,
  );
  assert.deepEqual(lists, []);
  assert.equal(isResolvable(lists, 'any.example'), true);
});

for (const [egress, message] of [
  [
    [{ toFQDNs: [{ matchName: '*.example.com' }] }],
    /"\*\.example\.com" is not a DNS name; .*patterns need matchPattern/,
  ],
  [[{ toFQDNs: [{}] }], /needs either matchName or matchPattern/],
  [
    [{ toPorts: [{ ports: [{ port: '443' }], rules: { dns: [{ matchName: 'a' }] } }] }],
    /DNS rules need port 53/,
  ],
] as const) {
  test(`refuses ${JSON.stringify(egress)}`, () => assert.throws(() => rule([...egress]), message));
}

test('beside rules with names, a foreign DNS server answers only if weir protect allows its port 53', () => {
  const resolves = (item: object, labels = [`${PROTECT_LABEL}=web`]): boolean => {
    const rules = rule([
      { toFQDNs: [{ matchName: 'a.example' }] },
      { toPorts: [{ ports: PORTS, rules: { dns: [{ matchName: 'a.example' }] } }] },
      item,
    ]);
    const query = { server: SERVER, sameNetwork: false, isForeign: true, protocol: 17 };
    const policy = compile(rules.map((each) => ({ ...each, labels })));
    return isResolvable(resolvableNames(policy, SUBJECT, query, CONTEXT), 'a.example');
  };
  const toPorts = [{ ports: [{ port: '443', protocol: 'TCP' }] }];
  const server = { toEntities: ['world'], toPorts: [{ ports: [...PORTS, ...toPorts[0]!.ports] }] };
  assert.equal(resolves(server), true);
  assert.equal(resolves(server, []), false);
  assert.equal(resolves({ ...server, toPorts }), false);
  assert.equal(resolves({ ...server, toEntities: ['host'] }), false);
});

test('a foreign DNS server that weir protect has learned answers beside other rules, unless its item lists names', () => {
  const resolves = (toPorts: object): boolean => {
    const learned = rule([{ toEntities: ['world'], toPorts: [{ ports: PORTS, ...toPorts }] }]);
    const policy = compile([
      ...rule([{ toFQDNs: [{ matchName: 'a.example' }] }, { toPorts: [{ ports: PORTS, ...NAMES }] }]),
      ...learned.map((each) => ({ ...each, labels: [`${PROTECT_LABEL}=web`] })),
    ]);
    const query = { server: SERVER, sameNetwork: false, isForeign: true, protocol: 17 };
    return isResolvable(resolvableNames(policy, SUBJECT, query, CONTEXT), 'a.example');
  };
  assert.deepEqual([resolves({}), resolves({ rules: { dns: [{ matchName: 'b.example' }] } })], [true, false]);
});
