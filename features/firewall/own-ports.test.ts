import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Membership } from '../../cluster/index.ts';
import type { HostPorts } from '../../policy/index.ts';
import { describeHost } from './feature.ts';
import { ALL_OWN_PORTS, findOwnPorts, neededPorts, type Roles } from './own-ports.ts';

const NO_ROLE: Roles = {
  isInCluster: false,
  isManaged: false,
  isEncrypted: false,
  isInMesh: false,
};
const ALONE = {
  ...{ cluster: undefined, etcdVisitors: undefined, meshSettings: undefined, encryption: undefined },
  managed: { membership: undefined, visitors: [] },
};

test('each role opens its own ports, and a host without a role has none', () => {
  const text = (ports: readonly HostPorts[]): string =>
    ports
      .map(({ protocol, first, last }) => `${first}${last > first ? `-${last}` : ''}/${protocol}`)
      .join(' ');
  const opened = Object.keys(NO_ROLE).map((role) => {
    const { cluster, world } = neededPorts({ ...NO_ROLE, [role]: true });
    return [text(cluster), text(world)];
  });
  assert.deepEqual(opened, [
    ['2482/6 8472/17', ''],
    ['2479/6 2480/6', '2481/6'],
    ['8473-8474/17', ''],
    ['', '2483/6 8475/17'],
  ]);
  assert.deepEqual(findOwnPorts(ALONE), { cluster: [], world: [] });
});

test('the ports of encryption are open unless it is known to be off, and a visitor gets those of the cluster', () => {
  for (const [current, isEncrypted] of [
    [undefined, true],
    [{ phase: 'on' }, true],
    [{ phase: 'off' }, false],
  ] as const)
    assert.deepEqual(
      findOwnPorts({ ...ALONE, encryption: { setting: { current } } }),
      neededPorts({ ...NO_ROLE, isEncrypted }),
    );
  const managed = { membership: undefined, visitors: ['192.0.2.2', '192.0.2.2'] };
  assert.deepEqual(findOwnPorts({ ...ALONE, managed }).visit, {
    addresses: ['192.0.2.2'],
    ports: ALL_OWN_PORTS.cluster,
  });
});

test("a member opens etcd's client port to its visitors, and not to the world", () => {
  const opened = (current: string[], etcd?: Membership['etcd']): unknown => {
    const managed = { membership: { etcd } as Membership, visitors: [] };
    const { world, etcdVisit } = findOwnPorts({ ...ALONE, managed, etcdVisitors: { current } });
    return [
      world.map(({ first }) => first),
      etcdVisit?.addresses,
      etcdVisit?.ports.map(({ first }) => first),
    ];
  };
  const member = { peers: '', state: 'new' } as const;
  assert.deepEqual(opened([], member), [[2481], undefined, undefined]);
  assert.deepEqual(opened(['192.0.2.2'], member), [[2481], ['192.0.2.2'], [2479]]);
  assert.deepEqual(opened(['192.0.2.2']), [[2481], undefined, undefined]);
});

test('the ports of an own etcd are those of its URLs, and that of its members', () => {
  const portsOf = (...etcd: string[]): unknown =>
    describeHost({ nodeName: 'one', nodeLabels: [], etcd }).storePorts;
  assert.deepEqual(
    [portsOf(), portsOf('http://a:2379', 'https://b', 'http://c')],
    [[], [2379, 443, 80, 2380]],
  );
});
