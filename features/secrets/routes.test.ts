import assert from 'node:assert/strict';
import { once } from 'node:events';
import { IncomingMessage } from 'node:http';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import type { api, Call } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { Rule } from '../../policy/index.ts';
import { BOUND, openHost, pairUntil } from './host.test-support.ts';
import { secretRoutes } from './routes.ts';

const NOW = '2030-01-01T00:00:00.000Z';
const UNUSED = { setAt: NOW, containers: [], rules: [] };

/** Returns a request that this process has sent to itself on a Unix socket. */
async function ownRequest(context: TestContext): Promise<IncomingMessage> {
  const path = join(temporaryFolder(), 'api.sock');
  const server = createServer().listen(path);
  const client = connect(path);
  const [socket] = (await once(server, 'connection')) as [Socket];
  server.close();
  context.after(() => void client.destroy());
  return new IncomingMessage(socket.resume());
}

async function openRoutes(context: TestContext) {
  context.mock.timers.enable({ apis: ['Date'], now: Date.parse(NOW) });
  const [{ parts, state }, request] = [await openHost(), await ownRequest(context)];
  const routes = secretRoutes(parts);
  const audited: unknown[] = [];
  const audit = (change: object): void => void audited.push(JSON.parse(JSON.stringify(change)));
  return {
    ...{ parts, state, audited },
    list: async () => routes.listSecrets!(sketchOf<Call<'listSecrets'>>({})),
    set: async (id: string, spec: api.SecretSpec) =>
      routes.setSecret!({ ...sketchOf<Call<'setSecret'>>({ id, body: () => spec, audit }), request }),
    remove: async (id: string) => routes.deleteSecret!(sketchOf<Call<'deleteSecret'>>({ id, audit })),
  };
}

test('the list and the audit log show what each kind of secret is for, but no value, command or key', async (context) => {
  const { set, list, audited } = await openRoutes(context);
  const pair = await pairUntil('2040-01-01');
  await set('a', BOUND);
  await set('b', { command: 'PLANTED', everySeconds: 60 });
  await set('c', pair);
  await set('d', { authority: pair.certificate });
  await set('e', { ...pair, authority: pair.certificate });
  const expires = '2040-01-01T00:00:00.000Z';
  assert.deepEqual(await list(), [
    { name: 'a', kind: 'value', names: BOUND.names, header: 'X-Key', ...UNUSED },
    { name: 'b', kind: 'value', names: [], everySeconds: 60, ...UNUSED },
    { name: 'c', kind: 'certificate', names: [], expires, ...UNUSED },
    { name: 'd', kind: 'ca', names: [], ...UNUSED },
    { name: 'e', kind: 'certificate+ca', names: [], expires, ...UNUSED },
  ]);
  assert.deepEqual(audited.slice(0, 3), [
    { event: 'secret.set', secret: 'a', kind: 'value', names: BOUND.names, header: 'X-Key' },
    { event: 'secret.set', secret: 'b', kind: 'value', names: [], everySeconds: 60 },
    { event: 'secret.set', secret: 'c', kind: 'certificate', names: [] },
  ]);
});

test('only a value that replaces a command gets a warning about the end of renewals', async (context) => {
  const { set } = await openRoutes(context);
  const warnings: string[][] = [];
  for (const spec of [
    { value: 'v' },
    { command: 'a', everySeconds: 60 },
    { everySeconds: 30 },
    { value: 'v' },
  ])
    warnings.push((await set('a', spec)).warnings);
  assert.deepEqual(warnings, [
    [],
    [],
    [],
    ['this value replaces --from-command, so the secret is no longer renewed'],
  ]);
});

test("another user than the agent's can set a value, but can neither set a command nor run one", async (context) => {
  const { set, parts } = await openRoutes(context);
  await set('a', { command: 'first', everySeconds: 60 });
  const { getuid } = process;
  context.after(() => void Object.assign(process, { getuid }));
  const other = getuid!() + 1;
  process.getuid = () => other;
  for (const spec of [{ command: 'second' }, { everySeconds: 1 }])
    await assert.rejects(set('a', spec), { code: 'REQUEST_INVALID', message: /only root/ });
  assert.deepEqual(parts.secrets.require('a').renewal, { command: 'first', everySeconds: 60 });
  await set('b', { value: 'v' });
});

test('set and delete answer only when the proxy has the change', async (context) => {
  const { set, remove, parts } = await openRoutes(context);
  const loaded: number[] = [];
  parts.onSettle.add(() => setImmediate().then(() => void loaded.push(parts.secrets.list().length)));
  await set('a', BOUND);
  assert.deepEqual(loaded, [1]);
  await remove('a');
  assert.deepEqual(loaded, [1, 0]);
});

test('deleting a secret returns and logs the containers and rules that have used it', async (context) => {
  const { set, remove, state, audited } = await openRoutes(context);
  for (const name of ['a', 'b', 'shop/a']) await set(name, BOUND);
  const secret = { name: 'a' };
  state.containers = {
    web: { 'weir.secrets': 'b, a' },
    other: { 'weir.secrets': 'b' },
    bot: { 'weir.secrets': 'a' },
  };
  state.rules = sketchOf<Rule[]>([
    { labels: ['name=in'], ingress: [{ toPorts: [{ terminatingTLS: { secret } }] }] },
    {
      egress: [{ toPorts: [{ originatingTLS: { secret: { name: 'b' } } }, { originatingTLS: { secret } }] }],
    },
    {
      labels: [],
      egress: [{ toPorts: [{ rules: { http: [{}, { headerMatches: [{ name: 'X', secret }] }] } }] }],
    },
    { egress: [{ toPorts: [{ originatingTLS: { secret: { ...secret, namespace: 'shop' } } }] }] },
    { egress: [{}] },
  ]);
  const users = { containers: ['bot', 'web'], rules: ['name=in', 'rule 2', 'rule 3'] };
  assert.deepEqual(await remove('a'), users);
  assert.deepEqual(audited.at(-1), { event: 'secret.delete', secret: 'a', ...users });
});
