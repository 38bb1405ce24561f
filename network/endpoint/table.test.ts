import assert from 'node:assert/strict';
import { test } from 'node:test';
import { containerOf, fakeHost, type FakeHost, joinBridge } from './host.test-support.ts';
import { BRIDGED_PREFIX, EndpointTable } from './table.ts';

function run(host: FakeHost, number: number): Promise<unknown> {
  host.runtime.addEndpoint(`e${number}`, 'app', `c${number}`, {});
  return host.run(`e${number}`, 'n-app', `10.210.0.${number + 2}`, `/ns/${number}`);
}

for (const count of [10, 100])
  test(`the life of a container among ${count} lists no other endpoint`, async (context) => {
    const host = fakeHost();
    await host.network('n-app');
    for (let number = 0; number < count; number++) await run(host, number);
    host.endpoints.sandboxes('wanted');
    const all = context.mock.method(EndpointTable.prototype, 'all');
    const [{ endpoints }, key, id] = [host, `e${count}`, `id-of-c${count}`];
    await run(host, count);
    endpoints.started(id);
    assert.equal(endpoints.sandboxes('wanted').size, 0);
    await endpoints.publish({ networkId: 'n-app', endpointId: key, ports: [] });
    await endpoints.rename(id, 'other');
    await endpoints.setNetworkName('n-app', 'app');
    assert.deepEqual(
      endpoints.ofContainer(id).map(({ containerName }) => containerName),
      ['other'],
    );
    const named = (): string[] => endpoints.containers([`c${count}`, 'other']).map(({ name }) => name);
    assert.deepEqual(named(), ['other']);
    await endpoints.leave(key);
    await endpoints.remove(key);
    assert.deepEqual([endpoints.ofContainer(id), named(), all.mock.callCount()], [[], [], 0]);
  });

test('an endpoint is found by its present sandbox and container alone, in the order of creation', async () => {
  const { records } = fakeHost();
  const table = new EndpointTable({ records, now: () => 0 });
  const [first, second] = ['1', '2'].map((endpointId) =>
    table.add({ endpointId, networkId: 'n', addresses: { ipv4: `10.210.0.${endpointId}` } }),
  );
  assert.ok(first && second);
  for (const name of ['old', 'new'])
    for (const endpoint of [second, first]) {
      table.touch(endpoint, 'joined');
      table.setSandbox(endpoint, name);
      table.setContainer(endpoint, { id: name, name, labels: {}, networks: [] });
      await table.persist(endpoint);
    }
  const restored = new EndpointTable({ records, now: () => 0 });
  await restored.load();
  const found = (from: EndpointTable, name: string): string[] =>
    [from.members(name), from.ofContainer(name)].map((all) => all.map(({ key }) => key).join());
  assert.deepEqual(
    [found(table, 'old'), found(table, 'new')],
    [
      ['', ''],
      ['1,2', '1,2'],
    ],
  );
  const keys = restored
    .all()
    .map(({ key }) => key)
    .join();
  assert.deepEqual(found(restored, 'new'), [keys, keys]);
  assert.deepEqual(restored.withNames(['new']), restored.all());
  table.setSandbox(first, undefined);
  await table.forget(second);
  assert.deepEqual(found(table, 'new'), ['', '1']);
});

test('endpoints are found by a label of their present container', async () => {
  const table = new EndpointTable({ records: fakeHost().records, now: () => 0 });
  const [first, second] = ['1', '2'].map((endpointId) =>
    table.add({ endpointId, networkId: 'n', addresses: { ipv4: `10.210.0.${endpointId}` } }),
  );
  assert.ok(first && second);
  const container = { id: 'c', name: 'c', labels: { wanted: '' }, networks: [] };
  table.setContainer(second, container);
  assert.deepEqual(table.withLabel('wanted'), [second]);
  table.setContainer(first, container);
  assert.deepEqual(table.withLabel('wanted'), [first, second]);
  table.setContainer(first, { ...container, labels: {} });
  await table.forget(second);
  assert.deepEqual(table.withLabel('wanted'), []);
});

test('an endpoint counts as without container until it has one or is removed, also after a restart', async () => {
  const { records } = fakeHost();
  const [table, restored] = [1, 2].map(() => new EndpointTable({ records, now: () => 0 }));
  assert.ok(table && restored);
  const [known, waiting, removed] = ['1', '2', '3'].map((endpointId) =>
    table.add({ endpointId, networkId: 'n', addresses: { ipv4: `10.210.0.${endpointId}` } }),
  );
  assert.ok(known && waiting && removed);
  table.setContainer(known, { id: 'c', name: 'c', labels: { wanted: '' }, networks: [] });
  for (const endpoint of table.all()) await table.persist(endpoint);
  await table.forget(removed);
  assert.deepEqual(restored.withLabel('wanted'), []);
  for (const _ of [1, 2]) await restored.load();
  for (const each of [table, restored]) {
    const found = [each.withoutContainer(), each.withLabel('wanted'), [each.withAddress('10.210.0.2')]];
    assert.deepEqual(
      found.map((all) => all.map((endpoint) => endpoint?.key)),
      [['2'], ['1'], ['2']],
    );
  }
});

test('the record of an endpoint on a bridge is kept apart from those of weir networks', async () => {
  const host = fakeHost();
  await joinBridge(host, 1);
  assert.deepEqual(await host.records.list('endpoints/'), []);
  assert.equal((await host.records.list(BRIDGED_PREFIX)).length, 1);
});

test('only endpoints with ports in another sandbox of the container block an endpoint that has none yet', () => {
  const table = new EndpointTable({ records: fakeHost().records, now: () => 0 });
  const [former, , present, unknown] = ['old', 'old', 'new', ''].map((sandbox, at) => {
    const endpoint = table.add({
      endpointId: `${at}`,
      networkId: 'n',
      addresses: { ipv4: `10.210.0.${at}` },
    });
    table.setSandbox(endpoint, sandbox);
    if (sandbox) table.setContainer(endpoint, containerOf('web'));
    return endpoint;
  });
  assert.ok(former && present && unknown);
  former.ports = [{ id: 1, protocol: 'tcp', hostAddress: '0.0.0.0', hostPort: 80, address: '', port: 80 }];
  assert.deepEqual([table.formerPublishers(present), table.formerPublishers(unknown)], [[former], []]);
  present.ports = former.ports;
  assert.deepEqual(table.formerPublishers(present), []);
});
