/** The paths to the hosts of another cluster, with the real maps and routes. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { Listeners, silentLog } from '../../base/core/index.ts';
// past the index: only the mesh uses `Mesh` and `Paths`, and they need the kernel.
import { Mesh } from '../../features/mesh/mesh.ts';
import type { MeshOptions } from '../../features/mesh/options.ts';
import { Paths } from '../../features/mesh/paths.ts';
import { HOST_RECORD, US } from '../../features/mesh/peer.test-support.ts';
import { NameMap } from '../../network/datapath/index.ts';
import * as rig from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { loadedBpffs } from './loaded-bpffs.ts';

await enterEmptyNamespace();

const HOSTS = 40;

function clusterOf(names: readonly string[]): Parameters<Paths['set']>[0] {
  const hosts = new Map(names.map((name) => [name, { ...HOST_RECORD, publicKey: `key of ${name}` }]));
  return [{ peer: US, hosts, dialer: { hasSucceeded: true } }];
}

test('paths are found in a step for each host, and replace the former ones only after the last', async () => {
  using bpffs = loadedBpffs();
  const datapath = rig.openDatapath(bpffs.path);
  const paths = new Paths(datapath, { file: '', publicKey: HOST_RECORD.publicKey });
  try {
    const names = Array.from({ length: HOSTS }, (_, at) => `host${at}`);
    const known = (): string[] => ['former', ...names].filter((name) => paths.probed(US.name, name));
    Array.from(paths.set(clusterOf(['former'])));
    const meanwhile = Array.from(paths.set(clusterOf(names)), known);
    assert.deepEqual(
      meanwhile,
      names.map(() => ['former']),
    );
    assert.deepEqual(known(), names);
  } finally {
    paths.close();
    await datapath.close();
  }
});

/** Returns the options of a host without containers and without other clusters. */
function lonelyHost(datapath: MeshOptions['datapath'], folder: string): MeshOptions {
  const [onOthers, onPublishing] = [new Listeners(), new Listeners()];
  const options = {
    settings: { peers: new Map(), onChange: new Listeners() },
    cluster: { node: 'own' },
    store: { list: async () => [] },
    networks: { list: () => [], onChange: new Listeners() },
    policyLabels: { onNames: new Listeners() },
    services: { peers: { removeFormer: async () => {} } },
    containers: { others: new Map(), ownRecords: () => new Map(), onOthers, onPublishing },
    hosts: {},
    address: () => undefined,
  };
  // Restoring uses only these parts.
  const nameMap = new NameMap(datapath.object.maps.name);
  return { ...options, datapath, nameMap, folder, log: silentLog } as unknown as MeshOptions;
}

test('finding the paths, telling the services and writing the paths each have a turn of the event loop', async (context) => {
  using bpffs = loadedBpffs();
  const datapath = rig.openDatapath(bpffs.path);
  const folder = temporaryFolder();
  const events: string[] = [];
  const note = (step: string): void => {
    events.push(step);
    setImmediate(() => events.push('other work'));
  };
  context.mock.method(Paths.prototype, 'set', function* (this: Paths) {
    this.onHealth.add(() => note('health'));
    yield* [];
    note('set');
  });
  context.mock.method(Paths.prototype, 'apply', async () => void events.push('apply'));
  try {
    await (await Mesh.restore(lonelyHost(datapath, folder))).close();
    assert.deepEqual(events, ['set', 'other work', 'health', 'other work', 'apply']);
  } finally {
    await datapath.close();
  }
});
