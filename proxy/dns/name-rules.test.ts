import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type NameRules, refuse } from './name-rules.ts';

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
