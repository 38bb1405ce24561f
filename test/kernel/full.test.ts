/** Full BPF maps: changes are refused with one line and without side effects, and everything else continues. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { describeError } from '../../base/core/index.ts';
import { ctEntrySize, decodeCtEntry } from '../../bpf/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import { longTest } from '../support/long.ts';
import * as rig from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { scratchBpffs } from './scratch.ts';

await enterEmptyNamespace();

const SMALL = 256;

function ranges(count: number): ReturnType<typeof parsePolicy> {
  const fromCIDR = Array.from(
    { length: count },
    (_, index) => `198.18.${Math.floor(index / 256)}.${index % 256}/32`,
  );
  const rule = { endpointSelector: { matchLabels: { id: '256' } }, ingress: [{ fromCIDR }] };
  return parsePolicy(JSON.stringify([rule]), 'policy.json');
}

/** Returns all map entries that verdicts depend on. */
function inForce({ object: { maps } }: Datapath): object {
  const generation = maps.config.get(0)?.generation;
  const policy = [...maps.policy.entries()].filter(([key]) => key.generation === generation);
  const text = (entries: Iterable<unknown>): string[] =>
    [...entries].map((item) => JSON.stringify(item)).sort();
  return {
    generation,
    policy: text(policy),
    ipcache: text(maps.ipcache.entries()),
    endpoints: text(maps.endpoint.entries()),
  };
}

for (const [map, name] of [
  ['weir_ipcache', 'addresses'],
  ['weir_policy', 'policy'],
] as const)
  test(`refuses a policy if the map of ${name} has no space, and keeps the current one`, async () => {
    using bpffs = scratchBpffs();
    const datapath = await rig.startDatapath(bpffs.path, { mapSizes: { [map]: SMALL } });
    await rig.populate(datapath, 1);
    datapath.enforcement.apply(ranges(20));
    const before = inForce(datapath);
    let message = '';
    try {
      datapath.enforcement.apply(ranges(600));
    } catch (error) {
      message = describeError(error);
    }
    assert.match(
      message,
      /^(update map weir_ipcache: ENOSPC .*--bpf-map-size ipcache|the policy needs 60\d map entries)/,
    );
    assert.deepEqual(inForce(datapath), before);
    datapath.enforcement.apply(ranges(40));
    await datapath.removeEndpoint('endpoint-1');
    await datapath.close();
  });

longTest('refuses an endpoint if a map is full, and keeps the existing ones', async () => {
  using bpffs = scratchBpffs();
  const mapSizes = { weir_device: 3 };
  const datapath = await rig.startDatapath(bpffs.path, { mapSizes });
  await rig.populate(datapath, 3);
  const before = inForce(datapath);
  await assert.rejects(datapath.createEndpoint(rig.specOf(4)), {
    code: 'MAP_FULL',
    message: /^update map weir_device: E2BIG \(all 3 entries are in use\)$/,
    hint: /--bpf-map-size device=/,
  });
  assert.equal(datapath.endpoints.list().length, 3);
  assert.deepEqual(inForce(datapath), before);
  await datapath.removeEndpoint('endpoint-3');
  await datapath.createEndpoint(rig.specOf(4));
  await datapath.close();
});

longTest('a larger map size takes effect at the next start and keeps all entries', async () => {
  using bpffs = scratchBpffs();
  const first = await rig.startDatapath(bpffs.path, { mapSizes: { weir_ct: 512 } });
  await rig.populate(first, 1);
  const key = {
    low: '10.210.0.10',
    high: '203.0.113.1',
    lowPort: 1,
    highPort: 443,
    protocol: 6,
    initiatorHigh: 0,
    message: 0,
    upstream: 0,
  };
  first.object.maps.ct.set(key, { ...decodeCtEntry(Buffer.alloc(ctEntrySize)), expires: 2 ** 31 });
  await first.close();
  const second = rig.openDatapath(bpffs.path, { mapSizes: { weir_ct: 4096 } });
  await rig.adopt(second, [1], []);
  assert.equal(second.object.maps.ct.map.maxEntries, 4096);
  assert.equal(second.object.maps.ct.get(key)?.expires, 2 ** 31);
  await second.removeEndpoint('endpoint-1');
  await second.close();
});

longTest(
  '16,384 ports can be published, also after an upgrade from a version with a smaller map',
  async () => {
    using bpffs = scratchBpffs();
    const former = await rig.startDatapath(bpffs.path, { mapSizes: { weir_service: 8192 } });
    await rig.populate(former, 1);
    const [first] = await former.publishPorts('endpoint-1', [
      { protocol: 'tcp', port: 80, hostAddress: '', hostPort: 8080, hostPortEnd: 8080 },
    ]);
    await former.close();
    const datapath = rig.openDatapath(bpffs.path);
    await datapath.restorePorts('endpoint-1', [first!]);
    await rig.adopt(datapath, [1], []);
    const { service } = datapath.object.maps;
    assert.equal(service.get({ address: '0.0.0.0', port: 8080, protocol: 6 })?.port, 80);
    const others = Array.from({ length: 2 * 16_384 - 1 }, (_, index) => index + 10_000);
    service.setAll(
      others.map((port) => [
        { address: '0.0.0.0', port, protocol: 17 },
        { address: '10.210.0.10', port, flags: 0, id: port, slots: 0, affinity: 0 },
      ]),
    );
    assert.equal([...service.entries()].length, 2 * 16_384);
    await datapath.removeEndpoint('endpoint-1');
    await datapath.close();
  },
);

longTest('the host reaches published ports also with maps of another size', async () => {
  using bpffs = scratchBpffs();
  const netlink = Netlink.open();
  netlink.setLinkUp(netlink.link('lo')!.index);
  netlink.close();
  const mapSizes = { weir_service: 65_536, weir_backend: 1024, weir_ipcache: 2048 };
  const datapath = await rig.startDatapath(bpffs.path, { mapSizes });
  const { socketsRefused } = datapath;
  await datapath.close();
  assert.equal(socketsRefused, undefined);
});
