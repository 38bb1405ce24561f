/** Compares the registry with a simple model during random starts, stops, changes of health, and restarts of the agent. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../base/core/random.test-support.ts';
import type { BackendState } from './backend-states.ts';
import type { Member } from './contract.ts';
import { parseLabels } from './sources/labels.ts';
import { container, type Host, serviceHost } from './service.test-support.ts';

const LABELS: Record<string, string>[] = [
  {},
  { 'weir.service': 'web:80' },
  { 'weir.service': 'web:80:8080', 'weir.publish': '8080:80' },
  { 'weir.service': 'web:443,api:80', 'weir.publish': '8080:80' },
  { 'weir.service': 'dns:53/udp', 'weir.publish': '8080:53/udp' },
  { 'weir.service': 'web' },
];
const NAMES = ['a', 'b', 'c', 'd', 'e'];
const STATES: BackendState[] = ['healthy', 'unhealthy', 'paused', 'stopping'];

interface Step {
  what: 'join' | 'leave' | 'state' | 'restart';
  name: string;
  network: string;
  labels: number;
  state: BackendState;
}

const steps = fc.array(
  fc.record<Step>({
    what: fc.constantFrom('join', 'join', 'leave', 'state', 'state', 'restart'),
    name: fc.constantFrom(...NAMES),
    network: fc.constantFrom('app', 'db'),
    labels: fc.nat(LABELS.length - 1),
    state: fc.constantFrom(...STATES),
  }),
  { maxLength: 60 },
);

class Model {
  readonly members = new Map<string, Member>();
  readonly states = new Map<string, BackendState>();

  /** Returns the usable backends of each declared port. */
  backends(): Map<string, Set<string>> {
    const found = new Map<string, Set<string>>();
    for (const { labels, networkId, containerId, addresses } of this.members.values()) {
      for (const { name, port, protocol, targetPort } of parseLabels(labels)) {
        const key = `${networkId}/${name}:${port}/${protocol}`;
        const backends = found.get(key) ?? new Set();
        if (this.states.get(containerId) === 'healthy') backends.add(`${addresses[0]}:${targetPort}`);
        found.set(key, backends);
      }
    }
    return found;
  }
}

async function take(host: Host, model: Model, step: Step): Promise<void> {
  const { what, name, network, state } = step;
  const key = `${name}-${network}`;
  if (what === 'restart') await host.restart([...model.members.values()]);
  else if (what === 'state' && [...model.members.values()].some(({ containerId }) => containerId === name)) {
    host.registry.setContainerState(name, state);
    model.states.set(name, state);
  } else if (what === 'leave') {
    await host.registry.leave(key);
    model.members.delete(key);
  } else if (what === 'join' && !model.members.has(key)) {
    const sibling = [...model.members.values()].find(({ containerId }) => containerId === name);
    const member = container(name, sibling?.labels ?? LABELS[step.labels], { networkId: network });
    try {
      await host.registry.join(member);
    } catch (error) {
      assert.match((error as { code: string }).code, /^(SERVICE_INVALID|PORT_IN_USE)$/);
      return;
    }
    model.members.set(key, member);
    if (sibling === undefined) model.states.set(name, 'starting');
  }
}

function compare(host: Host, model: Model): void {
  const expected = model.backends();
  for (const [key, backends] of expected) {
    assert.deepEqual(new Set(host.balancer.backends(key)), backends, key);
    assert.equal(host.balancer.ports.get(key)?.addresses[0], host.reservedFor(key));
  }
  for (const { key, backends, hostPorts } of host.balancer.ports.values())
    if (!expected.has(key)) assert.deepEqual([backends, hostPorts], [[], []], `${key} has no container`);
  // Every port of the host that a running container publishes leads to one service.
  const wanted = [...model.members.values()].flatMap(({ labels }) =>
    parseLabels(labels).flatMap(({ publish, protocol }) => publish.map((port) => `${port}/${protocol}`)),
  );
  const published = [...host.balancer.ports.values()].flatMap(({ hostPorts, protocol }) =>
    hostPorts.map((port) => `${port}/${protocol}`),
  );
  assert.deepEqual(published.sort(), [...new Set(wanted)].sort());
}

test('the datapath always has the usable backends of all services', async () => {
  await fc.assert(
    fc.property(steps, async (taken) => {
      const [host, model] = [await serviceHost(), new Model()];
      for (const step of taken) {
        await take(host, model, step);
        compare(host, model);
      }
    }),
    { numRuns: 200 },
  );
});
