/** Where the proxy for TCP sends a connection, and how many a container can have. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { ALLOWED, HOST, queryFor, responsesUntilEnd, responseTo } from './dns.test-support.ts';
import { DnsProxy, type DnsProxyOptions } from './proxy.ts';
import { withLength } from './stream.ts';

const QUERY = queryFor('api.example');

async function start(context: TestContext, options: Partial<DnsProxyOptions>) {
  const redirects: boolean[] = [];
  const proxy = new DnsProxy({
    ...{ resolverOf: () => () => undefined, connect: () => undefined },
    redirect: (_client, isOn) => redirects.push(isOn),
    ...options,
  });
  context.after(() => proxy.close());
  const { port } = await proxy.listen({ host: HOST, port: 0 });
  const dial = (): Socket => {
    const client = connect(port, HOST).on('error', () => {});
    context.after(() => void client.destroy());
    return client;
  };
  return { proxy, port, redirects, dial };
}

/** Returns a proxy whose connections all go to the gateway. `open` resolves to the proxy's ends of new ones. */
async function startGateway(context: TestContext) {
  context.mock.timers.enable({ apis: ['setInterval'] });
  let accept = (_socket: Socket): void => {};
  const started = await start(context, {
    gatewayOf: () => ({ accept: (socket) => accept(socket.on('error', () => {})) }),
  });
  const open = async (count: number): Promise<Socket[]> => {
    const sockets: Socket[] = [];
    while (sockets.length < count) {
      started.dial();
      sockets.push(await new Promise<Socket>((resolve) => void (accept = resolve)));
    }
    return sockets;
  };
  return { ...started, open, nextPeriod: () => context.mock.timers.tick(1_000) };
}

async function close(sockets: Socket[]): Promise<void> {
  await Promise.all(sockets.map((socket) => once(socket.destroy(), 'close')));
}

test("with DNS rules, the host connects to its present server, and the answer is reported with the container's ends", async (context) => {
  const reported: unknown[] = [];
  const { port, dial } = await start(context, {
    rulesOf: () => ({ ...ALLOWED, movedTo: '127.0.0.2' }),
    onResponse: (_response, ends) => reported.push(ends),
  });
  const server = createServer((socket) =>
    socket
      .on('error', () => {})
      .resume()
      .end(withLength(responseTo(QUERY))),
  );
  context.after(() => void server.close());
  await once(server.listen(port, '127.0.0.2'), 'listening');
  const client = dial();
  await once(client, 'connect');
  const ends = {
    client: { address: HOST, port: client.localPort },
    server: { address: HOST, port },
    protocol: 6,
  };
  client.write(withLength(QUERY));
  assert.deepEqual([await responsesUntilEnd(client), reported], [['api.example 198.51.100.1'], [ends]]);
});

test('connections are not redirected from the 65th open one on, until fewer than 32 are open', async (context) => {
  const { open, redirects, nextPeriod } = await startGateway(context);
  const sockets = await open(64);
  nextPeriod();
  assert.deepEqual(redirects, []);
  sockets.push(...(await open(2)));
  await close(sockets.splice(32));
  nextPeriod();
  assert.deepEqual(redirects, [false]);
  await close(sockets.splice(31));
  for (let period = 0; period < 2; period++) nextPeriod();
  assert.deepEqual(redirects, [false, true]);
});

test('connections are not redirected for the rest of a second with 200 new ones, also after an idle time', async (context) => {
  const { open, redirects, nextPeriod } = await startGateway(context);
  await close(await open(1));
  nextPeriod();
  for (let count = 0; count < 199; count++) await close(await open(1));
  assert.deepEqual(redirects, []);
  await open(1);
  assert.deepEqual(redirects, [false]);
  nextPeriod();
  await open(1);
  assert.deepEqual(redirects, [false, true]);
});

test('the 513th open connection of a container is reset, and closing the proxy ends all and frees the port', async (context) => {
  const { proxy, open, dial } = await startGateway(context);
  const sockets = await open(512);
  await assert.rejects(dial().toArray(), { code: 'ECONNRESET' });
  proxy.close();
  await setImmediate();
  assert.equal(sockets.filter(({ destroyed }) => !destroyed).length, 0);
  await assert.rejects(once(dial(), 'connect'), { code: 'ECONNREFUSED' });
});

test('listening fails if the port is in use', async (context) => {
  const { proxy, port } = await start(context, {});
  await assert.rejects(proxy.listen({ host: HOST, port }), { code: 'EADDRINUSE' });
});
