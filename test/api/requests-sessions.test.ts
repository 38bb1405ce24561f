import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import { after, beforeEach, test } from 'node:test';
import type { TLSSocket } from 'node:tls';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { CLIENT, CLIENT6, OTHER_CLIENT, ProxyRig, requestText, until } from './requests-rig.ts';
import { Clients, resolved, serveTls, siteSlot, statusOf, world } from './requests-sites-rig.ts';

enterOwnNamespace();
const [SLOT, H2, PLAIN] = [865, 513, 514];
const rig = await ProxyRig.start([SLOT, H2, PLAIN]);
after(() => rig[Symbol.asyncDispose]());
const clients = new Clients();
const identities = new Map<string, string>();
const [a, b] = [await resolved('a.api.test'), await resolved('b.api.test')];
const pem = await world.sign(a.name);
const { server } = await serveTls(rig, SLOT, { pem, protocols: ['http/1.1'] });
let wasResumed = false;
server.on('secureConnection', (socket: TLSSocket) => (wasResumed = socket.isSessionReused()));

const apply = (): Promise<void> => rig.engine.apply([siteSlot(SLOT, { names: [a, b] })]);
/** With one thread, each connection finds the session of the one before. */
const reopen = (): Promise<void> =>
  rig
    .reopen({ roots: () => world.root, threads: 1, identityAt: (address) => identities.get(address) })
    .then(apply);

async function resumes(from: string): Promise<boolean> {
  const talk = await clients.talk(SLOT, a.name, {}, from);
  assert.equal(await talk.status('GET /', `Host: ${a.name}`), 200);
  return wasResumed;
}

/** Makes connections without a session until the engine has lines for the address. Returns its identity. */
async function earnLines(from: string, identity: string = randomUUID()): Promise<string> {
  identities.set(from, identity);
  await until('the engine wants lines', async () => {
    assert.equal(await resumes(from), false);
    return rig.engine.isDue;
  });
  await apply();
  assert.equal(rig.engine.isDue, false);
  return identity;
}

const twice = async (from: string): Promise<boolean[]> => [await resumes(from), await resumes(from)];

beforeEach(async () => {
  clients.close();
  identities.clear();
  await reopen();
});

for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const)
  test(`resumes a session of ${maxVersion} with a server only for the same identity and name`, async () => {
    server.setSecureContext({ cert: pem, key: pem, maxVersion });
    const identity = await earnLines(CLIENT);
    assert.deepEqual(await twice(CLIENT), [false, true]);
    await earnLines(OTHER_CLIENT);
    assert.deepEqual(await twice(OTHER_CLIENT), [false, true]);
    await earnLines(CLIENT6, identity);
    assert.deepEqual(await twice(CLIENT6), [true, true]);
    const { status, body } = await (
      await clients.talk(SLOT, b.name)
    )
      .send(requestText('GET /', `Host: ${b.name}`))
      .response();
    assert.deepEqual([status, /for another name/.test(body)], [503, true]);
  });

test('the next identity at an address gets no session of the former one', async () => {
  await earnLines(CLIENT);
  assert.deepEqual(await twice(CLIENT), [false, true]);
  identities.delete(CLIENT);
  assert.equal(rig.engine.isDue, true);
  await apply();
  await earnLines(CLIENT);
  assert.deepEqual(await twice(CLIENT), [false, true]);
});

test('a client with lines still reaches a server with HTTP/2, and one without TLS', async () => {
  await earnLines(CLIENT);
  await serveTls(rig, H2, { pem });
  await rig.serve(
    PLAIN,
    createServer((_, response) => response.end()),
  );
  const plain = { ...siteSlot(PLAIN, { names: [a] }), sites: [{ names: [a], headers: [] }] };
  await rig.engine.apply([siteSlot(H2, { names: [a] }), plain]);
  assert.equal(await statusOf(await clients.session(H2, a.name)), 200);
  assert.equal(await (await clients.talk(PLAIN, a.name)).status('GET /', `Host: ${a.name}`), 200);
});

test('a new engine finds the lines, and a new process serves without them until it gets them', async () => {
  const identity = await earnLines(CLIENT);
  await resumes(CLIENT);
  identities.clear();
  await reopen();
  await earnLines(CLIENT, identity);
  assert.deepEqual(await twice(CLIENT), [true, true]);
  const { pid } = rig.engine.process!;
  process.kill(pid!, 'SIGKILL');
  await until('another process serves', () =>
    resumes(CLIENT).then(
      (isResumed) => !isResumed,
      () => false,
    ),
  );
  await until('the engine has noticed', () => rig.engine.isDue);
  await apply();
  assert.deepEqual(await twice(CLIENT), [false, true]);
});
