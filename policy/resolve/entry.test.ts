import assert from 'node:assert/strict';
import test from 'node:test';
import { CONNECTIONS, EntryTable, type PolicyEntry, portPrefixLength } from './entry.ts';

/** Returns an entry for TCP, or with `portBits` -1 for all protocols. */
function entry(verdict: 'allow' | 'deny', port: number, portBits: number, only?: number): PolicyEntry {
  const ports = portBits < 0 ? { protocol: 0, port, portBits: 0 } : { protocol: 6, port, portBits };
  return { direction: 'ingress', peer: 300, ...ports, verdict, rule: 1, ...(only !== undefined && { only }) };
}

const listed = (...entries: PolicyEntry[]): PolicyEntry[] => new EntryTable(entries).list();

test('a deny removes all entries within its ports, and stays within a wider allow', () => {
  for (const [port, bits] of [
    [8080, 12],
    [0, 0],
    [0, -1],
  ] as const) {
    const [allow, deny] = [entry('allow', port, bits), entry('deny', port, bits)];
    assert.deepEqual(listed(deny, entry('allow', 8081, 16), entry('deny', 8082, 16)), [deny]);
    assert.deepEqual(
      new Set(listed(allow, entry('deny', 8081, 16))),
      new Set([allow, entry('deny', 8081, 16)]),
    );
  }
});

test('an allow within a wider one is kept only if it adds connections, and then has those of both', () => {
  const wide = entry('allow', 8080, 12, CONNECTIONS.near);
  assert.deepEqual(listed(wide, entry('allow', 8081, 16, CONNECTIONS.near)), [wide]);
  assert.deepEqual(
    new Set(listed(wide, entry('allow', 8081, 16, CONNECTIONS.far))),
    new Set([wide, entry('allow', 8081, 16)]),
  );
});

test('the prefix of an entry covers nothing for all protocols, and otherwise the protocol and the bits of the port', () => {
  const entries = [entry('allow', 0, -1), entry('allow', 0, 0), entry('allow', 80, 16)];
  assert.deepEqual(entries.map(portPrefixLength), [0, 8, 24]);
});
