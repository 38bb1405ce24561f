import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { Listeners, silentLog } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { until } from '../../../base/core/wait.test-support.ts';
import { temporaryStore } from '../../../base/kvstore/embedded/files.test-support.ts';
import { CONTAINERS } from '../../../cluster/index.ts';
import type { Owner } from '../../../network/datapath/index.ts';
import type { EndpointDatapath } from '../../../network/endpoint/index.ts';
import { ClusterContainers } from './containers.ts';
import type { ClusterContainersOptions } from './options.ts';

/** So many are connected in the background. */
const OTHERS = 300;
const NETWORK = { id: 'n1', name: 'shop', isSpanned: true } as const;

/** Returns a host with one container, in a cluster whose other hosts have many. */
async function openHost(context: TestContext) {
  const folder = temporaryFolder();
  const store = await temporaryStore();
  const value = { name: 'web', network: 'shop', identity: 300, labels: [], host: '192.0.2.1' };
  await store.apply(
    Array.from({ length: OTHERS }, (_, at) => ({
      put: `${CONTAINERS}two/10.0.${at >> 8}.${at & 255}`,
      value,
    })),
  );
  const connected = new Set<string>();
  /** For each confirmation, the number of containers that were connected by then. */
  const confirmations: number[] = [];
  const endpoint = { networkId: NETWORK.id, addresses: [], owner: { identity: 301 } };
  const endpoints = [endpoint];
  const containers = new ClusterContainers(
    sketchOf<ClusterContainersOptions>({
      ...{ shared: store, local: store, journals: folder, node: 'one', log: silentLog },
      ...{ address: () => '192.0.2.9', isLocal: () => false, onLabels: () => {}, hasPolicy: () => true },
      datapath: {
        endpoints: { list: () => endpoints, get: () => endpoint },
        overlay: { add: (address) => void connected.add(address) },
      },
      nameMap: { setContainer: () => {} },
      networks: { list: () => [NETWORK], bridges: () => [], find: () => NETWORK, groupOf: () => 7 },
      backends: { update: async () => {} },
      health: { onChange: new Listeners(), isLost: () => false },
      cluster: {
        nodes: { onPresence: new Listeners() },
        claims: { isConfirmed: true },
        slices: {},
        blocks: { has: () => false },
        confirmations: { report: () => void confirmations.push(connected.size) },
      },
    }),
  );
  context.after(() => containers.close());
  return { containers, endpoints, connected, confirmations };
}

test('a host confirms the containers of the others only when all are connected', async (context) => {
  const { containers, confirmations } = await openHost(context);
  containers.open();
  await until('a confirmation', () => confirmations.length > 0);
  assert.deepEqual([...new Set(confirmations)], [OTHERS]);
});

test('a host confirms what it has received before its first container, when it publishes that', async (context) => {
  const { containers, endpoints, connected, confirmations } = await openHost(context);
  const first = endpoints.pop()!;
  containers.open();
  await until('all are connected', () => connected.size === OTHERS);
  await containers.publish();
  assert.deepEqual(confirmations, []);

  endpoints.push(first);
  await containers.publish();
  assert.deepEqual(confirmations, [OTHERS]);
});

test('a container starts only when the containers of other hosts are connected', async (context) => {
  const { containers, connected } = await openHost(context);
  await containers.restore({ current: true });
  assert.equal(connected.size, OTHERS);

  connected.clear();
  containers.connect();
  let atStart: number | undefined;
  const datapath = sketchOf<EndpointDatapath>({
    activateEndpoint: async () => void (atStart = connected.size),
  });
  await containers.publishing(datapath).activateEndpoint('e1', sketchOf<Owner>({}));
  assert.equal(atStart, OTHERS);
});
