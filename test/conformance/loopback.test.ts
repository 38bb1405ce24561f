/** Rules on requests for a port of `weir.localhost`, with the agent's relay and the real proxy. This process is the host. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { LoopbackProxy } from '../../features/l7/index.ts';
// past the index: no other part uses the relays
import { LocalhostRelays, type Route } from '../../features/sandbox/localhost.ts';
import { parseRequest } from '../../policy/index.ts';
import { CLIENT, CLIENT6, ENGINE, httpSide, ProxyRig, requestText, Talk } from '../api/requests-rig.ts';
import { Sandbox } from '../kernel/sandbox.ts';
import { dial } from '../lab/sockets.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';

enterOwnNamespace();
const [SLOT, PORT] = [2, 3000];
const rig = await ProxyRig.start([SLOT]);
const container = await Sandbox.open();
const seen: string[] = [];
const server = createServer((request, response) => {
  seen.push(`${request.url} ${request.socket.remoteAddress}`);
  request.resume().on('end', () => response.end());
}).listen(PORT, '127.0.0.1');
await once(server, 'listening');

let route: Route | undefined;
const loopbackProxy = new LoopbackProxy(rig.folder);
const labels = { 'weir.localhost': String(PORT) };
const relays = new LocalhostRelays({
  endpoints: { sandboxes: () => new Map([['box', { id: 'id', name: 'box', networks: [], labels }]]) },
  runtime: { namespaceOf: () => container.namespace },
  findRoute: () => route,
  loopbackProxy,
  onRelayed: () => {},
});
relays.update();
after(async () => {
  for (const each of [relays, loopbackProxy, server]) each.close();
  await container[Symbol.asyncDispose]();
  await rig[Symbol.asyncDispose]();
});

function open(next: Route | undefined): Talk {
  route = next;
  return new Talk(dial(container, '127.0.0.1', PORT).on('error', () => {}));
}

function call(talk: Talk, name: string, ...headers: string[]): ReturnType<Talk['response']> {
  const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name } });
  return talk.send(requestText('POST /mcp', `Content-Length: ${body.length}`, ...headers) + body).response();
}

describe('ports of localhost', { skip: ENGINE === 'envoy' && 'only HAProxy takes these connections' }, () => {
  test('a connection that needs the proxy is refused while there is none', async () => {
    assert.deepEqual([await open({ slot: SLOT, address: CLIENT }).status('GET /'), seen], [0, []]);
  });

  test("a denied call of Python's SDK ends its client's other connections to the port", async () => {
    const egress = httpSide(parseRequest('/mcp tool search').http ?? []);
    await rig.engine.apply([{ number: SLOT, kind: 'http', egress }]);
    const talks = [];
    for (const address of [CLIENT, CLIENT6, CLIENT]) {
      talks.push(open({ slot: SLOT, address }));
      await call(talks.at(-1)!, 'search');
    }
    const [stream, other, caller] = talks;
    await call(caller!, 'drop', 'User-Agent: python-httpx/1');
    loopbackProxy.endStreams(await rig.record(({ endsStreams }) => endsStreams === true));
    await stream!.read();
    assert.equal((await call(other!, 'search')).status, 200);
    seen.length = 0;
  });

  test('only an allowed tool reaches the server, and records name the container and the port', async () => {
    const egress = httpSide(parseRequest('/mcp tool search').http ?? []);
    await rig.engine.apply([{ number: SLOT, kind: 'http', egress }]);
    for (const [address, loopback] of [
      [CLIENT, '127.0.0.1'],
      [CLIENT6, '::1'],
    ] as const) {
      const talk = open({ slot: SLOT, address });
      assert.deepEqual(
        [(await call(talk, 'search')).status, (await call(talk, 'search')).status],
        [200, 200],
      );
      const { status, body } = await call(talk, 'drop', 'Host: localhost', 'weir-check: | mcp tool:search |');
      assert.equal(status, 403);
      assert.match(body, /--allow 'host\.docker\.internal:3000 \/mcp tool drop'/);
      assert.deepEqual(seen.splice(0), ['/mcp 127.0.0.1', '/mcp 127.0.0.1']);
      const record = await rig.record(({ verdict }) => verdict === 'denied');
      assert.deepEqual([record.client.address, record.server], [address, { address: loopback, port: PORT }]);
    }
  });

  test('a connection ends when its route changes, and continues while it does not', async () => {
    for (const [first, next] of [
      ['direct', { slot: SLOT, address: CLIENT }],
      [
        { slot: SLOT, address: CLIENT },
        { slot: SLOT + 1, address: CLIENT },
      ],
      [{ slot: SLOT, address: CLIENT }, undefined],
    ] as const) {
      const talk = open(first);
      assert.equal((await call(talk, 'search')).status, 200);
      relays.update();
      assert.equal((await call(talk, 'search')).status, 200);
      route = next;
      relays.update();
      assert.equal((await call(talk, 'search')).status, 0);
    }
  });

  test('the proxy reaches no port for which the agent has not given it a connection', async () => {
    const talk = new Talk(connect(join(rig.folder, 'work/loopback.sock')));
    await once(talk.socket, 'connect');
    talk.socket.on('error', () => {});
    assert.equal(await talk.send(`PROXY TCP4 ${CLIENT} 127.0.0.1 1 ${PORT}\r\n`).status('GET /'), 0);
  });
});
