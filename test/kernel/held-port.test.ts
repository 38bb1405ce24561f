import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type Server } from 'node:net';
import { test } from 'node:test';
import { reservePort } from '../../base/core/port.test-support.ts';
import { holdPort, listeningSockets, portUser } from '../../base/kernel/index.ts';
import type { HostPort } from '../../base/kernel/index.ts';

const any: HostPort = { address: '0.0.0.0', port: 0, protocol: 'tcp' };

function listen(port: number, host: string): Promise<Server> {
  const server = createServer();
  return new Promise((resolve, reject) => {
    server.once('error', reject).listen({ port, host, exclusive: true }, () => resolve(server));
  });
}

test('no server can bind a held port, on one or all addresses, until it is released', async () => {
  const port = await reservePort();
  const held = holdPort({ ...any, port });
  await assert.rejects(listen(port, '127.0.0.1'), { code: 'EADDRINUSE' });
  await assert.rejects(listen(port, '0.0.0.0'), { code: 'EADDRINUSE' });
  assert.throws(() => holdPort({ ...any, address: '127.0.0.1', port }), { errno: 'EADDRINUSE' });
  held[Symbol.dispose]();
  held[Symbol.dispose]();
  const server = await listen(port, '127.0.0.1');
  server.close();
});

test('holding a port does not affect other protocols and families', async () => {
  const port = await reservePort();
  const wanted: HostPort[] = [
    { ...any, port },
    { ...any, port, protocol: 'udp' },
    { ...any, port, address: '::' },
  ];
  const held = wanted.map(holdPort);
  assert.throws(() => holdPort({ ...any, address: '::1', port }), { errno: 'EADDRINUSE' });
  for (const each of held) each[Symbol.dispose]();
});

test('refuses a port in use, and finds the process that uses it', async () => {
  const server = await listen(0, '127.0.0.1');
  const { port } = server.address() as { port: number };
  assert.throws(() => holdPort({ ...any, port }), { errno: 'EADDRINUSE' });
  assert.match(portUser({ ...any, port }) ?? '', new RegExp(`^\\S+ \\(pid ${process.pid}\\)$`));
  await new Promise((resolve) => server.close(resolve));
  assert.equal(portUser({ ...any, port }), undefined);
});

test('holds a port that only closed connections use, and no server can bind it afterwards', async () => {
  const server = await listen(0, '127.0.0.1');
  const { port } = server.address() as { port: number };
  server.on('connection', (socket) => socket.end('bye')); // the end that closes first stays in TIME_WAIT
  const answer = await fetchRaw(port);
  assert.equal(answer, 'bye');
  await new Promise((resolve) => server.close(resolve));
  const held = holdPort({ ...any, port });
  for (const host of ['127.0.0.1', '0.0.0.0'])
    await assert.rejects(listen(port, host), { code: 'EADDRINUSE' });
  held[Symbol.dispose]();
});

test('a held TCP port shows as listening in each family, and still refuses connections', async () => {
  const port = await reservePort();
  using _ = holdPort({ ...any, port, hasBothFamilies: true });
  const listed = listeningSockets('tcp').flatMap(({ local }) => (local.port === port ? local.address : []));
  assert.deepEqual(listed.toSorted(), ['0.0.0.0', '::']);
  await assert.rejects(once(connect(port, '127.0.0.1').unref(), 'connect'), { code: 'ECONNREFUSED' });
});

test('a port that is in use in one family is not held in the other', async () => {
  const port = await reservePort();
  using _ = holdPort({ ...any, port, address: '::' });
  assert.throws(() => holdPort({ ...any, port, hasBothFamilies: true }), { errno: 'EADDRINUSE' });
  holdPort({ ...any, port })[Symbol.dispose]();
});

test('refuses an address that the host does not have', () => {
  assert.throws(() => holdPort({ ...any, address: '192.0.2.77', port: 1 }), { errno: 'EADDRNOTAVAIL' });
});

async function fetchRaw(port: number): Promise<string> {
  const socket = connect(port, '127.0.0.1');
  let text = '';
  for await (const chunk of socket) text += String(chunk);
  return text;
}
