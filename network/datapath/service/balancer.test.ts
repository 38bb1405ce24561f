import assert from 'node:assert/strict';
import test from 'node:test';
import { UserError } from '../../../base/core/index.ts';
import { RelayedFlag, ServiceFlag } from '../../../bpf/index.ts';
import { fakeMaps } from '../fake-maps.test-support.ts';
import type { FakeMaps } from '../fake-maps.test-support.ts';
import { Ipcache } from '../policy/ipcache.ts';
import { Balancer } from './balancer.ts';
import type { BalancedPort } from './balanced-port.ts';

const WEB: BalancedPort = {
  key: 'shop/web:80/tcp',
  protocol: 'tcp',
  addresses: ['10.210.1.9'],
  port: 80,
  hostPorts: [],
  affinitySeconds: 0,
  backends: [
    { address: '10.210.1.2', port: 8080, weight: 1 },
    { address: '10.210.1.3', port: 8080, weight: 2 },
  ],
};

function balancer(fake: FakeMaps = fakeMaps(), taken: number[] = []) {
  const { maps } = fake;
  const held = new Set<string>();
  const ipcache = new Ipcache(maps.ipcache);
  const reserve = ({ address, port }: { address: string; port: number }): Disposable => {
    if (taken.includes(port)) throw new UserError('PORT_IN_USE', `port ${port} is taken`);
    held.add(`${address} ${port}`);
    return { [Symbol.dispose]: () => void held.delete(`${address} ${port}`) };
  };
  return {
    fake,
    maps,
    held,
    ipcache,
    balancer: new Balancer({
      maps,
      ipcache,
      reserve,
      hasIpv6: true,
      isContainer: (address) => address.startsWith('10.210.'),
    }),
  };
}

/** Returns each frontend with the addresses that its positions lead to. */
function leads({ maps }: FakeMaps): Record<string, string> {
  const positions = [...maps.backend.entries()];
  return Object.fromEntries(
    [...maps.service.entries()].map(([{ address, port, protocol }, { id, slots: count }]) => {
      const targets = positions
        .filter(([key]) => key.service === id)
        .toSorted(([a], [b]) => a.slot - b.slot)
        .map(([, target]) => `${target.address}:${target.port}`);
      assert.equal(targets.length, count);
      return [`${address}:${port}/${protocol}`, targets.join(' ')];
    }),
  );
}

/** Returns the numbers of the backends that take new connections. */
function active({ maps }: FakeMaps): number[] {
  return [...maps.backend.entries()].filter(([{ service }]) => service === 0).map(([{ slot }]) => slot);
}

test('backends on other hosts have the last positions, which only containers use', () => {
  const { fake, balancer: services } = balancer();
  const near = { address: '10.210.1.2', port: 80, weight: 1 };
  const far = { ...near, address: '10.210.99.2', isRemote: true as const };
  services.set({ ...WEB, backends: [far, near] });
  assert.deepEqual(Object.values(leads(fake)), ['10.210.1.2:80 10.210.99.2:80']);
  assert.deepEqual(
    [...fake.maps.service.entries()].map(([, { port }]) => port),
    [1],
  );
});

test('a service has a position for each unit of weight, and its address is marked', () => {
  const { fake, balancer: services, ipcache } = balancer();
  services.set(WEB);
  assert.deepEqual(leads(fake), {
    '10.210.1.9:80/6': '10.210.1.3:8080 10.210.1.2:8080 10.210.1.3:8080',
  });
  assert.deepEqual([...ipcache.services], ['10.210.1.9']);
  services.remove(WEB.key);
  services.remove(WEB.key);
  assert.deepEqual([leads(fake), [...fake.maps.backend.entries()], [...ipcache.services]], [{}, [], []]);
});

test('a change writes the new backends before the frontend refers to them', () => {
  const { fake, balancer: services } = balancer();
  services.set(WEB);
  const seen = new Set<string>();
  for (const name of ['weir_service', 'weir_backend'])
    fake.raw(name).onStep = () => {
      const [id, slots] =
        [...fake.maps.service.entries()].map(([, value]) => [value.id, value.slots])[0] ?? [];
      for (let slot = 0; slot < (slots ?? 0); slot++)
        assert.ok(fake.maps.backend.get({ service: id ?? 0, slot }), 'every position has a backend');
      seen.add(`${slots}`);
    };
  services.set({ ...WEB, backends: WEB.backends.slice(0, 1) });
  assert.deepEqual([...seen], ['3', '1']);
});

