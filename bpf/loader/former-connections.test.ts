import assert from 'node:assert/strict';
import test from 'node:test';
import type { MapLayout } from '../../base/kernel/index.ts';
import { CtFlag } from '../layout.gen.ts';
import { amendConnection, selectAffinity } from './former-connections.ts';

type Entry = Record<string, number>;

const [TCP, UDP] = [6, 17];
const [FIN_INITIATOR, FIN_RESPONDER] = [4, 8];
const { CT_REPLIED } = CtFlag;
const NOW = 'serial stamp flags answered initiator_closed responder_closed expected handshake replied_at';

/** Returns fields of one byte each. */
const fieldsOf = (names: string[]): MapLayout['key'] =>
  names.map((path, offset) => ({ path, type: '__u8', offset, size: 1 }));

/** Copies the fields of the same name, amends the entry, and returns its fields that are not zero. */
function converted(protocol: number, former: Entry): Entry {
  const [key, names] = [fieldsOf(['other', 'protocol']), NOW.split(' ')];
  const amend = amendConnection(
    { key, value: fieldsOf(Object.keys(former)) },
    { key, value: fieldsOf(names) },
  );
  const value = Buffer.from(names.map((name) => former[name] ?? 0));
  assert.ok(amend({ key: Buffer.of(0, protocol), value, former: Buffer.from(Object.values(former)) }));
  return Object.fromEntries(names.flatMap((name, at) => (value[at] === 0 ? [] : [[name, value[at]!]])));
}

test('a connection of the present layout keeps its state, and loses only its ticket', () => {
  const state = { flags: FIN_INITIATOR | CT_REPLIED, answered: 1, expected: 77, initiator_closed: 1 };
  assert.deepEqual(converted(TCP, { serial: 1, stamp: 2, ...state }), state);
});

test('the state of a connection from a layout with `acknowledged` is split into the present fields', () => {
  const cases: [number, Entry, Entry][] = [
    [TCP, {}, { handshake: 77 }],
    [TCP, { flags: CT_REPLIED }, { flags: CT_REPLIED, handshake: 77 }],
    [TCP, { acknowledged: 1 }, { expected: 77 }],
    [TCP, { acknowledged: 1, flags: CT_REPLIED }, { flags: CT_REPLIED, answered: 1, expected: 77 }],
    [TCP, { acknowledged: 1, flags: FIN_INITIATOR }, { initiator_closed: 1, expected: 77 }],
    [TCP, { acknowledged: 1, flags: FIN_RESPONDER }, { responder_closed: 1, expected: 77 }],
    [UDP, { acknowledged: 1, flags: CT_REPLIED }, { flags: CT_REPLIED, replied_at: 77 }],
    [UDP, { answered: 2 }, { answered: 1, replied_at: 77 }],
  ];
  for (const [protocol, former, expected] of cases)
    assert.deepEqual(converted(protocol, { acknowledged: 0, flags: 0, expected: 77, ...former }), expected);
});

test('only entries without a port of the client are taken as affinity', () => {
  const layout = { key: fieldsOf(['local_port', 'remote_port']), value: [] };
  const [select, none] = [selectAffinity(layout, layout), Buffer.alloc(0)];
  assert.deepEqual(
    [0, 9].map((port) => select({ key: Buffer.of(80, port), value: none, former: none })),
    [true, false],
  );
});
