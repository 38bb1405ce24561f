import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../../base/core/index.ts';
import { sized } from '../../../base/core/long.test-support.ts';
import { KernelError } from '../../../base/kernel/index.ts';
import type { HostPort } from '../../../base/kernel/index.ts';
import { fakeMaps } from '../fake-maps.test-support.ts';
import { PublishedPorts } from './published-ports.ts';
import type { PortOwner, PortRequest } from './published-ports.ts';

const EADDRINUSE = 98;
const EADDRNOTAVAIL = 99;
const EMFILE = 24;

const OWNERS: Record<string, PortOwner> = {
  web: { containerId: 'w', containerName: 'web', addresses: ['10.210.0.2'] },
  api: { containerId: 'a', containerName: 'api', addresses: ['10.210.0.3', 'fd00::3'] },
  api6: { containerId: 'a', containerName: 'api', addresses: ['fd00::33'] },
};

function request(change: Partial<PortRequest> = {}): PortRequest {
  return { protocol: 'tcp', port: 80, hostAddress: '', hostPort: 8080, hostPortEnd: 8080, ...change };
}

function name({ address, port, protocol }: HostPort): string {
  return `${address}:${port}/${protocol}`;
}

/** Published ports with in-memory maps, on a host where some ports are in use. */
function host(taken: string[] = [], hasIpv6 = true) {
  const maps = fakeMaps();
  const held = new Set<string>();
  const bound: string[] = [];
  /** Ports for which `userOf` was called. */
  const userOfCalls: number[] = [];
  const options = {
    map: maps.maps.service,
    frontends: maps.maps.frontend,
    ownerOf: (key: string) => OWNERS[key] ?? { containerId: '', containerName: '', addresses: [] },
    hold: (port: HostPort) => {
      if (port.address === '192.0.2.1') throw new KernelError('hold', EADDRNOTAVAIL);
      if (port.port === 24) throw new KernelError('hold', EMFILE);
      const families = port.hasBothFamilies === true ? [port, { ...port, address: '::' }] : [port];
      const names = families.map(name);
      if (names.some((each) => taken.includes(each) || held.has(each)))
        throw new KernelError('hold', EADDRINUSE);
      names.forEach((each) => held.add(each));
      return { [Symbol.dispose]: () => names.forEach((each) => held.delete(each)) };
    },
    userOf: ({ port }: HostPort) => {
      userOfCalls.push(port);
      return 'nginx (pid 812)';
    },
    boundAddresses: () => bound,
    serviceOf: (key: string) => `service ${key} on network shop`,
    range: () => ({ first: 40000, last: 40002 }),
    hasIpv6,
    log: silentLog,
  };
  return {
    published: new PublishedPorts(options),
    maps,
    held,
    bound,
    userOfCalls,
    again: () => new PublishedPorts(options),
  };
}

function frontends(maps: ReturnType<typeof fakeMaps>): string[] {
  return [...maps.maps.service.entries()].map(
    ([key, { address, port }]) => `${key.address}:${key.port}/${key.protocol} ${address}:${port}`,
  );
}

test('publishes a port on all addresses of the host', () => {
  const { published, maps, held } = host();
  published.publish('api', [request({ protocol: 'udp', port: 53 })]);
  assert.deepEqual(frontends(maps), ['0.0.0.0:8080/17 10.210.0.3:53', ':::8080/17 fd00::3:53']);
  published.publish('web', [request()]);
  assert.deepEqual(frontends(maps).slice(2), ['0.0.0.0:8080/6 10.210.0.2:80', ':::8080/6 10.210.0.2:80']);
  assert.deepEqual([...held], ['0.0.0.0:8080/udp', ':::8080/udp', '0.0.0.0:8080/tcp', ':::8080/tcp']);
  assert.deepEqual(
    published.list().map(({ id }) => id),
    [1, 2, 3, 4],
  );
});

test('publishes a port on one address of the host, in either family', () => {
  const { published, maps } = host();
  for (const hostAddress of ['::1', '127.0.0.1']) published.publish('web', [request({ hostAddress })]);
  published.publish('web', [request({ hostAddress: '0.0.0.0', hostPort: 81, hostPortEnd: 81 })]);
  published.publish('web', [request({ hostAddress: '::', hostPort: 82, hostPortEnd: 82 })]);
  assert.deepEqual(
    frontends(maps).map((text) => text.split(' ')[0]),
    ['::1:8080/6', '127.0.0.1:8080/6', '0.0.0.0:81/6', ':::82/6'],
  );
});