test('ports of one service share its address', () => {
  const { ipcache, balancer: services } = balancer();
  services.set(WEB);
  services.set({ ...WEB, key: 'shop/web:443/tcp', port: 443 });
  services.remove(WEB.key);
  assert.deepEqual([...ipcache.services], ['10.210.1.9']);
});

test('a port of the host leads to the backends, for IPv6 clients too', () => {
  const { fake, held, balancer: services } = balancer();
  services.set({ ...WEB, hostPorts: [8000], backends: WEB.backends.slice(0, 1) });
  assert.deepEqual(leads(fake), {
    '10.210.1.9:80/6': '10.210.1.2:8080',
    '0.0.0.0:8000/6': '10.210.1.2:8080',
    ':::8000/6': '10.210.1.2:8080',
  });
  assert.deepEqual([...held], ['0.0.0.0 8000']);
  services.set({ ...WEB, hostPorts: [8000] });
  assert.equal(held.size, 1, 'the port stays reserved');
  services.set(WEB);
  assert.equal(held.size, 0);
  assert.deepEqual(Object.keys(leads(fake)), ['10.210.1.9:80/6']);
});

test('a port of the host that is taken changes nothing', () => {
  const { fake, held, balancer: services } = balancer(fakeMaps(), [8001]);
  services.set(WEB);
  const before = leads(fake);
  assert.throws(() => services.set({ ...WEB, hostPorts: [8000, 8001] }), { code: 'PORT_IN_USE' });
  assert.deepEqual([leads(fake), held.size], [before, 0]);
});

test('IPv4 and IPv6 addresses lead to backends of their family', () => {
  const { fake, balancer: services } = balancer();
  const second = { address: 'fd00::3', port: 8080, weight: 1 };
  services.set({ ...WEB, addresses: ['10.210.1.9', 'fd00::9'], backends: [...WEB.backends, second] });
  assert.equal(leads(fake)['fd00::9:80/6'], 'fd00::3:8080');
});

test('the next process continues without a gap, with the same numbers, and removes what is leaked', () => {
  const { fake, balancer: before } = balancer();
  before.set(WEB);
  before.set({ ...WEB, key: 'shop/old:80/tcp', addresses: ['10.210.1.8'] });
  const numbers = active(fake).slice(0, 2);
  const after = balancer(fake);
  assert.deepEqual([...after.ipcache.services].toSorted(), ['10.210.1.8', '10.210.1.9']);
  after.balancer.set(WEB);
  after.balancer.sweep();
  assert.deepEqual(Object.keys(leads(fake)), ['10.210.1.9:80/6']);
  assert.deepEqual([active(fake), [...after.ipcache.services]], [numbers, ['10.210.1.9']]);
});

test('a backend that takes no new connections is no longer active', () => {
  const { fake, balancer: services } = balancer();
  services.set(WEB);
  const [first] = active(fake);
  services.set({ ...WEB, backends: WEB.backends.slice(0, 1) });
  assert.deepEqual(active(fake), [first]);
  services.set({ ...WEB, backends: [] });
  assert.deepEqual([active(fake), leads(fake)], [[], { '10.210.1.9:80/6': '' }]);
});

test('clients with affinity do not keep their backend through a port that the service has given up', () => {
  const { fake, balancer: services } = balancer();
  services.set({ ...WEB, hostPorts: [8080] });
  const before = active(fake);
  services.set({ ...WEB, hostPorts: [8080, 8081] });
  assert.deepEqual(active(fake), before);
  services.set({ ...WEB, hostPorts: [8081] });
  assert.deepEqual(
    active(fake).map((number) => before.includes(number)),
    [false, false],
  );
});

test('an IPv6 address of a service leads to containers with IPv4, but not to other machines', () => {
  for (const [address, slots] of [
    ['10.210.0.5', 1],
    ['198.51.100.7', 0],
  ] as const) {
    const { maps, balancer: services } = balancer();
    services.set({ ...WEB, addresses: ['fd00::9'], backends: [{ address, port: 80, weight: 1 }] });
    const found = maps.service.get({ address: 'fd00::9', port: WEB.port, protocol: 6 });
    assert.equal(found?.slots, slots, address);
  }
});

