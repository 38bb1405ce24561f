import assert from 'node:assert/strict';
import test from 'node:test';
import type { SubsystemDefinition } from '../subsystem.ts';
import { SUBSYSTEMS } from './all.ts';

/** Returns the subsystems with all their needs, direct or not. */
function withNeeds(subsystems: readonly SubsystemDefinition[]): Set<SubsystemDefinition> {
  const all = new Set(subsystems);
  for (const { needs } of all) for (const need of needs) all.add(need);
  return all;
}

function needsOf(name: string): string[] {
  const subsystem = [...withNeeds(SUBSYSTEMS)].find((each) => each.name === name);
  assert.ok(subsystem, `the agent has no subsystem "${name}"`);
  return [...withNeeds(subsystem.needs)].map((each) => each.name);
}

/** The orders on which safety depends, and which no type enforces. */
const ORDERS: [promise: string, subsystem: string, needs: string[]][] = [
  ['floating addresses on devices stay closed during a restart', 'enforcement', ['floating addresses']],
  [
    'policy is in force before Docker can start a container',
    'plugin',
    ['enforcement', 'requests', 'DNS', 'DNS in place of Docker'],
  ],
  [
    'labels of images are known before Docker can start a container',
    'plugin',
    ["labels of Docker's containers"],
  ],
  [
    'what containers mount exists before they start',
    'plugin',
    ['certificate authority', 'API', "Hubble's API", "Docker's API"],
  ],
  ['events are read while the plugin removes endpoints', 'plugin', ['monitor', 'history']],
  ["events are read while Docker's events remove endpoints", 'Docker events', ['monitor', 'history']],
  [
    'all entries are restored before leaked ones are removed',
    'enforcement',
    ['DNS names', 'policy', 'services', 'containers of the cluster', 'endpoints'],
  ],
  ['endpoints are restored with their rules and allows', 'endpoints', ['presets', 'policy', 'stored allows']],
  ['packets are encrypted before other hosts are restored', 'containers of the cluster', ['encryption']],
  ['the proxies get the rules that are in force', 'requests', ['enforcement']],
  ['the connector starts after the endpoints are restored', 'upstream proxy', ['enforcement']],
  ['the audit log knows the stored state before the cluster changes it', 'cluster', ['records']],
  ['Docker does not wait for etcd', 'cluster', ['plugin']],
];

for (const [promise, subsystem, wanted] of ORDERS)
  test(promise, () => {
    const needs = needsOf(subsystem);
    assert.deepEqual(
      wanted.filter((name) => !needs.includes(name)),
      [],
    );
  });

test('the store is locked before any other subsystem is opened', () => {
  const first = [...withNeeds(SUBSYSTEMS)].filter(({ needs }) => needs.length === 0);
  assert.deepEqual(
    first.map(({ name }) => name),
    ['store'],
  );
});

test("enforcement and the proxies need none of Docker's subsystems, except through the runtime", () => {
  const users = [...withNeeds(SUBSYSTEMS)].filter(
    ({ name, needs }) =>
      ['requests', ...needsOf('requests')].includes(name) &&
      needs.some((need) => /Docker|plugin/.test(need.name)),
  );
  assert.deepEqual(
    users.map(({ name }) => name),
    ['container runtime'],
  );
});
