/** recorded.json has answers of kube-apiserver 1.34 about namespaces, without `managedFields`. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { silentLog, Supervisor } from '../../../base/core/index.ts';
import { ApiClient } from './api.ts';
import { type Change, type Kind, Objects } from './collection.ts';
import { Follower } from './follower.ts';
import { readKubeconfig } from './kubeconfig.ts';
import { DiskCopy, View } from './view.ts';

const recorded = JSON.parse(
  readFileSync(new URL('../../../../features/kubernetes/client/recorded.json', import.meta.url), 'utf8'),
) as Record<'page1' | 'page2' | 'get' | 'forbidden', object> & { watch: object[] };
const EXPIRED = { type: 'ERROR', object: { kind: 'Status', code: 410, message: 'too old resource version' } };
const LISTED = ['default', 'kube-node-lease', 'kube-public', 'kube-system'];

const NAMESPACES: Kind<{ team?: string | undefined }> = {
  name: 'namespaces',
  path: '/api/v1/namespaces',
  reduce: (object) => ({
    team: (object as { metadata: { labels: Record<string, string> } }).metadata.labels['team'],
  }),
};

const root = temporaryFolder();
const certificate =
  '-x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout key -out ca.crt -subj /CN=k';
execFileSync('openssl', ['req', ...certificate.split(' '), '-addext', 'subjectAltName=IP:127.0.0.1'], {
  cwd: root,
  stdio: 'ignore',
});

function kubeconfigOf(folder: string, cluster: object, user: object): string {
  const contexts = [{ name: 'a', context: { cluster: 'c', user: 'u' } }];
  const config = { contexts, clusters: [{ name: 'c', cluster }], users: [{ name: 'u', user }] };
  writeFileSync(join(folder, 'config'), JSON.stringify(config));
  return join(folder, 'config');
}

async function until(isDone: () => boolean): Promise<void> {
  while (!isDone()) await sleep(10);
}

async function setUp(context: TestContext) {
  const folder = mkdtempSync(join(root, 'test-'));
  const state = { watches: [] as ServerResponse[], requests: [] as string[], refusal: 0 };
  const answer = ({ method, url = '', headers }: IncomingMessage, response: ServerResponse): unknown => {
    state.requests.push(`${method} ${url}`);
    if (state.refusal !== 0 || headers.authorization !== 'Bearer t')
      return response
        .writeHead(state.refusal || 401, state.refusal === 429 ? { 'Retry-After': 7 } : {})
        .end(JSON.stringify(recorded.forbidden));
    if (url.includes('watch=1')) return (response.flushHeaders(), state.watches.push(response));
    if (url.endsWith('/shop') || method === 'POST') return response.end(JSON.stringify(recorded.get));
    if (!url.startsWith(`${NAMESPACES.path}?`)) return response.writeHead(404).end('404 page not found\n');
    return response.end(JSON.stringify(url.includes('continue=') ? recorded.page2 : recorded.page1));
  };
  const server = createServer(
    { key: readFileSync(join(root, 'key')), cert: readFileSync(join(root, 'ca.crt')) },
    answer,
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const address = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  writeFileSync(join(folder, 'token'), 't\n');
  const kubeconfig = kubeconfigOf(
    folder,
    { server: address, 'certificate-authority': '../ca.crt' },
    { tokenFile: 'token' },
  );
  const stopServer = (): void => server.close().closeAllConnections();
  context.after(stopServer);
  const open = <T>(kind: Kind<T>) => {
    const view = new View({
      folder,
      kubeconfig,
      nodeName: 'n',
      supervisor: new Supervisor(silentLog),
      log: silentLog,
    });
    const [objects, changes] = [view.watch(kind), [] as Change<T>[]];
    objects.onChange.add((batch) => changes.push(...batch));
    context.after(() => view.stop());
    view.start();
    return { view, objects, changes, keys: () => Array.from(objects.entries(), ([key]) => key).toSorted() };
  };
  return { state, open, stopServer, folder, kubeconfig };
}

/** A follower whose runs the test starts. */
async function setUpFollower(context: TestContext) {
  const { state, kubeconfig } = await setUp(context);
  const api = new ApiClient(() => readKubeconfig(kubeconfig));
  const follower = new Follower(new Objects(NAMESPACES, api), api);
  const run = (): Promise<number> => follower.run(new AbortController().signal);
  /** Runs it until `end` has ended its watch. Returns whether it has listed the objects, and the delay. */
  const watch = async (
    end: (response: ServerResponse) => void,
  ): Promise<{ isListed: boolean; ms: number }> => {
    state.requests.length = state.watches.length = 0;
    follower.problem = 'not accepted yet';
    const running = run();
    while (follower.problem !== undefined) await setImmediate();
    end(state.watches[0]!);
    return { ms: await running, isListed: state.requests.some((line) => line.includes('limit=500')) };
  };
  return { state, follower, run, watch };
}

