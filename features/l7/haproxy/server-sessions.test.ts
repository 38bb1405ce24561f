import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import type { RequestRecord } from '../engine.ts';
import { recordingLog } from '../../../base/process/process.test-support.ts';
import { recordOf } from '../interception/slot-completer.test-support.ts';
import { Runtime } from './runtime.test-support.ts';
import { ServerSessions } from './server-sessions.ts';

const SETUP = { lists: 0, certificates: [], origins: [{ name: 'roots', authority: 'roots.pem' }] };

async function setUp(context: TestContext) {
  const [runtime, log] = [await Runtime.start(context), recordingLog()];
  const identities: Record<string, string> = { a: 'web', b: 'web', c: 'db' };
  const sessions = new ServerSessions({ identityAt: (address) => identities[address], log });
  /** Reports a request from each of the first ports of a client. */
  const connect = (
    address: string,
    count = 8,
    more: Partial<RequestRecord> = { serverName: 'api' },
  ): void => {
    for (let port = 0; port < count; port++)
      sessions.count(
        recordOf({ kind: 'tls', serverName: '' }, { client: { address, port }, verdict: 'allowed', ...more }),
      );
  };
  const send = (): Promise<string[]> => runtime.control((control) => sessions.load(control, SETUP));
  /** Resolves to the suffix of the lines for each address. */
  const load = async (): Promise<Record<string, string>> => {
    await send();
    return Object.fromEntries(
      runtime.maps.get('clients.map')!.map((line) => line.split(' ') as [string, string]),
    );
  };
  await load();
  return { runtime, log, identities, sessions, connect, send, load };
}

test('only a container with eight intercepted connections that were not denied gets lines', async (context) => {
  const { sessions, connect, send, load } = await setUp(context);
  for (const count of [7, 7]) connect('a', count);
  connect('b', 8, {});
  connect('c', 8, { serverName: 'api', verdict: 'denied' });
  connect('unknown');
  assert.deepEqual([sessions.isDue, await send()], [false, []]);
  connect('c', 20);
  assert.equal(sessions.isDue, true);
  assert.deepEqual(Object.keys(await load()), ['c']);
  connect('c', 20);
  assert.equal(sessions.isDue, false);
});

test('containers share their lines only if they have the same identity', async (context) => {
  const { runtime, connect, load } = await setUp(context);
  for (const address of 'abc') connect(address);
  const { a, b, c } = await load();
  assert.deepEqual([a === b, a === c], [true, false]);
  const names = [a, c].flatMap((suffix) =>
    [0, 1, 2, 3].map((at) => [`site${at}.map/roots${suffix}-h1`, true]),
  );
  assert.deepEqual([...runtime.servers], names);
});

test('an address loses its lines with its identity, and a new process gets the others again', async (context) => {
  const { runtime, identities, sessions, connect, load } = await setUp(context);
  for (const [address, count] of [
    ['a', 8],
    ['b', 1],
    ['c', 8],
  ] as const)
    connect(address, count);
  await load();
  delete identities['b'];
  assert.equal(sessions.isDue, false);
  identities['a'] = 'other';
  assert.deepEqual(Object.keys(await load()), ['c']);
  runtime.servers.clear();
  sessions.forget();
  assert.deepEqual([Object.keys(await load()), runtime.servers.size], [['c'], 4]);
});

test('no client is led to lines that could not be added, and a map that was not replaced stays due', async (context) => {
  const { runtime, log, sessions, connect, load } = await setUp(context);
  connect('a');
  runtime.refused = /^enable server/;
  assert.deepEqual(await load(), {});
  assert.match(log.lines.join(), /^cannot resume sessions with servers/);
  connect('c');
  runtime.refused = /^commit map/;
  await assert.rejects(load(), { code: 'PROXY_FAILED' });
  assert.equal(sessions.isDue, true);
});

test('a process gets at most 512 lines, and at most 256 addresses are followed', async (context) => {
  const { runtime, identities, connect, load } = await setUp(context);
  connect('a');
  await load();
  while (runtime.servers.size < 513) runtime.servers.set(`site0.map/roots-own${runtime.servers.size}`, true);
  for (const address of 'bc') connect(address);
  assert.deepEqual(Object.keys(await load()), ['a', 'b']);
  for (let at = 0; at < 300; at++) {
    identities[`n${at}`] = 'web';
    connect(`n${at}`);
  }
  assert.equal(Object.keys(await load()).length, 255);
});
