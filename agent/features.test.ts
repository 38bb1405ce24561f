import assert from 'node:assert/strict';
import test from 'node:test';
import type { SubsystemDefinition } from '../base/feature/index.ts';
import { SUBSYSTEMS } from './features.ts';
import { withNeeds } from './lifecycle.ts';

const ALL = [...withNeeds(SUBSYSTEMS)];

/** Returns the subsystems that are opened before this one in any case. */
function before(subsystem: SubsystemDefinition): Set<SubsystemDefinition> {
  const direct = (of: SubsystemDefinition) => [
    ...of.needs,
    ...ALL.filter(({ precedes }) => precedes?.includes(of)),
  ];
  const found = new Set(direct(subsystem));
  for (const each of found) for (const earlier of direct(each)) found.add(earlier);
  return found;
}

function needsOf(name: string): string[] {
  const subsystem = ALL.find((each) => each.name === name);
  assert.ok(subsystem, `the agent has no subsystem "${name}"`);
  return [...before(subsystem)].map((each) => each.name);
}

/** The orders on which safety depends, and which no type enforces. */
const ORDERS: [promise: string, subsystem: string, needs: string[]][] = [
  ['an outdated store changes nothing in the kernel', 'datapath', ['lost revisions of the policy']],
  ['floating addresses on devices stay closed during a restart', 'enforcement', ['floating addresses']],
  [
    'policy is in force before Docker can start a container',
    'plugin',
    ['enforcement', 'requests', 'DNS', 'resolver'],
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
  [
    'the audit log knows the stored state before the cluster changes it',
    'cluster',
    ['routes of the network'],
  ],
  ['a DNS answer can wait for the proxies', 'resolver', ['requests', 'upstream proxy']],
  [
    'the rules of the host and of Kubernetes are restored',
    'enforcement',
    ['host firewall', 'policy of Kubernetes'],
  ],
  [
    'the entries of other clusters and of Kubernetes stay',
    'enforcement',
    ['other clusters', 'Services of Kubernetes'],
  ],
  ['block lists apply to the first packet of a container', 'ready for containers', ['block lists']],
  [
    'a stopping agent can withdraw permissions from the proxies',
    'ends of learning and decisions',
    ['requests'],
  ],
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

test('no subsystem has to be opened before itself', () => {
  assert.deepEqual(
    ALL.filter((each) => before(each).has(each)),
    [],
  );
});

test('the store is locked before any other subsystem is opened', () => {
  const others = ALL.filter(({ name }) => name !== 'settings' && !needsOf(name).includes('store'));
  assert.deepEqual(
    others.map(({ name }) => name),
    ['store'],
  );
});
