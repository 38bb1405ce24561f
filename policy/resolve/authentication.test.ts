/** Which mode of authentication decides. The world is never authenticated, so a requirement denies it. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { Container } from './container.test-support.ts';
import { PEER_WORLD } from './entry.ts';

const TARGETS = '10.0.0.1:80 10.0.0.1:81 10.0.0.1:80/udp 192.0.2.1:80';
const [RANGE, WORLD] = ['toCIDR: [10.0.0.0/8]', 'toEntities: [world]'];
const tcp = (port: number): string => `toPorts: [{ports: [{port: ${port}, protocol: TCP}]}]`;
const mode = (name: string, ...fields: string[]): string =>
  `${fields.join()}, authentication: {mode: ${name}}`;

/** Each item is a rule of its own. */
function containerWith(...items: string[]): Container {
  return new Container([], { imported: items.map((item) => `egress: [{${item}}]`) });
}

test('the mode for a range wins over that for the world, however that is written', () => {
  for (const world of [
    WORLD,
    'toCIDR: [0.0.0.0/0]',
    'toCIDR: [0.0.0.0/0, 172.16.0.0/12]',
    'toEntities: [all]',
  ])
    assert.equal(
      containerWith(mode('required', world), mode('disabled', RANGE)).reached(TARGETS),
      '10.0.0.1:80 10.0.0.1:81 10.0.0.1:80/udp',
      world,
    );
});

test('the mode for one protocol wins over that for narrower peers on all', () => {
  assert.equal(
    containerWith(mode('required', RANGE), mode('disabled', WORLD, tcp(0))).reached(TARGETS),
    '10.0.0.1:80 10.0.0.1:81 192.0.2.1:80',
  );
});

test('a requirement on one port applies within a wider allow for the same peer', () => {
  assert.equal(
    containerWith(RANGE, mode('required', RANGE, tcp(80))).reached(TARGETS),
    '10.0.0.1:81 10.0.0.1:80/udp',
  );
});

test('an entry names the first rule that requires authentication, and else the one that allows or denies', () => {
  const rulesOf = (container: Container): number[] =>
    container.resolve().entries.flatMap(({ peer, rule }) => (peer === PEER_WORLD ? rule : []));
  const [required, disabled] = [mode('required', WORLD), mode('disabled', WORLD)];
  assert.deepEqual(rulesOf(containerWith(WORLD, required, required)), [2]);
  assert.deepEqual(rulesOf(containerWith(WORLD, disabled)), [1]);
  const imported = [
    `egressDeny: [{${WORLD}}]`,
    `egress: [{${required}}, {${mode('required', WORLD, tcp(80))}}]`,
  ];
  assert.deepEqual(rulesOf(new Container([], { imported })), [1]);
});