test('a host without IPv6 publishes ports only on IPv4 addresses', () => {
  const { published, maps, held } = host([], false);
  published.publish('web', [request()]);
  assert.deepEqual(frontends(maps), ['0.0.0.0:8080/6 10.210.0.2:80']);
  assert.deepEqual([...held], ['0.0.0.0:8080/tcp']);
});

test('refuses a port that a process uses only on IPv6', () => {
  const { published, held } = host([':::8080/tcp']);
  assert.throws(() => published.publish('web', [request()]), { code: 'PORT_IN_USE' });
  assert.equal(held.size, 0);
});

test('unpublish removes entry and socket, and frees the id', () => {
  const { published, maps, held } = host();
  published.publish('web', [request()]);
  published.unpublish('web');
  published.unpublish('web');
  assert.deepEqual([frontends(maps), [...held], published.list()], [[], [], []]);
  assert.equal(published.publish('api', [request({ hostAddress: '127.0.0.1' })])[0]?.id, 1);
});

test('the error for a port in use names the process, and no port is published', () => {
  const { published, maps, held } = host(['0.0.0.0:8081/tcp']);
  const two = [request(), request({ port: 81, hostPort: 8081, hostPortEnd: 8081 })];
  assert.throws(() => published.publish('web', two), {
    code: 'PORT_IN_USE',
    message: 'port 8081/tcp is in use by nginx (pid 812)',
  });
  assert.deepEqual([frontends(maps), [...held], published.list()], [[], [], []]);
});

test('the error for a port of a service names the service and its network', () => {
  const { published } = host();
  published.reserve({ address: '0.0.0.0', port: 8080, protocol: 'tcp', hasBothFamilies: true }, 'web');
  for (const hostAddress of ['', '0.0.0.0'])
    assert.throws(() => published.publish('api', [request({ hostAddress })]), {
      message: 'port 8080/tcp is in use by service web on network shop',
    });
});

test('the error for a published port names the container, for one address and for all', () => {
  const { published } = host();
  published.publish('web', [request()]);
  const message = /^port 8080\/tcp.* is published for container web already$/;
  assert.throws(() => published.publish('api', [request()]), { code: 'PORT_IN_USE', message });
  assert.throws(() => published.publish('api', [request({ hostAddress: '127.0.0.1' })]), { message });
  published.publish('api', [request({ protocol: 'udp' })]);
});

test('uses the first free port of a range, and refuses a full range', () => {
  const { published } = host(['0.0.0.0:8080/tcp']);
  const range = request({ hostPortEnd: 8081 });
  assert.equal(published.publish('web', [range])[0]?.hostPort, 8081);
  assert.throws(() => published.publish('web', [range]), {
    code: 'PORT_IN_USE',
    message: 'no port in 8080-8081/tcp is free',
  });
});

test('chooses a port that is free in both families, and a different one each time', () => {
  const { published } = host([':::40000/tcp']);
  const any = request({ hostPort: 0, hostPortEnd: 0 });
  const ports = published.publish('api', [any, { ...any, port: 81 }]);
  assert.deepEqual(
    ports.map(({ hostAddress, hostPort, port }) => [hostAddress, hostPort, port]),
    [
      ['0.0.0.0', 40001, 80],
      ['::', 40001, 80],
      ['0.0.0.0', 40002, 81],
      ['::', 40002, 81],
    ],
  );
  const any4 = { ...any, hostAddress: '0.0.0.0' };
  assert.equal(published.publish('web', [any4])[0]?.hostPort, 40000, 'free in the requested family');
  assert.throws(() => published.publish('api', [any]), { code: 'PORTS_EXHAUSTED' });
});

test('searches for the process that uses a port only for an error message', () => {
  const { published, userOfCalls } = host([':::40000/tcp', '0.0.0.0:8080/tcp', '0.0.0.0:8081/tcp']);
  published.publish('api', [request({ hostPort: 0, hostPortEnd: 0 })]);
  published.publish('web', [request({ hostPortEnd: 8082 })]);
  assert.deepEqual(userOfCalls, []);
  assert.throws(() => published.publish('web', [request({ hostPortEnd: 8081 })]), {
    message: 'no port in 8080-8081/tcp is free',
  });
  assert.deepEqual(userOfCalls, [8081]);
});

test('refuses an unknown host address, and an IPv4 address for a container without IPv4', () => {
  const { published, held } = host();
  assert.throws(() => published.publish('web', [request({ hostAddress: '192.0.2.1' })]), {
    code: 'HOST_ADDRESS_UNKNOWN',
    message: 'cannot publish port 8080/tcp of 192.0.2.1',
  });
  const hostAddress = '127.0.0.1';
  assert.throws(() => published.publish('api6', [request({ hostAddress })]), { code: 'PORT_FAMILY' });
  assert.equal(held.size, 0);
});