test('a port that does not fit into the maps leaves nothing behind, and the previous one stays in force', () => {
  for (const map of ['weir_backend', 'weir_service']) {
    const { fake, maps, held, balancer: services } = balancer();
    services.set({ ...WEB, hostPorts: [8080] });
    const before = [leads(fake), active(fake), held.size];
    const raw = fake.raw(map);
    raw.maxEntries = raw.size + 1;
    const larger = Array.from({ length: 9 }, (_, at) => ({
      address: `10.210.1.${20 + at}`,
      port: 80,
      weight: 1,
    }));
    assert.throws(() => services.set({ ...WEB, hostPorts: [8080, 8081, 8082], backends: larger }));
    assert.throws(() =>
      services.set({ ...WEB, key: 'shop/db:1/tcp', port: 1, hostPorts: [1, 2, 3], backends: larger }),
    );
    assert.deepEqual([leads(fake), active(fake), held.size], before, map);
    assert.equal([...maps.service.entries()].length, Object.keys(leads(fake)).length);
  }
});

test('a port of the host omits backends of hosts that accept no relayed clients', () => {
  const { balancer: subject, maps } = balancer();
  const former = { address: '10.210.1.40', port: 80, weight: 1, isRemote: true } as const;
  const current = { ...former, address: '10.210.1.70', acceptsRelay: true } as const;
  subject.set({ ...WEB, hostPorts: [8080], backends: [former, current] });
  const { id, slots } = maps.service.get({ address: '0.0.0.0', port: 8080, protocol: 6 })!;
  assert.deepEqual([slots, maps.backend.get({ service: id, slot: 0 })?.address], [1, current.address]);
  assert.equal(maps.service.get({ address: '10.210.1.9', port: 80, protocol: 6 })?.slots, 2);
});

test('a backend accepts relayed clients while any service publishes it', () => {
  const { balancer: subject, maps } = balancer();
  const relayed = [{ address: '10.210.1.2', port: 8080 }];
  const keys = (): unknown[] => [...maps.relayed.entries()].map(([key]) => key);
  maps.relayed.set({ address: '10.210.1.99', port: 1, protocol: 6 }, 1);
  subject.set({ ...WEB, relayed });
  subject.set({ ...WEB, key: 'shop/web:81/tcp', port: 81, relayed });
  subject.sweep();
  subject.remove('shop/web:81/tcp');
  assert.deepEqual(keys(), [{ ...relayed[0], protocol: 6 }]);
  subject.set(WEB);
  assert.deepEqual(keys(), []);
});

const FLOATING = { address: '192.0.2.240', port: 80 };

test('a floating address has the backends of all hosts in its own family, and holds no port of the host', () => {
  const { balancer: subject, held } = balancer();
  const remote = {
    address: '10.210.2.2',
    port: 8080,
    weight: 1,
    isRemote: true,
    acceptsRelay: true,
  } as const;
  const floating = [FLOATING, { address: '2001:db8::240', port: 80 }];
  subject.set({ ...WEB, floating, backends: [...WEB.backends, remote] });
  assert.deepEqual(
    subject.frontends().map(({ isFloating, targets }) => [isFloating, targets.map(({ address }) => address)]),
    [
      [true, ['10.210.1.2', '10.210.1.3', '10.210.2.2']],
      [true, []],
    ],
  );
  assert.equal(held.size, 0);
});

test('a second service cannot have the same port of a floating address', () => {
  const { balancer: subject } = balancer();
  subject.set({ ...WEB, floating: [FLOATING] });
  const other = { ...WEB, key: 'shop/other:80/tcp', addresses: [], floating: [FLOATING] };
  assert.throws(() => subject.set(other), { code: 'PORT_IN_USE' });
});

test('connections may move to a backend only while a floating address leads to it', () => {
  const { balancer: subject, maps } = balancer();
  const published = { ...WEB, hostPorts: [8080], relayed: [{ address: '10.210.1.2', port: 8080 }] };
  const flags = [[], [FLOATING], []].map((floating) => {
    subject.set({ ...published, floating });
    return [...maps.relayed.entries()].map(([, value]) => value);
  });
  const { RELAYED_PUBLISHED, RELAYED_FLOATING } = RelayedFlag;
  assert.deepEqual(flags, [[RELAYED_PUBLISHED], [RELAYED_PUBLISHED | RELAYED_FLOATING], [RELAYED_PUBLISHED]]);
});

