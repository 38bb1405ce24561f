import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { type RequestRecord, SLOTS } from './engine.ts';
import { LOOPBACK, relayedListener } from './haproxy/loopback-config.ts';
import { mapName } from './haproxy/maps.ts';
import { LoopbackProxy } from './loopback.ts';
import { workFolder } from '../../base/process/index.ts';

const SLOT = SLOTS.http.first;

/** Stands in for HAProxy. `headers` has the first bytes of each connection to it, and `callBack` connects as it would. */
async function openProxy(context: TestContext) {
  const folder = temporaryFolder();
  const [headers, allowed, sockets] = [[] as Buffer[], [] as Socket[], [] as Socket[]];
  const kept = (socket: Socket): Socket => (sockets.push(socket), socket.on('error', () => {}));
  mkdirSync(workFolder(folder));
  const haproxy = createServer((socket) => kept(socket).once('data', (data: Buffer) => headers.push(data)));
  await once(
    haproxy.listen(join(workFolder(folder), `${relayedListener(mapName('http', SLOT))}.sock`)),
    'listening',
  );
  const proxy = new LoopbackProxy(folder);
  context.after(() => {
    for (const socket of [...sockets, ...allowed]) socket.destroy();
    proxy.close();
    haproxy.close();
  });
  const open = (address: string, from: number, port = 80): Socket =>
    kept(
      proxy.connect({
        slot: SLOT,
        client: { address, port: from },
        port,
        onAllowed: (socket) => allowed.push(socket),
      }),
    );
  const callBack = (text: string): Socket =>
    kept(connect(join(workFolder(folder), `${LOOPBACK}.sock`)))
      .end(text)
      .resume();
  return { proxy, headers, allowed, open, callBack };
}

test("the proxy reaches a port of the host's loopback device only for a connection that is open", async (context) => {
  const { allowed, open, callBack } = await openProxy(context);
  const client = open('10.210.0.2', 4_000);
  const header = (port: number): string => `PROXY TCP4 10.210.0.2 127.0.0.1 4000 ${port}\r\n`;
  for (const text of [header(22), 'GET /', '']) await once(callBack(text), 'close');
  callBack(`${header(80)}GET /`);
  await until('the request is passed on', () => allowed.length === 1);
  assert.equal(String(await once(allowed[0]!.resume(), 'data')), 'GET /');
  await once(client.destroy(), 'close');
  await once(callBack(header(80)), 'close');
  assert.equal(allowed.length, 1);
});

for (const [address, start] of Object.entries({
  '10.210.0.2': '11.{4}0ad200027f000001',
  'fd00::2': '21.{4}fd0{29}20{31}1',
}))
  test(`the proxy learns the address and the ports of the client ${address}`, async (context) => {
    const { headers, open } = await openProxy(context);
    open(address, 4_000);
    await until('the header arrives', () => headers.length > 0);
    assert.match(headers[0]!.toString('hex', 13), new RegExp(`^${start}0fa0005005`));
  });

test("the end of a session closes only its client's other connections to that port", async (context) => {
  const { proxy, open } = await openProxy(context);
  const sockets = [
    open('10.210.0.2', 1),
    open('10.210.0.2', 2),
    open('10.210.0.2', 3, 81),
    open('10.210.0.3', 4),
  ];
  const endedBy = (address: string): number[] => {
    proxy.endStreams(
      sketchOf<RequestRecord>({ client: { address: '10.210.0.2', port: 1 }, server: { address, port: 80 } }),
    );
    return sockets.flatMap(({ destroyed }, at) => (destroyed ? at : []));
  };
  assert.deepEqual([endedBy('192.0.2.1'), endedBy('127.0.0.1')], [[], [1]]);
});

test('a session on the IPv6 loopback address ends too', async (context) => {
  const { proxy, open } = await openProxy(context);
  const other = open('fd00::2', 2);
  const ends = { client: { address: 'fd00::2', port: 1 }, server: { address: '::1', port: 80 } };
  proxy.endStreams(sketchOf<RequestRecord>(ends));
  assert.equal(other.destroyed, true);
});

test('the end of a connection does not close the way for a later one with the same ports', async (context) => {
  const { allowed, open, callBack } = await openProxy(context);
  const [first] = [open('10.210.0.2', 4_000), open('10.210.0.2', 4_000)];
  await once(first.destroy(), 'close');
  const back = callBack('PROXY TCP4 10.210.0.2 127.0.0.1 4000 80\r\n');
  await until('the proxy is admitted or refused', () => allowed.length > 0 || back.destroyed);
  assert.equal(allowed.length, 1);
});
