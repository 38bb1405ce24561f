import assert from 'node:assert/strict';
import test from 'node:test';
import type { Endpoint } from '../../network/datapath/index.ts';
import { FlowContainers } from './flow-containers.ts';

const LABELS = ['container:com.docker.compose.project=shop', 'container:com.docker.compose.service=web'];
const [LOCAL, REMOTE] = ['10.0.0.7', '10.0.1.7'];

function open() {
  const endpoints = new Map<string, Endpoint>();
  const remotes = new Map([[REMOTE, { name: 'far', identity: 400, labels: LABELS, host: '192.0.2.2' }]]);
  const containers = new FlowContainers({
    endpoints: { list: () => [...endpoints.values()], get: (key) => endpoints.get(key) },
    remotes: () => remotes,
    node: 'one',
    nodeAt: (address) => (address === '192.0.2.2' ? 'two' : undefined),
  });
  const activate = (endpointId: number, containerName: string): Endpoint => {
    const owner = { containerName, identity: 300, labels: LABELS };
    const endpoint = { key: containerName, endpointId, addresses: [LOCAL], owner } as object as Endpoint;
    endpoints.set(containerName, endpoint);
    containers.update();
    return endpoint;
  };
  return { containers, endpoints, remotes, activate };
}

test('describes containers of this host and of others', () => {
  const { containers, activate } = open();
  const endpoint = activate(7, 'near');
  const compose = { labels: LABELS, composeProject: 'shop', composeService: 'web' };
  assert.deepEqual(containers.find(7, '', 300), { name: 'near', identity: 300, node: 'one', ...compose });
  assert.deepEqual(containers.find(0, REMOTE, 400), { name: 'far', identity: 400, node: 'two', ...compose });
  endpoint.owner = { ...endpoint.owner!, containerName: 'renamed' };
  assert.equal(containers.find(0, LOCAL, 300)?.name, 'renamed');
  assert.equal(containers.find(8, LOCAL, 300), undefined);
});

test('a container that has ended keeps its name for a while, but only for its own events', () => {
  const { containers, endpoints, remotes, activate } = open();
  activate(7, 'short');
  containers.find(0, REMOTE, 400);
  endpoints.clear();
  remotes.clear();
  containers.tick();
  const found = (): (string | undefined)[] =>
    [containers.find(7, LOCAL, 300), containers.find(0, LOCAL, 300), containers.find(0, REMOTE, 400)].map(
      (each) => each?.name,
    );
  assert.deepEqual(found(), ['short', 'short', 'far']);
  assert.deepEqual([containers.find(0, LOCAL, 2), containers.find(0, REMOTE, 2)], [undefined, undefined]);
  activate(8, 'next');
  assert.deepEqual(found(), ['short', 'next', 'far']);
  for (let tick = 0; tick < 5; tick++) containers.tick();
  assert.deepEqual(found(), [undefined, 'next', undefined]);
});