test('a port on one address of the host is held on that address until it is removed', () => {
  const { balancer: subject, held } = balancer();
  subject.set({ ...WEB, bound: [{ address: '192.0.2.10', port: 80 }] });
  assert.deepEqual([...held], ['192.0.2.10 80']);
  subject.set(WEB);
  assert.equal(held.size, 0);
});

const EXTERNAL = { address: '198.51.100.1', port: 80 };
const FAR = { address: '10.210.2.2', port: 8080, weight: 1, isRemote: true, acceptsRelay: true } as const;
const EXPOSED: BalancedPort = {
  ...WEB,
  addresses: [],
  external: [EXTERNAL],
  backends: [FAR],
  isKubernetes: true,
};

test('clients outside are dropped if only they have no backend, and refused if nobody has one', () => {
  const { fake, balancer: services } = balancer();
  const seen: unknown[] = [];
  services.onExposed.add((_, [now]) => void seen.push([now?.targets.length, now?.isDropped]));
  services.set(EXPOSED);
  services.set({ ...EXPOSED, outsideBackends: [] });
  assert.deepEqual(leads(fake), { '198.51.100.1:80/6': '10.210.2.2:8080' });
  services.set({ ...EXPOSED, outsideBackends: [], backends: [] });
  assert.deepEqual(seen, [
    [1, undefined],
    [0, true],
    [0, undefined],
  ]);
  assert.deepEqual(services.frontends(), []);
});

test('a port of an external address has one owner, and the address is none of a container or service', () => {
  const { balancer: services } = balancer();
  const other = (address: string): BalancedPort => ({
    ...EXPOSED,
    key: 'other',
    external: [{ address, port: 80 }],
  });
  services.set(EXPOSED);
  services.set({ ...WEB, key: 'own', addresses: ['10.96.0.9'] });
  for (const address of [EXTERNAL.address, '10.96.0.9', '10.210.1.2'])
    assert.throws(() => services.set(other(address)), { code: 'PORT_IN_USE' });
  assert.throws(() => services.requireUnused({ ...EXTERNAL, protocol: 'tcp' }), { code: 'PORT_IN_USE' });
  services.remove(EXPOSED.key);
  services.set(other(EXTERNAL.address));
});

test("a Service of Kubernetes leads to no machine's port for tunnels", () => {
  const { fake, balancer: services } = balancer();
  const backends = ['192.0.2.8', '10.210.1.2'].map((address) => ({ address, port: 8472, weight: 1 }));
  services.set({ ...EXPOSED, protocol: 'udp', backends });
  assert.deepEqual(leads(fake), { '198.51.100.1:80/17': '10.210.1.2:8472' });
});

test("backends of other clusters are only behind the service's own address, which is marked for the host's sockets", () => {
  const { balancer: subject, maps } = balancer();
  subject.set({
    ...WEB,
    hostPorts: [8080],
    floating: [{ address: '192.0.2.9', port: 80 }],
    isOnPeers: true,
    backends: [{ address: '10.222.0.2', port: 80, weight: 1, isRemote: true }],
  });
  const entries = [...maps.service.entries()].map(
    ([{ address }, { slots, flags }]) => `${address} ${slots} ${(flags & ServiceFlag.SERVICE_MESH) !== 0}`,
  );
  assert.deepEqual(entries.toSorted(), [
    '0.0.0.0 0 false',
    '10.210.1.9 1 true',
    '192.0.2.9 0 false',
    ':: 0 false',
  ]);
  assert.deepEqual(
    subject.frontends().flatMap(({ targets }) => targets),
    [],
  );
});

test('listeners hear of a new, changed or removed address, but not of other backends', () => {
  const { balancer: ports } = balancer();
  let calls = 0;
  ports.onAddresses.add(() => void calls++);
  const counts = [WEB, { ...WEB, backends: [] }, { ...WEB, addresses: ['10.210.1.8'] }].map((port) => {
    ports.set(port);
    return calls;
  });
  ports.remove(WEB.key);
  assert.deepEqual([...counts, calls], [1, 1, 2, 3]);
});