function eventLines(...events: object[]): string {
  return events.map((event) => `${JSON.stringify(event)}\n`).join('');
}

function added(resourceVersion: string): object {
  return { type: 'ADDED', object: { metadata: { name: 'new', resourceVersion, labels: { team: 'b' } } } };
}

test('a watch continues without a list after errors, and waits as long as the server asks', async (context) => {
  const { state, follower, run, watch } = await setUpFollower(context);
  const busy = { type: 'ERROR', object: { code: 429, details: { retryAfterSeconds: 9 } } };
  const first = await watch((response) => response.end(eventLines(added('5'), busy)));
  assert.deepEqual([first, follower.objects.get('new')], [{ ms: 9000, isListed: true }, { team: 'b' }]);
  state.refusal = 429;
  assert.equal(await run(), 7000);
  state.refusal = 503;
  await run();
  state.refusal = 0;
  for (let round = 0; round < 2; round++) {
    assert.equal((await watch((response) => response.destroy())).isListed, false);
    assert.match(state.requests.at(-1) ?? '', /resourceVersion=5&/);
  }
});

test('lists again if the server is behind the watch, or fails in it again and again', async (context) => {
  const { follower, watch } = await setUpFollower(context);
  const failure = { type: 'ERROR', object: { code: 500 } };
  await watch((response) => response.end(eventLines(added('99999'), failure)));
  const listed: boolean[] = [];
  for (let round = 0; round < 5; round++)
    listed.push((await watch((response) => response.end(eventLines(failure)))).isListed);
  assert.deepEqual([listed, follower.objects.get('new')], [[true, false, false, false, true], undefined]);
});

test('gives up a watch that the server does not end', async (context) => {
  const { follower, watch } = await setUpFollower(context);
  context.mock.timers.enable({ apis: ['setTimeout'] });
  await watch(() => context.mock.timers.tick(630_000));
  assert.equal(follower.problem, 'it does not answer');
  assert.equal((await watch((response) => response.end())).isListed, false);
});

test(
  'lists all pages, reports what a watch changes, and goes on where it has ended',
  { timeout: 120_000 },
  async (context) => {
    const { state, open } = await setUp(context);
    const { view, changes, keys } = open(NAMESPACES);
    await until(() => view.status().state === 'ok');
    assert.deepEqual(keys(), LISTED);
    changes.length = 0;
    const bytes = Buffer.from(recorded.watch.map((event) => `${JSON.stringify(event)}\n`).join(''));
    const middle = bytes.indexOf('ö') + 1;
    state.watches.at(-1)?.write(bytes.subarray(0, middle));
    await until(() => changes.some(({ now }) => now?.team === 'a'));
    state.watches.at(-1)?.end(bytes.subarray(middle));
    await until(() => state.requests.some((line) => line.includes('resourceVersion=206')));
    assert.deepEqual(keys(), [...LISTED, 'shop']);
    assert.equal(
      changes.filter(({ before }) => before?.team === 'a').length,
      0,
      'an annotation changes nothing',
    );
  },
);

test(
  'lists again after an expired watch, and reports only the difference',
  { timeout: 120_000 },
  async (context) => {
    const { state, open } = await setUp(context);
    const { view, objects, changes } = open(NAMESPACES);
    await until(() => view.status().state === 'ok');
    assert.deepEqual(await objects.fetch('shop'), { team: 'a' });
    assert.equal(await objects.fetch('missing'), undefined);
    changes.length = 0;
    state.watches.at(-1)?.end(`${JSON.stringify(EXPIRED)}\n`);
    await until(() => changes.length > 0);
    assert.deepEqual(changes, [{ key: 'shop', before: { team: 'a' } }]);
  },
);