test('the error names the limit of open files if it prevents publishing', () => {
  const { published } = host();
  assert.throws(() => published.publish('web', [request({ hostPort: 24, hostPortEnd: 24 })]), {
    code: 'PORTS_EXHAUSTED',
    hint: /LimitNOFILE=/,
  });
});

test('endpoints of one container share a port, each for its own family', () => {
  const { published, maps } = host();
  published.publish('api', [request()]);
  assert.deepEqual(published.publish('api6', [request()]), []);
  assert.equal(frontends(maps).length, 2);
  assert.throws(() => published.publish('api6', [request({ port: 81 })]), { code: 'PORT_IN_USE' });
});

test('restores published ports after a restart, also if another process has bound one', () => {
  const { published, maps, held, again } = host();
  const ports = published.publish('web', [request(), request({ port: 81, hostPort: 0 })]);
  published.close();
  assert.equal(held.size, 0);
  held.add('0.0.0.0:8080/tcp'); // by another process
  const later = again();
  later.restore('web', ports);
  assert.deepEqual(later.list(), published.list());
  assert.equal(frontends(maps).length, 4);
});

test('the first published port of a container port is the source of what the container sends from it', () => {
  const { published, maps } = host();
  const sources = (): string[] =>
    [...maps.maps.frontend.entries()].map(
      ([target, { address, port }]) => `${target.address}:${target.port} ${address}:${port}`,
    );
  published.publish('api', [request({ hostAddress: '127.0.0.1', hostPort: 8079, hostPortEnd: 8079 })]);
  published.publish('api', [request(), request({ hostPort: 8081, hostPortEnd: 8081 })]);
  assert.deepEqual(sources().toSorted(), ['10.210.0.3:80 0.0.0.0:8080', 'fd00::3:80 :::8080']);
  published.unpublish('api');
  assert.deepEqual(sources(), []);
});

test('a sweep deletes leaked entries', () => {
  const { published, maps } = host();
  published.publish('web', [request()]);
  maps.maps.service.set(
    { address: '0.0.0.0', port: 9, protocol: 6 },
    { address: '10.0.0.1', port: 9, flags: 0, id: 7, slots: 0, affinity: 0 },
  );
  maps.maps.frontend.set(
    { address: '10.0.0.1', port: 9, protocol: 6 },
    { address: '0.0.0.0', port: 9, flags: 0, id: 7, slots: 0, affinity: 0 },
  );
  published.sweep();
  assert.equal([...maps.maps.frontend.entries()].length, 1);
  assert.deepEqual(frontends(maps), ['0.0.0.0:8080/6 10.210.0.2:80', ':::8080/6 10.210.0.2:80']);
});

test('publishes, restores and sweeps thousands of ports without a linear search for each', () => {
  const { published, maps, held, again } = host();
  const requests = Array.from({ length: sized(2_048, 16_384) }, (_, index) => {
    const port = 10_000 + index;
    return request({ port, hostPort: port, hostPortEnd: port });
  });
  const ports = published.publish('web', requests);
  published.close();
  const later = again();
  later.restore('web', ports);
  later.sweep();
  assert.equal(frontends(maps).length, 2 * requests.length);
  later.unpublish('web');
  assert.deepEqual([frontends(maps), held.size, later.count], [[], 0, 0]);
});

test('a port that spares loopback leaves its addresses to their processes, also after a restart', () => {
  const { published, maps, held, bound, again } = host(['0.0.0.0:8080/tcp']);
  const sparing = [request({ sparesLoopback: true })];
  bound.push('127.0.0.53', '192.0.2.7');
  assert.throws(() => published.publish('api', sparing), /in use by nginx/);
  bound.pop();
  assert.throws(() => published.publish('api', [request()]), /in use by nginx/);
  const ports = published.publish('api', sparing);
  assert.throws(() => published.publish('web', sparing), /published for container api/);
  const restarted = again();
  restarted.restore('api', ports);
  restarted.sweep();
  const wanted = [
    '127.0.0.53:8080/6 127.0.0.53:8080',
    '0.0.0.0:8080/6 10.210.0.3:80',
    ':::8080/6 fd00::3:80',
  ];
  assert.deepEqual([frontends(maps), held.size], [wanted, 0]);
  restarted.unpublish('api');
  assert.deepEqual(frontends(maps), []);
});
