import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BlockFlag } from '../../bpf/index.ts';
import { FRONTENDS } from './host.test-support.ts';
import { type Scope, scopeText } from './scope-text.ts';
import { type Contact, groupNumber, parseScope, prevents, scopeRules } from './scope.ts';

const { BLOCK_DIRECT, BLOCK_OPENS, BLOCK_RELAYED } = BlockFlag;
const INVALID = { code: 'BLOCK_LIST_INVALID' };

test('the options of a list become its scope, which has a text', () => {
  for (const [options, scope, text] of [
    [{ set: false, inbound: false }, {}, 'all packets'],
    [{ set: true }, { set: true }, 'nothing: it is a set'],
    [{ inbound: true }, { inbound: true }, 'new inbound connections'],
    [{ ports: '65535' }, { ports: '65535' }, 'packets to port 65535'],
    [
      { inbound: true, ports: ' 1, 5-9/TCP' },
      { inbound: true, ports: '1,5-9/tcp' },
      'new inbound connections to ports 1,5-9/tcp',
    ],
  ] as const)
    assert.deepEqual([parseScope(options), scopeText(scope)], [scope, text]);
});

test('wrong ports, and a set that would block, are refused', () => {
  for (const ports of ['', '0', '65536', '9-5', 'ssh', '22/icmp', '22,'])
    assert.throws(() => parseScope({ ports }), INVALID, ports);
  for (const more of [{ inbound: true }, { ports: '22' }])
    assert.throws(() => parseScope({ set: true, ...more }), INVALID);
});

test('each scope has a group of its own, and that of all packets is 0', () => {
  const scopes = [{}, { inbound: true }, { ports: '22' }, { ports: '23' }, { inbound: true, ports: '22' }];
  assert.equal(groupNumber({}), 0);
  assert.equal(new Set(scopes.map(groupNumber)).size, scopes.length);
});

test('a list prevents connections to its ports and to their backends, and outgoing ones only without a scope', () => {
  const contacts: Record<string, Contact> = {
    out: 'outgoing',
    ...Object.fromEntries([442, 443, 444, 8443].map((port) => [`tcp${port}`, { protocol: 6, port }])),
    udp443: { protocol: 17, port: 443 },
    sctp443: { protocol: 132, port: 443 },
    behind443: { protocol: 6, port: 443, isBehind: true },
    behind8443: { protocol: 6, port: 8443, isBehind: true },
  };
  const all = Object.keys(contacts);
  const cases: [Scope, string[]][] = [
    [{}, all],
    [{ set: true }, []],
    [{ inbound: true }, all.slice(1)],
    [{ ports: '443' }, ['tcp443', 'udp443', 'behind8443']],
    [{ ports: '443/sctp,444-9000/tcp' }, ['tcp444', 'tcp8443', 'sctp443']],
  ];
  for (const [scope, expected] of cases)
    assert.deepEqual(
      all.filter((name) => prevents(scope, contacts[name]!, FRONTENDS)),
      expected,
    );
});

test("the programs get a rule for each range of a scope, and for each of its backends' ports", () => {
  const [web, inbound] = [{ ports: '400-500/tcp' }, { inbound: true }];
  const all = { group: groupNumber(inbound), protocol: 0, first: 0, last: 0 };
  assert.deepEqual(scopeRules([{}, web, inbound, web], [...FRONTENDS, ...FRONTENDS]), [
    { group: groupNumber(web), flags: BLOCK_DIRECT, protocol: 6, first: 400, last: 500 },
    { ...all, flags: BLOCK_DIRECT | BLOCK_OPENS },
    { group: groupNumber(web), flags: BLOCK_RELAYED, protocol: 6, first: 8443, last: 8443 },
    { ...all, flags: BLOCK_RELAYED | BLOCK_OPENS },
  ]);
});

test('more than 32 ranges are refused, and too many backends block relayed clients on all ports', () => {
  const ports = (length: number): Scope => ({
    ports: Array.from({ length }, (_, at) => `${at + 1}/tcp`).join(),
  });
  assert.equal(scopeRules([ports(32)], []).length, 32);
  assert.throws(() => scopeRules([ports(33)], []), INVALID);
  const relayed = (length: number): number[] => {
    const targets = Array.from({ length }, (_, at) => ({ address: '10.210.0.2', port: at + 1, weight: 1 }));
    const rules = scopeRules([ports(1)], [{ address: '0.0.0.0', port: 1, protocol: 6, targets }]);
    return rules.slice(1).map(({ first }) => first);
  };
  assert.equal(relayed(63).length, 63);
  assert.deepEqual(relayed(64), [0]);
});
