import assert from 'node:assert/strict';
import test from 'node:test';
import { connectionsFor, mapSizesFor } from './map-sizes.ts';

const GB = 2 ** 30;
const SMALL = { memory: 2 * GB, conntrackMax: 0 };
const LARGE = { memory: 16 * GB, conntrackMax: 0 };

test("a host has space for as many connections as Linux's default gives it", () => {
  const sizes = [0.5, 1.9, 4, 4.1, 512].map((gb) => connectionsFor({ memory: gb * GB, conntrackMax: 0 }));
  assert.deepEqual(sizes, [65_536, 65_536, 65_536, 262_144, 262_144]);
});

test('a larger nf_conntrack_max enlarges the table as far as the memory allows, a smaller one changes nothing', () => {
  assert.equal(connectionsFor({ ...LARGE, conntrackMax: 1_000_000 }), 1_048_576);
  assert.equal(connectionsFor({ ...SMALL, conntrackMax: 100_000_000 }), 262_144);
  assert.equal(connectionsFor({ ...LARGE, conntrackMax: 4096 }), 262_144);
});

test('the pinned sizes stay when the memory falls below a step, and grow when it rises above', () => {
  const above = mapSizesFor({}, { memory: 4.01 * GB, conntrackMax: 0 }, mapSizesFor({}, SMALL));
  assert.equal(above['weir_ct'], 349_526);
  assert.deepEqual(mapSizesFor({}, { memory: 3.99 * GB, conntrackMax: 0 }, above), above);
});

test('a configured size applies, whatever the host and the pinned maps have', () => {
  const sizes = mapSizesFor({ weir_ct: 1000, weir_nat: 500 }, LARGE, mapSizesFor({}, LARGE));
  assert.deepEqual([sizes['weir_ct'], sizes['weir_nat']], [1000, 500]);
});

test('the maps for translations grow with a configured table', () => {
  assert.equal(mapSizesFor({ weir_ct: 1_000_000 }, SMALL)['weir_nat'], 1_000_000);
});

test('the map of frontends has the configured size of the services, and otherwise its own default', () => {
  assert.equal(mapSizesFor({ weir_service: 99 }, SMALL)['weir_frontend'], 99);
  assert.equal('weir_frontend' in mapSizesFor({}, SMALL), false);
});
