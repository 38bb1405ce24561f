/**
 * The host's own sockets and published ports, without a datapath. A server on another address takes the place of the
 * container.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { createSocket } from 'node:dgram';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import {
  attachSockets,
  DatapathObject,
  EMPTY_CONFIG,
  connectedSockets,
  ServiceFlag,
} from '../../bpf/index.ts';
import type { Maps } from '../../bpf/index.ts';
import {
  CGROUP_HOOKS,
  closeFd,
  hasFeature,
  linkTarget,
  openPinnedLink,
  pinObject,
  unpin,
} from '../../base/kernel/index.ts';
import { leakCheck } from './descriptors.ts';
import { scratchBpffs } from './scratch.ts';

/** The address of the "container", which is also an address of the host. */
const BACKEND = '127.7.7.7';
/**
 * The published port. The agent holds such a port, and this test does not. So it is below the ephemeral ports: the reply
 * to a client with the same port would go to the backend.
 */
const PORT = 17_001;
const HOST = 1;
const PROTOCOL = { tcp: 6, udp: 17 } as const;

const bpffs = scratchBpffs();
const object = new DatapathObject({ bpffs: bpffs.path, tcx: hasFeature('tcx') });
const maps: Maps = object.maps;
const tcp = createServer((socket) => socket.resume());
const udp = createSocket('udp4', (_message, from) => udp.send('pong', from.port, from.address));
let netns = 0n;

before(async () => {
  await new Promise<void>((resolve) => tcp.listen(0, BACKEND, resolve));
  await new Promise<void>((resolve) => udp.bind(0, BACKEND, resolve));
  attachSockets(bpffs.path, (cookie) => (netns = cookie));
  configure(netns);
});
after(() => {
  tcp.close();
  udp.close();
  object.close();
  bpffs[Symbol.dispose]();
});

function configure(cookie: bigint): void {
  maps.config.set(0, { ...EMPTY_CONFIG, netns: cookie });
}

/** Publishes the port for the servers of this process while `task` runs. */
async function published<T>(address: string, protocol: 'tcp' | 'udp', task: () => Promise<T>): Promise<T> {
  const { port } = protocol === 'tcp' ? (tcp.address() as { port: number }) : udp.address();
  const key = { address, port: PORT, protocol: PROTOCOL[protocol] };
  maps.service.set(key, { address: BACKEND, port, flags: 0, id: 1, slots: 0, affinity: 0 });
  try {
    return await task();
  } finally {
    maps.service.delete(key);
  }
}

/** Connects and returns the peer address that the socket reports, or the name of the error. */
function connectTo(host: string): Promise<string> {
  return new Promise((resolve) => {
    const socket = connect(PORT, host, () => {
      resolve(`${socket.remoteAddress}:${socket.remotePort}`);
      socket.destroy();
    });
    socket.once('error', (error: NodeJS.ErrnoException) => resolve(String(error.code)));
  });
}

test('connections to any loopback address reach the container, and the socket reports the original address', async () => {
  await published('0.0.0.0', 'tcp', async () => {
    for (const host of ['127.0.0.1', '127.1.2.3']) assert.equal(await connectTo(host), `${host}:${PORT}`);
    assert.equal(await connectTo('::ffff:127.0.0.1'), `::ffff:127.0.0.1:${PORT}`, 'with an IPv6 socket');
  });
});

test('connections to an address of the host reach the container, others do not', async () => {
  const key = { prefixLength: 128, address: '192.0.2.5' };
  maps.ipcache.set(key, {
    identity: HOST,
    flags: 0,
    network: 0,
    tunnel: '::',
    range: 0,
    announced: 0,
    groups: [],
  });
  await published('0.0.0.0', 'tcp', async () => {
    assert.equal(await connectTo('192.0.2.5'), `192.0.2.5:${PORT}`);
  });
  maps.ipcache.delete(key);
});

test('a port on one address is only reachable there', async () => {
  await published('127.0.0.1', 'tcp', async () => {
    assert.equal(await connectTo('127.0.0.1'), `127.0.0.1:${PORT}`);
    assert.equal(await connectTo('127.0.0.2'), 'ECONNREFUSED');
  });
});

