/** Answers that are too large for a message, for a link, or for their timeout, and members that get no changes. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { Etcd3 } from 'etcd3';
import { silentLog } from '../../core/index.ts';
import { until } from '../../core/wait.test-support.ts';
import type { Store, WatchEvent } from '../store.ts';
import { EtcdServer } from '../etcd-server.test-support.ts';
import { EtcdStore } from './etcd-store.ts';

const LARGE = 'x'.repeat(1_100_000);

async function start(context: TestContext, flags = {}, log = silentLog) {
  const server = await EtcdServer.start(flags);
  const open = (url: string): Store => new EtcdStore({ urls: [url], prefix: '/', log });
  const [reader, writer] = [open(server.url), open(server.directUrl)];
  context.after(async () => {
    await Promise.all([reader.close(), writer.close()]);
    await server[Symbol.asyncDispose]();
  });
  await until('etcd answers', () => writer.put('first', 1).then(Boolean, () => false));
  return { server, reader, writer };
}

/** Returns the revision of the last event. */
function follow(store: Store, prefix: string, from: number): () => number {
  let last = 0;
  const onEvent = (event: WatchEvent): void =>
    void (last = (event.type === 'put' ? event.entry : event).revision);
  store.watch(prefix, onEvent, from);
  return () => last;
}

test('a list and a watch get entries that are larger than any message together', async (context) => {
  const { reader, writer } = await start(context);
  let revision = 0;
  for (let number = 0; number < 35; number++) revision = await writer.put(`large/${number}`, LARGE);
  const [large, small] = [follow(reader, 'large/', 1), follow(reader, 'small', 1)];
  await until('the watch has caught up', () => large() === revision);
  assert.equal((await reader.list('large/')).length, 35);
  revision = await writer.put('small', 1);
  await until('another watch works too', () => small() === revision);
});

test('a watch lists the entries if its connection breaks during each attempt to catch up', async (context) => {
  const { server, reader, writer } = await start(context);
  for (let number = 0; number < 3; number++) await writer.put('key', LARGE);
  const revision = await writer.put('key', 'small');
  server.maxBytes = 500_000;
  const last = follow(reader, 'key', 1);
  await until('the watch has caught up', () => last() === revision);
});

test('a read that takes longer than its timeout on a slow link succeeds when it is repeated', async (context) => {
  const { server, reader, writer } = await start(context);
  await writer.put('key', LARGE);
  server.bytesPerSecond = 250_000;
  const read = async (): Promise<boolean> =>
    (await reader.get('key').catch(() => undefined))?.value === LARGE;
  await until('the value has arrived', read);
});

test('a value that etcd or gRPC refuses is too large, and the store stays usable', async (context) => {
  const { writer } = await start(context);
  for (const megabytes of [1.7, 3, 20])
    await assert.rejects(writer.put('key', 'x'.repeat(megabytes * 1e6)), { code: 'ENTRY_TOO_LARGE' });
  await writer.put('key', 1);
});

test('an entry of more than 4 MB is readable if etcd accepts it', async (context) => {
  const { reader, writer } = await start(context, { 'max-request-bytes': '10000000' });
  const revision = await writer.put('key', LARGE.repeat(5));
  assert.equal((await reader.get('key'))?.revision, revision);
});

test('a watch leaves a member that has no leader', async (context) => {
  const lines: string[] = [];
  const log = Object.assign(Object.create(silentLog) as typeof silentLog, {
    debug: (...all: unknown[]) => lines.push(JSON.stringify(all)),
  });
  const { server, reader } = await start(context, {}, log);
  const last = follow(reader, 'first', 1);
  await until('the watch has started', () => last() > 0);
  const direct = new Etcd3({ hosts: server.directUrl });
  await direct.cluster.memberAdd({ peerURLs: ['http://127.0.0.1:1'] }); // the majority needs both now
  direct.close();
  await until('the watch is interrupted', () => lines.some((line) => /interrupted.*no leader/.test(line)));
});
