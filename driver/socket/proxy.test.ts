/** Tests the proxy with a server that plays dockerd, for the cases that a real one does not produce on demand. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { chmodSync, mkdirSync, statSync, symlinkSync } from 'node:fs';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { createLog, Supervisor } from '../../base/core/index.ts';
import { readHead } from './head.ts';
import { DockerApiProxy } from './proxy.ts';

const OK = 'HTTP/1.1 200 OK\r\n';
const UPGRADED = 'HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n';
const PORTS = [{ protocol: 'tcp', hostAddress: '0.0.0.0', hostPort: 8080, port: 80 }] as const;

async function listen(server: Server, path: string): Promise<void> {
  await once(server.listen(path), 'listening');
}

function paths(): { path: string; dockerSocket: string } {
  const folder = temporaryFolder();
  return { path: join(folder, 'proxy'), dockerSocket: join(folder, 'docker') };
}

async function startProxy(context: TestContext, where: ReturnType<typeof paths>): Promise<void> {
  const supervisor = new Supervisor(createLog({ level: 'error', format: 'text' }));
  const endpoints = (): { key: string; ports: typeof PORTS }[] => [{ key: 'e1', ports: PORTS }];
  const proxy = new DockerApiProxy({ ...where, listen, supervisor, endpoints });
  context.after(() => proxy.stop());
  await proxy.start();
}

type Dockerd = (socket: Socket, head: string) => unknown;

/** Returns the path of a proxy in front of `dockerd`. */
async function proxyOf(context: TestContext, dockerd: Dockerd, where = paths()): Promise<string> {
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    void readHead(socket.on('error', () => {})).then((head) => dockerd(socket, head));
  });
  context.after(() => void server.close());
  await listen(server, where.dockerSocket);
  chmodSync(where.dockerSocket, 0o666);
  await startProxy(context, where);
  return where.path;
}

/** Sends a request, closes the sending half, and returns all that arrives. */
async function exchange(path: string, request: string): Promise<string> {
  const socket = connect(path).end(request, 'latin1');
  return Buffer.concat((await socket.toArray()) as Buffer[]).toString('latin1');
}

function json(body: string): string {
  return `${OK}Connection: close\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
}

test('passes every byte of an upgraded call, also after the client has closed its half', async (context) => {
  const path = await proxyOf(context, (socket, head) => {
    socket.write(UPGRADED + head);
    socket.pipe(socket);
  });
  const request = `POST /session HTTP/1.1\r\nUpgrade: h2c\r\n\r\n\0\xff${'\r\n\r\n'.repeat(200_000)}`;
  assert.ok((await exchange(path, request)) === UPGRADED + request);
});

test('adds Connection: close to the final response, and not to 100 Continue', async (context) => {
  const first = 'HTTP/1.1 100 Continue\r\n\r\n';
  const path = await proxyOf(context, (socket) => socket.end(`${first}${OK}Content-Length: 2\r\n\r\nOK`));
  const response = await exchange(path, 'POST /build HTTP/1.1\r\nExpect: 100-continue\r\n\r\n');
  assert.equal(response, `${first}${OK}Content-Length: 2\r\nConnection: close\r\n\r\nOK`);
});

test('passes HTTP/2 and incomplete requests unchanged', async (context) => {
  const path = await proxyOf(context, (socket, head) => {
    socket.write(head);
    socket.pipe(socket);
  });
  for (const request of ['PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0', 'GET /containers/json HTTP/1.1\r\n'])
    assert.equal(await exchange(path, request), request);
});

test('delivers the whole output if dockerd closes without reading the input', async (context) => {
  const output = 'x'.repeat(150_000); // fits into the kernel's buffer, but not into Node's
  const path = await proxyOf(context, (socket) => socket.end(UPGRADED + output, () => socket.destroy()));
  const response = await exchange(path, `POST /exec/1/start HTTP/1.1\r\n\r\n${'y'.repeat(8 << 20)}`);
  assert.equal(response.length, UPGRADED.length + output.length);
});

test('passes the head of a stream at once, and ends the call when the client leaves', async (context) => {
  let ended: Promise<unknown> | undefined;
  const path = await proxyOf(context, (socket) => {
    ended = once(socket.resume(), 'end').then(() => socket.destroy());
    socket.write(`${OK}\r\n`);
  });
  const client = connect(path);
  client.write('GET /events HTTP/1.1\r\n\r\n');
  assert.equal(await readHead(client), `${OK}Connection: close\r\n\r\n`);
  client.destroy();
  await ended;
});

test('keeps 64-bit integers and the ports of other drivers in an inspection', async (context) => {
  const bridge = '"81/tcp":[{"HostIp":"::","HostPort":"81"}]';
  const inspection = (ports: string): string =>
    `{"Hard":9223372036854775807,"Cmd":["\\":12345678901234567,"],` +
    `"NetworkSettings":{"Ports":{${ports}},"Networks":{"shop":{"EndpointID":"e1"}}}}\n`;
  const path = await proxyOf(context, (socket) => socket.end(json(inspection(`"80/tcp":null,${bridge}`))));
  const response = await exchange(path, 'GET /v1.41/containers/web/json HTTP/1.0\r\n\r\n');
  const wanted = inspection(`"80/tcp":[{"HostIp":"0.0.0.0","HostPort":"8080"}],${bridge}`);
  assert.equal(response.split('\r\n\r\n')[1], wanted);
});

test('lists the published ports of a container that dockerd does not inspect', async (context) => {
  const list = '[{"Id":"c1","Ports":[],"NetworkSettings":{"Networks":{"shop":{"EndpointID":"e1"}}}}]';
  const path = await proxyOf(context, (socket, head) => head.includes('/c1/') || socket.end(json(list)));
  const filters = encodeURIComponent('{"publish":["8080"]}');
  const response = await exchange(path, `GET /containers/json?filters=${filters} HTTP/1.1\r\n\r\n`);
  assert.match(response, /"Ports":\[\{"IP":"0.0.0.0","PrivatePort":80,"PublicPort":8080,"Type":"tcp"\}\]/);
});

test('answers with an error in Docker’s format while dockerd is not running', async (context) => {
  const where = paths();
  await startProxy(context, where);
  for (const target of ['/_ping', '/containers/json']) {
    const response = await exchange(where.path, `GET ${target} HTTP/1.1\r\n\r\n`);
    assert.match(response, /^HTTP\/1.1 502 [^]*\{"message":"weir got no answer from Docker: .*ENOENT/);
  }
});

test('does not open the socket to users whom a folder keeps from Docker’s socket', async (context) => {
  const path = await proxyOf(context, () => {}); // the temporary folder has mode 0700
  assert.equal(statSync(path).mode & 0o777, 0o600);
});

test('replaces the empty folder that a mount has left in place of the socket', async (context) => {
  const where = paths();
  mkdirSync(where.path);
  await startProxy(context, where);
  assert.ok(statSync(where.path).isSocket());
});

test('does not listen at the path of Docker’s socket, or where a link from it leads', async (context) => {
  const { path, dockerSocket: link } = paths();
  symlinkSync(path, link);
  for (const dockerSocket of [path, link]) {
    await startProxy(context, { path, dockerSocket });
    assert.equal(statSync(path, { throwIfNoEntry: false }), undefined);
  }
});