test('a port is published for one family and protocol only', async () => {
  await published('::', 'tcp', async () => assert.equal(await connectTo('127.0.0.1'), 'ECONNREFUSED'));
  await published('0.0.0.0', 'udp', async () => assert.equal(await connectTo('127.0.0.1'), 'ECONNREFUSED'));
});

test('replies to datagrams come from the published port, on connected and unconnected sockets', async () => {
  await published('0.0.0.0', 'udp', async () => {
    for (const connected of [false, true]) {
      const socket = createSocket('udp4');
      const from = new Promise<string>((resolve) => {
        socket.once('message', (_text, { address, port }) => resolve(`${address}:${port}`));
      });
      if (connected) socket.connect(PORT, '127.0.0.1', () => socket.send('ping'));
      else socket.send('ping', PORT, '127.0.0.1');
      assert.equal(await from, `127.0.0.1:${PORT}`);
      socket.close();
    }
  });
});

test('sockets keep their published port while thousands of others come and go', async (context) => {
  const stream = await published('0.0.0.0', 'tcp', async () => {
    const socket = connect(PORT, '127.0.0.1');
    await once(socket, 'connect');
    return socket;
  });
  const [connected, unconnected, direct] = [createSocket('udp4'), createSocket('udp4'), createSocket('udp4')];
  context.after(() => {
    stream.destroy();
    for (const socket of [connected, unconnected, direct]) socket.close();
  });
  await published('0.0.0.0', 'udp', async () => {
    for (const socket of [connected, direct])
      await once((socket.connect(PORT, '127.0.0.1'), socket), 'connect');
    direct.disconnect();
    await once((direct.connect(udp.address().port, BACKEND), direct), 'connect');
    unconnected.send('ping', PORT, '127.0.0.1');
    await once(unconnected, 'message');
    const others = `import socket\nfor _ in range(6000): socket.socket(type=socket.SOCK_DGRAM).sendto(b'', ('127.0.0.1', ${PORT + 1}))`;
    const discard = { address: '0.0.0.0', port: PORT + 1, protocol: PROTOCOL.udp };
    maps.service.set(discard, { address: BACKEND, port: 9, flags: 0, id: 1, slots: 0, affinity: 0 });
    assert.equal(spawnSync('python3', ['-c', others]).status, 0);
  });
  assert.deepEqual([stream.remotePort, connected.remoteAddress().port], [PORT, PORT]);
  assert.equal(direct.remoteAddress().address, BACKEND, 'after it has connected to the container itself');
  udp.send('late', unconnected.address().port, '127.0.0.1');
  assert.equal((await once(unconnected, 'message'))[1].port, PORT);
});

test('a UDP socket is listed while it is connected to a Service of Kubernetes', async (context) => {
  const key = { address: '0.0.0.0', port: PORT, protocol: PROTOCOL.udp };
  const flags = ServiceFlag.SERVICE_BALANCED | ServiceFlag.SERVICE_KUBERNETES;
  maps.backend.set({ service: 9, slot: 0 }, { address: BACKEND, port: 9, number: 1 });
  maps.service.set(key, { address: '0.0.0.0', port: 0, flags, id: 9, slots: 1, affinity: 0 });
  context.after(() => maps.service.delete(key));
  const listed = (): string[] =>
    Array.from(
      connectedSockets(bpffs.path).values(),
      (route) => `${route.frontend}:${route.frontendPort} ${route.backend}`,
    );
  const socket = createSocket('udp4');
  const connectAgain = async (port: number): Promise<void> => {
    socket.connect(port, '127.0.0.1');
    await once(socket, 'connect');
    socket.disconnect();
  };
  await connectAgain(PORT);
  assert.deepEqual(listed(), [`127.0.0.1:${PORT} ${BACKEND}`]);
  await connectAgain(9);
  assert.deepEqual(listed(), [], 'after it has connected to another port');
  await connectAgain(PORT);
  await once(socket.close(), 'close');
  assert.deepEqual(listed(), []);
});

