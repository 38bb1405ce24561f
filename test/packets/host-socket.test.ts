/** The host's own sockets and services. Servers on the loopback device take the place of containers. */
import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import type { RemoteInfo, Socket } from 'node:dgram';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, test } from 'node:test';
import { attachSockets, IpcacheFlag, ServiceFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { is6 } from '../support/packet.ts';
import { balance, type Frontend, serviceAddress, type Target } from './balanced.ts';
import { IDENTITY, setAddress, TUNNEL_PORT } from './cluster.ts';
import { TCP } from './published.ts';
import { sharedRig } from './rig.ts';

const UDP = 17;
/** The port of all frontends, which a server of the host has too, and those of two backends. */
const [PORT, FIRST, SECOND] = [7000, 7001, 7002];
const OPTIONS = { timeout: 60_000 };

const rig = sharedRig();
let netns = 0n;
const servers = new Map([PORT, FIRST, SECOND].map((port) => [port, createSocket('udp6')]));
const clients: Socket[] = [];

before(async () => {
  attachSockets(rig.folder, (cookie) => (netns = cookie));
  for (const [port, server] of servers) {
    server.on('message', (_message, from) => server.send(`${port}`, from.port, from.address));
    await once(server.bind(port), 'listening');
  }
});
after(() => {
  for (const server of servers.values()) server.close();
  rmSync(join(rig.folder, 'weir/sockets'), { recursive: true });
});
beforeEach(() => {
  rig.reset();
  rig.configure({ netns });
});
afterEach(() => clients.splice(0).forEach((socket) => socket.close()));

function socketFor(address: string): Socket {
  clients.push(createSocket(is6(address) ? 'udp6' : 'udp4'));
  return clients.at(-1)!;
}

/** Returns the port of the server that answers a datagram. */
async function serverAt(address: string, socket = socketFor(address)): Promise<number> {
  socket.send('which?', PORT, address);
  return Number((await once(socket, 'message'))[0]);
}

/** Connects a UDP socket, which sends nothing. Returns where its route leads, or the error's code. */
async function routeTo(address: string, port = PORT): Promise<string | undefined> {
  const socket = socketFor(address);
  const error = await new Promise((resolve) =>
    socket.connect(port, address, (...result: unknown[]) => resolve(result[0])),
  );
  if (error instanceof Error) return (error as NodeJS.ErrnoException).code;
  return ['127.0.0.1', '::1'].includes(socket.address().address) ? 'backend' : 'unchanged';
}

for (const cast of CASTS) {
  const { family, unspecified, world, router } = cast;
  const local = family === 'IPv4' ? '127.0.0.1' : '::1';
  const own = serviceAddress(cast);
  const at = (port: number, number = 1): Target => ({ address: local, port, number });
  const serve = (targets: Target[], frontend: Frontend = {}, flags = 0): void => {
    const key = { address: own, port: PORT, protocol: UDP, ...frontend };
    balance(rig, cast, targets, key);
    const entry = rig.maps.service.get(key)!;
    rig.maps.service.set(key, { ...entry, flags: entry.flags | flags });
  };
  const serversOfNewSockets = async (): Promise<Set<number>> => {
    const sockets = Array.from({ length: 40 }, () => socketFor(own));
    const ports = sockets.map(async (socket) => {
      await once((socket.connect(PORT, own), socket), 'connect');
      socket.send('which?');
      return Number((await once(socket, 'message'))[0]);
    });
    return new Set(await Promise.all(ports));
  };

  test(
    `${family}: a port on all addresses is on the unspecified and the loopback address, and on no foreign one`,
    OPTIONS,
    async () => {
      serve([at(FIRST)], { address: unspecified });
      assert.deepEqual([await serverAt(unspecified), await serverAt(local)], [FIRST, FIRST]);
      for (const address of [world.ip, ...(family === 'IPv6' ? ['::2', '::1:0:1', '2001:db8:77::1'] : [])])
        assert.equal(await routeTo(address), 'unchanged', address);
    },
  );

  test(`${family}: a port on a foreign address leads to its backend only if it is external`, async () => {
    serve([at(FIRST)], { address: world.ip });
    assert.equal(await routeTo(world.ip), 'unchanged');
    serve([at(FIRST)], { address: world.ip }, ServiceFlag.SERVICE_EXTERNAL);
    assert.equal(await routeTo(world.ip), 'backend');
  });

  test(`${family}: a floating address has its own ports, and not those on all addresses`, async () => {
    setAddress(rig, world.ip, { identity: IDENTITY.host, flags: IpcacheFlag.IPCACHE_FLOATING });
    serve([at(FIRST)], { address: unspecified });
    serve([at(FIRST)], { address: world.ip, port: PORT + 1 });
    assert.deepEqual([await routeTo(world.ip), await routeTo(world.ip, PORT + 1)], ['unchanged', 'backend']);
  });

  test(`${family}: a backend without a port gets the port of the service`, OPTIONS, async () => {
    serve([at(0)]);
    assert.equal(await serverAt(own), PORT);
  });

  test(`${family}: sockets are spread over the backends, and share one with affinity`, OPTIONS, async () => {
    serve([at(FIRST), at(SECOND, 2)]);
    assert.deepEqual(await serversOfNewSockets(), new Set([FIRST, SECOND]));
    serve([at(FIRST), at(SECOND, 2)], { affinity: 1000 });
    assert.equal((await serversOfNewSockets()).size, 1);
  });

  test(`${family}: a socket leaves its backend when another one has that number`, OPTIONS, async () => {
    for (const successor of [at(PORT), { ...at(FIRST), address: world.ip }]) {
      const socket = socketFor(own);
      serve([at(FIRST)]);
      assert.equal(await serverAt(own, socket), FIRST);
      serve([at(SECOND, 2)]);
      rig.maps.backend.set({ service: 0, slot: 1 }, { number: 1, ...successor });
      assert.equal(await serverAt(own, socket), SECOND);
    }
  });

  test(
    `${family}: a late reply comes from its own frontend after the socket has used another one`,
    OPTIONS,
    async () => {
      const socket = socketFor(own);
      serve([at(FIRST)]);
      await serverAt(own, socket);
      serve([at(SECOND)], { address: world.ip, id: 6 }, ServiceFlag.SERVICE_EXTERNAL);
      await serverAt(world.ip, socket);
      servers.get(FIRST)!.send('late', socket.address().port, family === 'IPv4' ? `::ffff:${local}` : local);
      const [, { address, port }] = (await once(socket, 'message')) as [Buffer, RemoteInfo];
      assert.deepEqual([address, port], [own, PORT]);
    },
  );

  test(
    `${family}: a Service of Kubernetes without a backend refuses sockets, and other services leave them alone`,
    OPTIONS,
    async () => {
      serve([]);
      assert.equal(await routeTo(own), 'unchanged');
      serve([at(FIRST)], {}, ServiceFlag.SERVICE_MESH);
      assert.equal(await routeTo(own), 'unchanged', 'backends of other clusters are only for containers');
      for (const protocol of [UDP, TCP]) serve([], { protocol }, ServiceFlag.SERVICE_KUBERNETES);
      assert.equal(await routeTo(own), 'EPERM');
      await assert.rejects(once(connect(PORT, own), 'connect'), { code: 'ECONNREFUSED' });
    },
  );

  test(`${family}: other ports of a service refuse sockets if no route does`, async () => {
    serve([at(FIRST)]);
    assert.equal(await routeTo(own, PORT + 1), 'unchanged');
    setAddress(rig, own, { flags: IpcacheFlag.IPCACHE_SERVICE | IpcacheFlag.IPCACHE_REFUSING });
    assert.deepEqual([await routeTo(own), await routeTo(own, PORT + 1)], ['backend', 'EPERM']);
  });

  test(`${family}: only sockets of the host’s namespace are kept from the tunnel port of another host`, async () => {
    setAddress(rig, router.ip, { identity: IDENTITY.node });
    assert.equal(await routeTo(router.ip, TUNNEL_PORT), 'EPERM');
    rig.configure({ netns: 1n << 60n });
    assert.equal(await routeTo(router.ip, TUNNEL_PORT), 'unchanged');
  });
}

test(
  'a link-local address of the host leads to ::1 for a container without IPv6, and other addresses stay',
  OPTIONS,
  async () => {
    const { host, web } = CASTS[1];
    const entry = { address: web.ip4, port: 53, flags: 0, id: 1, slots: 0, affinity: 0 };
    rig.maps.service.set({ address: '::', port: PORT, protocol: UDP }, entry);
    setAddress(rig, 'fe80::a1', { identity: IDENTITY.host });
    assert.deepEqual([await routeTo('fe80::a1%uplink'), await routeTo(host.ip)], ['backend', 'unchanged']);
  },
);

test("a datagram from the backend's port of another address keeps its source", OPTIONS, async () => {
  const own = serviceAddress(CASTS[0]);
  const socket = socketFor(own);
  // The server has all addresses, and answers from the first one of the loopback device.
  balance(rig, CASTS[0], [{ address: '127.0.0.2', port: FIRST }], { port: PORT, protocol: UDP });
  socket.send('which?', PORT, own);
  const [, { address, port }] = (await once(socket, 'message')) as [Buffer, RemoteInfo];
  assert.deepEqual([address, port], ['127.0.0.1', FIRST]);
});
