/** The listeners of `weir.localhost` in the network namespaces of containers, while these come and go. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer, getDefaultAutoSelectFamilyAttemptTimeout, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { test, type TestContext } from 'node:test';
import { listeningSockets } from '../../base/kernel/index.ts';
// past the index: no other part uses the relays
import { LocalhostRelays, type Route } from '../../features/sandbox/localhost.ts';
import type { Container } from '../../network/endpoint/index.ts';
import { dial, inside, Mirror } from '../lab/sockets.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { Sandbox } from './sandbox.ts';

enterOwnNamespace();
execFileSync('ip', ['link', 'set', 'lo', 'up']);

function container(ports?: string): Container {
  return {
    id: 'id',
    name: 'name',
    networks: [],
    labels: ports === undefined ? {} : { 'weir.localhost': ports },
  };
}

/** Only the container `box` has a namespace. */
async function start(context: TestContext, onRelayed = () => {}) {
  const sandbox = await Sandbox.open();
  const containers = new Map<string, Container | undefined>();
  const rules: { route: Route | undefined; asked: number } = { route: 'direct', asked: 0 };
  const events: string[] = [];
  const relays = new LocalhostRelays({
    endpoints: { sandboxes: () => containers },
    runtime: { namespaceOf: (name) => (name === 'box' ? sandbox.namespace : undefined) },
    findRoute: () => (rules.asked++, rules.route),
    loopbackProxy: undefined,
    onRelayed: (_id, _from, port) => (events.push(`relayed ${port}`), onRelayed()),
    onRefused: (_id, _from, port) => void events.push(`refused ${port}`),
  });
  context.after(async () => {
    relays.close();
    await sandbox[Symbol.asyncDispose]();
  });
  const listening = (): number[] =>
    inside(sandbox, () => listeningSockets('tcp'))
      .map(({ local }) => local.port)
      .toSorted((a, b) => a - b);
  return { sandbox, containers, relays, listening, rules, events };
}

test('only the ports of a valid label get listeners, until their container or the agent ends', async (context) => {
  const { containers, relays, listening } = await start(context);
  containers.set('unknown', undefined).set('plain', container()).set('box', container('80, http'));
  assert.deepEqual([relays.update(), listening()], [false, []]);
  containers.set('gone', container('82')).set('box', container('80, 81'));
  for (let times = 0; times < 2; times++) assert.deepEqual([relays.update(), listening()], [true, [80, 81]]);
  containers.delete('box');
  relays.update();
  assert.deepEqual(listening(), []);
  containers.set('box', container('80'));
  relays.update();
  assert.deepEqual(listening(), [80]);
  relays.close();
  assert.deepEqual(listening(), []);
});

test('a port that the container has taken is an error, and the others get their listeners', async (context) => {
  const { sandbox, containers, relays, listening } = await start(context);
  using _ = new Mirror(sandbox, 80, ['127.0.0.1']);
  containers.set('box', container('80, 81'));
  assert.throws(() => relays.update(), { errno: 'EADDRINUSE' });
  assert.deepEqual(listening(), [80, 81]);
});

test('a connection reaches a server on ::1, outlasts updates and the end of its request, and ends with its container', async (context) => {
  const { sandbox, containers, relays } = await start(context);
  const server = createServer({ allowHalfOpen: true }).listen(80, '::1');
  context.after(() => void server.close());
  await once(server, 'listening');
  const connect = async (): Promise<[client: Socket, accepted: Socket]> => [
    dial(sandbox, '127.0.0.1', 80),
    (await once(server, 'connection'))[0],
  ];
  containers.set('box', container('80'));
  relays.update();
  const [[first, ofFirst], [second, ofSecond]] = [await connect(), await connect()];
  relays.update();
  first.end('ping');
  await once(ofFirst.resume(), 'end');
  ofFirst.end('pong');
  assert.equal(await text(first), 'pong');
  containers.clear();
  relays.update();
  await Promise.all([second, ofSecond].map((socket) => once(socket.resume(), 'end')));
  ofSecond.destroy();
});

test('a connection reaches a server on 127.0.0.1 although the agent stalls while it connects', async (context) => {
  const stall = () =>
    Atomics.wait(
      new Int32Array(new SharedArrayBuffer(4)),
      0,
      0,
      getDefaultAutoSelectFamilyAttemptTimeout() + 100,
    );
  const { sandbox, containers, relays } = await start(context, () => void setImmediate(stall));
  const server = createServer((socket) => socket.on('error', () => {}).end('hello')).listen(82, '127.0.0.1');
  context.after(() => void server.close());
  await once(server, 'listening');
  containers.set('box', container('82'));
  relays.update();
  assert.equal(await text(dial(sandbox, '127.0.0.1', 82)), 'hello');
});

test('a connection is reset without a route or without the proxy that it needs, and only the first is a refusal', async (context) => {
  const { sandbox, containers, relays, rules, events } = await start(context);
  containers.set('box', container('80'));
  for (let times = 0; times < 2; times++) relays.update();
  assert.equal(rules.asked, 0, 'a port without connections needs no trace');
  for (const route of [undefined, { slot: 1, address: '10.210.0.2' }]) {
    rules.route = route;
    await assert.rejects(text(dial(sandbox, '127.0.0.1', 80)), { code: 'ECONNRESET' });
  }
  assert.deepEqual(events, ['refused 80']);
});

test('a direct connection is reported, and ends when the rules deny it or its server resets it', async (context) => {
  const { sandbox, containers, relays, rules, events } = await start(context);
  const server = createServer().listen(81, '127.0.0.1');
  context.after(() => void server.close());
  await once(server, 'listening');
  containers.set('box', container('81'));
  relays.update();
  for (const end of [
    (accepted: Socket) => accepted.resetAndDestroy(),
    () => ((rules.route = undefined), relays.update()),
  ]) {
    const client = dial(sandbox, '127.0.0.1', 81);
    const [accepted] = (await once(server, 'connection')) as [Socket];
    accepted.write('hello');
    await once(client, 'data');
    end(accepted);
    await once(client, 'end');
    accepted.destroy();
  }
  assert.deepEqual(events, ['relayed 81', 'relayed 81']);
});