test('a UDP socket keeps its backend when others are added', async (context) => {
  const key = { address: '0.0.0.0', port: PORT, protocol: PROTOCOL.udp };
  const socket = createSocket('udp4');
  context.after(() => {
    socket.close();
    maps.service.delete(key);
  });
  for (const [number, port] of [
    [1, udp.address().port],
    [2, 9],
  ] as const) {
    const backend = { address: BACKEND, port, number };
    maps.backend.set({ service: 0, slot: number }, backend);
    maps.backend.set({ service: number, slot: 0 }, backend);
    const flags = ServiceFlag.SERVICE_BALANCED;
    maps.service.set(key, { address: '0.0.0.0', port: 0, flags, id: number, slots: 1, affinity: 0 });
    socket.send('ping', PORT, '127.0.0.1');
    await once(socket, 'message', { signal: AbortSignal.timeout(10_000) });
  }
});

test('processes of the host cannot send to the tunnel port of another host', async () => {
  const key = { prefixLength: 128, address: '127.0.0.9' };
  maps.ipcache.set(key, {
    identity: 6,
    flags: 0,
    network: 0,
    tunnel: '::',
    range: 0,
    announced: 0,
    groups: [],
  });
  const send = (port: number, address: string): Promise<string | undefined> =>
    new Promise((resolve) => {
      const socket = createSocket(address.includes(':') ? 'udp6' : 'udp4');
      socket.send('forged', port, address, (error: NodeJS.ErrnoException | null) => {
        socket.close();
        resolve(error?.code);
      });
    });
  assert.equal(await send(8472, '127.0.0.9'), 'EPERM');
  assert.equal(await send(8472, '::ffff:127.0.0.9'), 'EPERM');
  assert.equal(await send(8473, '127.0.0.9'), undefined);
  assert.equal(await send(8472, '127.0.0.8'), undefined);
  maps.ipcache.delete(key);
});

test('ignores sockets in other network namespaces', async () => {
  const script = `require('net').connect(${PORT}, '127.0.0.1').once('error', (e) => console.log(e.code))`;
  const inside = ['--net', 'sh', '-c', `ip link set lo up; exec "$0" -e "$1"`, process.execPath, script];
  await published('0.0.0.0', 'tcp', async () => {
    assert.equal(spawnSync('unshare', inside, { encoding: 'utf8' }).stdout.trim(), 'ECONNREFUSED');
    configure(netns + 1000n);
    assert.equal(
      await connectTo('127.0.0.1'),
      'ECONNREFUSED',
      'ignores this namespace if it is not the host’s',
    );
    configure(0n);
    assert.equal(
      await connectTo('127.0.0.1'),
      'ECONNREFUSED',
      'ignores all sockets if the host’s namespace is unknown',
    );
    configure(netns);
  });
});

/** Returns the IDs of the attached programs. */
function programs(): number[] {
  return Object.keys(CGROUP_HOOKS).map((hook) => {
    const link = openPinnedLink(join(bpffs.path, 'weir', 'sockets', hook))!;
    const { programId } = linkTarget(link);
    closeFd(link);
    return programId;
  });
}

test('a second process of the same build keeps the programs and finds the same namespace', async () => {
  const before = programs();
  const pins = readdirSync(join(bpffs.path, 'weir', 'sockets')).length;
  let again = 0n;
  attachSockets(bpffs.path, (cookie) => (again = cookie));
  assert.deepEqual([again, programs()], [netns, before]);
  const kept = readdirSync(join(bpffs.path, 'weir', 'sockets', 'programs'), { recursive: true });
  assert.deepEqual(kept.join().match(/weir_\w+/g), ['weir_socket_probe']);
  assert.equal(readdirSync(join(bpffs.path, 'weir', 'sockets')).length, pins);
  await published('0.0.0.0', 'tcp', async () =>
    assert.equal(await connectTo('127.0.0.1'), `127.0.0.1:${PORT}`),
  );
});

test('a second process replaces a map of the programs that has another layout, and then each program', () => {
  using _ = leakCheck();
  const folder = join(bpffs.path, 'weir', 'sockets');
  const before = programs();
  unpin(join(folder, 'weir_peer'));
  pinObject(maps.turn.map.fd, join(folder, 'weir_peer'));
  attachSockets(bpffs.path, () => {});
  assert.deepEqual(
    programs().filter((id) => before.includes(id)),
    [],
  );
  assert.equal(connectedSockets(bpffs.path).size, 0);
});