test(
  'keeps the objects without the server, also after a restart, and says how old they are',
  { timeout: 120_000 },
  async (context) => {
    const { open, stopServer, folder } = await setUp(context);
    const first = open(NAMESPACES);
    await until(() => existsSync(join(folder, 'namespaces.copy.json')));
    stopServer();
    await until(() => first.view.status().state === 'warning');
    await first.view.stop();
    const { view, keys } = open(NAMESPACES);
    assert.deepEqual(keys(), LISTED);
    await until(() => view.status().message.includes('ECONNREFUSED'));
    assert.match(view.status().message, /the view is \d+ s old/);
  },
);

test(
  'the copy on disk is written 5 ms after a change, and further changes do not postpone that',
  { timeout: 120_000 },
  async (context) => {
    let now = 1_000;
    context.mock.method(performance, 'now', () => now);
    const { state, open } = await setUp(context);
    const write = context.mock.method(DiskCopy.prototype, 'write');
    const { view, keys } = open(NAMESPACES);
    /** Timers run in order, so a write that is due has begun before this longer pause ends. */
    const pause = (): Promise<void> => sleep(20);
    await until(() => view.status().state === 'ok');
    now += 4;
    state.watches.at(-1)?.write(eventLines(added('99999')));
    await until(() => keys().includes('new'));
    await pause();
    assert.equal(write.mock.callCount(), 0);
    now += 1;
    await pause();
    assert.equal(write.mock.callCount(), 1);
  },
);

test(
  'a refusal is a failure without a copy, and a missing custom resource is none',
  { timeout: 120_000 },
  async (context) => {
    const { state, open } = await setUp(context);
    state.refusal = 403;
    const { view, objects } = open({
      ...NAMESPACES,
      path: '/apis/cilium.io/v2/ciliumnetworkpolicies',
      isOptional: true,
    });
    await until(() => view.status().message.includes('is forbidden'));
    assert.deepEqual([view.status().state, objects.isKnown], ['failure', false]);
    state.refusal = 0;
    await until(() => view.status().state === 'ok');
    assert.equal(objects.isKnown, true);
  },
);

test('posts an Event once', { timeout: 120_000 }, async (context) => {
  const { state, open } = await setUp(context);
  const { view } = open(NAMESPACES);
  const posts = (): string[] => state.requests.filter((line) => line.startsWith('POST'));
  for (const namespace of ['shop', 'shop', undefined])
    view.event({ apiVersion: 'v1', kind: 'Pod', namespace, name: 'a', uid: `${namespace}` }, 'Bad', 'text');
  await until(() => posts().includes('POST /api/v1/namespaces/default/events'));
  assert.deepEqual(posts(), [
    'POST /api/v1/namespaces/shop/events',
    'POST /api/v1/namespaces/default/events',
  ]);
});

test('a kubeconfig without a verified server or usable credentials is refused', () => {
  const server = 'https://192.0.2.1:6443';
  const cases: [object, object, RegExp][] = [
    [{ server: 'http://192.0.2.1' }, { token: 't' }, /https:/],
    [{ server, 'insecure-skip-tls-verify': true }, { token: 't' }, /verifies the server/],
    [{ server }, { exec: { command: 'login' } }, /runs no program/],
    [{ server }, { tokenFile: 'missing' }, /ENOENT/],
  ];
  for (const [cluster, user, reason] of cases)
    assert.throws(
      () => readKubeconfig(kubeconfigOf(root, cluster, user)),
      ({ cause }: Error) => reason.test(String(cause)),
    );
});

test('a stored token is replaced only by a file with a token of the same account', () => {
  const jwt = (sub: string, signature: string): string =>
    `e30.${Buffer.from(JSON.stringify({ sub })).toString('base64url')}.${signature}`;
  const [first, second] = [jwt('weir', 'first'), jwt('weir', 'second')];
  const tokenWith = (tokenFile: string): string | undefined =>
    readKubeconfig(kubeconfigOf(root, { server: 'https://192.0.2.1' }, { token: first, tokenFile })).token;
  const cases = { [`${second}\n`]: second, '': first, 'two words': first, [jwt('other', 'third')]: first };
  for (const [content, wanted] of Object.entries(cases)) {
    writeFileSync(join(root, 'renewed'), content);
    assert.equal(tokenWith('renewed'), wanted);
  }
  for (const path of ['missing', '.']) assert.equal(tokenWith(path), first);
});
