import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type NameRules, reportAndDeliver } from './name-rules.ts';
import { refuse } from './query.ts';

const PROTOCOLS = { TCP: 6, UDP: 17 };
const CODES = { NXDOMAIN: 3, REFUSED: 5 };
const EDNS = '\0\0\x29\x04\xd0\0\0\0\0\0\0';
const rules: NameRules = {
  isAllowed: (name) => name === 'wiki.corp.example',
  onAnswer: () => {},
  searchDomains: () => ['lan', 'corp.example'],
};

for (const [name, protocol, edns, code] of [
  ['other.example', 'UDP', EDNS, 'REFUSED'],
  ['other.example', 'TCP', '', 'REFUSED'],
  ['other.example', 'UDP', '', 'NXDOMAIN'],
  ['wiki', 'UDP', EDNS, 'NXDOMAIN'],
  ['wiki.lan', 'TCP', EDNS, 'NXDOMAIN'],
  ['wiki.plan', 'UDP', EDNS, 'REFUSED'],
] as const)
  test(`a denied query for ${name} over ${protocol} ${edns ? 'with' : 'without'} EDNS gets ${code}`, () => {
    const labels = name.split('.').map((label) => String.fromCharCode(label.length) + label);
    const header = `id\x01\0\0\x01\0\0\0\0\0${edns ? '\x01' : '\0'}`;
    const query = Buffer.from(`${header}${labels.join('')}\0\0\x01\0\x01${edns}`, 'latin1');
    const response = refuse(query, rules, { port: 40_000, protocol: PROTOCOLS[protocol] });
    assert.equal(response!.readUInt8(3) & 0xf, CODES[code]);
  });

/** Returns a message about an allowed name with these flags, and with an address in its answer section. */
function withAddress(flags: string): Buffer {
  const name = Buffer.from('\x04wiki\x04corp\x07example\0').toString('hex');
  return Buffer.from(`1234${flags}0001000100000000${name}00010001c00c000100010000003c0004c6336401`, 'hex');
}

test('refuses a query that contains an answer, which a server could return as its own', () => {
  assert.equal(
    refuse(withAddress('0100'), rules, { port: 40_000, protocol: 17 })?.readUInt8(3),
    0x80 | CODES.REFUSED,
  );
});

test('learns addresses only from responses without an error', () => {
  const learned: string[] = [];
  for (const flags of ['0100', '8101', '8105', '8180'])
    reportAndDeliver(withAddress(flags), { ...rules, onAnswer: () => void learned.push(flags) }, () => {});
  assert.deepEqual(learned, ['8180']);
});

test('reports the queries that are forwarded, also those that only audit mode allows', () => {
  const forwarded: string[] = [];
  const query = Buffer.from('id\x01\0\0\x01\0\0\0\0\0\0\x01a\0\0\x01\0\x01', 'latin1');
  for (const verdict of ['allowed', 'audited', 'denied']) {
    const decided = { isAllowed: () => verdict === 'allowed', isAudited: () => verdict === 'audited' };
    refuse(
      query,
      { ...rules, ...decided, onForwarded: () => forwarded.push(verdict) },
      { port: 1, protocol: 17 },
    );
  }
  assert.deepEqual(forwarded, ['allowed', 'audited']);
});

test('reports the chain of aliases from the question, without other records and loops of pointers', () => {
  const alias = (name: string, ttl: number, target: string): string =>
    `${name}\0\x05\0\x01\0\0\0${String.fromCharCode(ttl)}\0${String.fromCharCode(target.length)}${target}`;
  const records = [
    alias('\xc0\x0c', 30, '\x03CDN\xc0\x10'),
    alias('\x05other\0', 60, '\x05wrong\0'),
    alias('\x03cdn\xc0\x10', 60, '\x04edge\x04test\0'),
  ];
  const start = `id\x81\x80\0\x01\0\x04\0\0\0\0\x03www\x07example\0\0\x01\0\x01${records.join('')}`;
  const loop = alias('\x04edge\x04test\0', 60, `\xc0${String.fromCharCode(start.length + 21)}`);
  const found: unknown[] = [];
  reportAndDeliver(
    Buffer.from(start + loop, 'latin1'),
    { ...rules, onAlias: (...given) => found.push(...given) },
    () => {},
  );
  assert.deepEqual(found, [
    'www.example',
    [
      { name: 'cdn.example', ttl: 30 },
      { name: 'edge.test', ttl: 30 },
    ],
  ]);
});
