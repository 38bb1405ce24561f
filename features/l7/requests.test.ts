import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import type { RequestRecord } from './engine.ts';
import { isRunning } from '../../base/process/index.ts';
import { stopProxies } from './requests.ts';
import { HTTP, KAFKA, ownerOf, pauseOf, RequestsRig, TLS } from './requests.test-support.ts';
import { https, KEY, recordOf } from './interception/slot-completer.test-support.ts';

const OPENING = { kind: 'tls' as const, layers: [[https('*.example')]] };
const keyOf = (egress: number, ingress = 0) => ({ egress, ingress, egressAudited: 0, ingressAudited: 0 });
const fail = (): never => assert.fail('it is broken');

test('starts no proxy and no namespace without rules on requests', async (context) => {
  const rig = new RequestsRig(context);
  await rig.start();
  await rig.after(60_000);
  assert.deepEqual(
    [rig.http.options, rig.kafka.options, rig.datapath.redirect.path],
    [undefined, undefined, undefined],
  );
});

test('gives each proxy the slots of its kinds, and starts only the proxies that rules need', async (context) => {
  const rig = new RequestsRig(context);
  rig.datapath.sets.set(1, HTTP).set(2, TLS);
  await rig.start();
  assert.deepEqual(rig.http.slots, [
    { number: 1, kind: 'http', egress: { filter: HTTP, isAudited: false } },
    { number: 513, kind: 'tls', egress: { filter: TLS, isAudited: false } },
  ]);
  assert.equal(rig.kafka.state, 'unused');
  await rig.datapath.enforce({ 1: HTTP, 2: TLS, 3: KAFKA });
  assert.deepEqual(rig.kafka.slots, [
    { number: 897, kind: 'kafka', egress: { filter: KAFKA, isAudited: false } },
  ]);
  assert.deepEqual([rig.http.slots.length, rig.kafka.options?.namespace], [2, 'new namespace']);
  assert.deepEqual(rig.datapath.listeners, { 1: 1, 2: 513, 3: 897 });
});

test('while a proxy loads rules, the datapath has neither the new slots nor the removed ones', async (context) => {
  const rig = new RequestsRig(context);
  await rig.start();
  await rig.datapath.enforce({ 1: HTTP, 2: HTTP });
  const pause = pauseOf(rig.http);
  const update = rig.datapath.enforce({ 2: HTTP, 3: HTTP });
  const resume = await pause;
  assert.deepEqual(rig.datapath.listeners, { 2: 2 });
  resume();
  await update;
  assert.deepEqual(rig.datapath.listeners, { 2: 2, 3: 3 });
});

test('connections are held back until the last of several changes is loaded', async (context) => {
  const rig = new RequestsRig(context);
  await rig.start();
  const pause = pauseOf(rig.http);
  const first = rig.datapath.enforce({ 1: HTTP });
  const resumeFirst = await pause;
  const [next, second] = [pauseOf(rig.http), rig.datapath.enforce({ 1: HTTP, 2: HTTP })];
  resumeFirst();
  const [resumeSecond] = await Promise.all([next, first]);
  assert.notEqual(rig.datapath.redirect.loading, undefined);
  resumeSecond();
  await second;
  assert.equal(rig.datapath.redirect.loading, undefined);
});

test('the datapath leads to the second listener of a slot if the engine chooses it', async (context) => {
  const rig = new RequestsRig(context);
  const requests = await rig.start();
  rig.http.listenerOf = (slot) => slot + 1024;
  await rig.datapath.enforce({ 1: OPENING });
  assert.deepEqual([rig.datapath.listeners, (await requests.status()).state], [{ 1: 1889 }, 'ok']);
  rig.http.listenerOf = (slot) => slot;
  await rig.datapath.enforce({ 1: OPENING });
  assert.deepEqual(rig.datapath.listeners, { 1: 865 });
});

test('only the slots of a proxy that fails are removed, and the background task tries again', async (context) => {
  const rig = new RequestsRig(context);
  await rig.start();
  await rig.datapath.enforce({ 1: HTTP, 3: KAFKA });
  rig.http.before = fail;
  await rig.datapath.enforce({ 1: HTTP, 3: KAFKA });
  assert.deepEqual([rig.datapath.listeners, rig.http.state], [{ 3: 897 }, 'serving']);
  await assert.rejects(rig.after(1), { message: 'connections are dropped: it is broken' });
  rig.http.before = () => undefined;
  await rig.after(1);
  assert.deepEqual(Object.keys(rig.datapath.listeners), ['1', '3']);
});

test('a proxy that fails is stopped at once if no rule needs it', async (context) => {
  const rig = new RequestsRig(context);
  const requests = await rig.start();
  await rig.datapath.enforce({ 1: HTTP });
  const { ended } = rig.http.child!;
  rig.http.before = fail;
  await rig.datapath.enforce({});
  assert.equal(rig.http.state, 'stopped');
  await ended;
  assert.equal((await requests.status()).state, 'ok');
});

test('an update that fails for one proxy ends only after the other has its rules', async (context) => {
  const rig = new RequestsRig(context);
  await rig.start();
  rig.kafka.listenerOf = fail;
  let isEnded = false;
  const pause = pauseOf(rig.http);
  const update = rig.datapath.enforce({ 1: HTTP, 3: KAFKA }).then(() => (isEnded = true));
  const resume = await pause;
  await turn();
  assert.equal(isEnded, false);
  resume();
  await update;
  await assert.rejects(rig.after(1), { message: 'connections are dropped: it is broken' });
});

test('a proxy gets its rules again only if it asks for that, or something has changed', async (context) => {
  const rig = new RequestsRig(context);
  const requests = await rig.start();
  await rig.datapath.enforce({ 1: HTTP });
  await requests.status();
  await rig.after(61_000);
  assert.equal(rig.http.applies, 1);
  rig.http.isDue = true;
  await rig.after(1);
  assert.equal(rig.http.applies, 2);
  await Promise.all(rig.sources.authority.onChanged.emit().map(async (each) => each));
  assert.equal(rig.http.applies, 3);
});

test('the activation of a container in audit mode waits for its slot, which also gets its secret', async (context) => {
  const rig = new RequestsRig(context);
  rig.secrets.push(KEY);
  rig.resolved['a.example'] = ['192.0.2.1'];
  await rig.start();
  await rig.datapath.enforce({ 1: { kind: 'tls', layers: [[]], secrets: ['key'] } });
  assert.equal(rig.http.slots[0]?.sites, undefined);
  rig.datapath.containers.push({ addresses: [], owner: ownerOf(1, { audit: true }) });
  await Promise.all(rig.datapath.onActivated.emit());
  assert.deepEqual(
    rig.http.slots.map(({ egress, sites }) => [egress?.isAudited, sites?.[0]?.headers.length]),
    [[true, 1]],
  );
});

test("a container behind the gate of Docker's bridges does not wait for the proxy", async (context) => {
  const rig = new RequestsRig(context);
  const requests = await rig.start();
  await rig.datapath.enforce({ 1: HTTP });
  const order: string[] = [];
  await Promise.all([
    requests.settled().then(() => order.push('proxy')),
    Promise.all(rig.datapath.onActivated.emit({ isBehindGate: true })).then(() => order.push('container')),
  ]);
  assert.deepEqual(order, ['container', 'proxy']);
});

test('a DNS answer waits until the proxy has its name, and an expired name goes within a minute', async (context) => {
  const rig = new RequestsRig(context);
  await rig.start();
  await rig.datapath.enforce({ 1: OPENING });
  const names = (): unknown =>
    rig.http.slots[0]?.sites?.flatMap((site) => site.names.map(({ name }) => name));
  Object.assign(rig.resolved, { 'a.example': ['192.0.2.1'], 'a.test': ['192.0.2.2'] });
  await Promise.all(rig.sources.names.onAnswer.emit('a.example').map(async (each) => each));
  assert.deepEqual(names(), ['a.example']);
  for (const name of ['a.example', 'a.test'])
    assert.deepEqual(rig.sources.names.onAnswer.emit(name), [undefined]);
  delete rig.resolved['a.example'];
  await rig.after(60_000);
  assert.deepEqual(names(), []);
});

test('a new secret reaches the proxy at once, and its value is in no later record', async (context) => {
  const rig = new RequestsRig(context);
  rig.resolved['a.example'] = ['192.0.2.1'];
  const requests = await rig.start();
  await rig.datapath.enforce({ 1: { ...TLS, secrets: ['key'] } });
  rig.secrets.push({ ...KEY, value: 'sk-1234' });
  await Promise.all(rig.sources.secrets.onChanged.emit('key').map(async (each) => each));
  assert.equal(rig.http.slots[0]?.sites?.[0]?.headers[0]?.value, 'K sk-1234');
  const reported: (RequestRecord | number)[] = [];
  requests.onRequest.add((record) => reported.push(record));
  requests.onLost.add((count) => reported.push(count));
  rig.http.onRequest.emit(recordOf({ kind: 'tls', serverName: 'sk-1234.example' }));
  rig.http.onLost.emit(3);
  assert.deepEqual(reported, [recordOf({ kind: 'tls', serverName: '[secret].example' }), 3]);
});

test('an engine learns the roots, the headers of secrets, and the labels at an address', async (context) => {
  const rig = new RequestsRig(context);
  rig.secrets.push(KEY);
  rig.datapath.containers.push({ addresses: ['10.0.0.1'] }, { addresses: ['10.0.0.2'], owner: ownerOf(7) });
  await rig.start({ expectsInterception: () => true });
  const { roots, secretHeaders, identityAt } = rig.http.options!;
  assert.deepEqual([roots?.(), secretHeaders?.()], ['roots', ['X-Key']]);
  assert.deepEqual(
    ['10.0.0.1', '10.0.0.2', '10.0.0.3'].map((address) => identityAt?.(address)),
    [undefined, '["id=7"]', undefined],
  );
});

test('denials suggest no item of weir.egress if the host ignores such items', async (context) => {
  const rig = new RequestsRig(context);
  await rig.start({ ignoresItems: true });
  await rig.datapath.enforce({ 1: HTTP });
  assert.equal(rig.http.slots[0]?.egress?.isLimited, true);
});

test('the HTTP proxy starts without slots as soon as a container may resolve an intercepted name', async (context) => {
  const rig = new RequestsRig(context);
  let isExpected = false;
  await rig.start({ expectsInterception: () => isExpected });
  isExpected = true;
  await rig.after(1);
  await rig.after(60_000);
  assert.deepEqual([rig.http.state, rig.http.applies, rig.kafka.state], ['serving', 1, 'unused']);
});

test('a proxy ends five seconds after its last rule, and the namespace after the last proxy', async (context) => {
  const rig = new RequestsRig(context);
  const { datapath, http, kafka } = rig;
  await rig.start();
  await datapath.enforce({ 1: HTTP, 3: KAFKA });
  const [first, last] = [http.child!.ended, kafka.child!.ended];
  datapath.released.add(1);
  await datapath.enforce({ 3: KAFKA });
  await rig.after(5_000);
  assert.deepEqual([http.state, http.slots[0]?.egress?.filter.layers], ['serving', []]);
  await rig.after(1);
  assert.deepEqual([http.state, kafka.state], ['stopped', 'serving']);
  await first;
  await rig.after(1);
  assert.deepEqual([datapath.redirect.path, datapath.released.size], ['new namespace', 1]);
  await datapath.enforce({});
  kafka.stop = async () => undefined;
  await rig.after(5_001);
  assert.equal(datapath.redirect.path, 'new namespace', 'its process finishes its requests');
  kafka.child!.kill();
  await last;
  await rig.after(1);
  assert.deepEqual([datapath.redirect.path, datapath.released.size], [undefined, 0]);
});

test('a proxy without rules runs until the connections of its removed rules have ended', async (context) => {
  const rig = new RequestsRig(context);
  let isBusy = true;
  await rig.start({ hasConnections: () => isBusy });
  await rig.datapath.enforce({ 1: HTTP, 3: KAFKA });
  rig.datapath.released.add(1);
  await rig.datapath.enforce({});
  await rig.after(3_600_000);
  assert.deepEqual([rig.http.state, rig.kafka.state], ['serving', 'stopped']);
  isBusy = false;
  await rig.after(1);
  assert.equal(rig.http.state, 'stopped');
});

test('a proxy that still finishes its requests is killed when a new rule needs its listeners', async (context) => {
  const rig = new RequestsRig(context);
  await rig.start();
  await rig.datapath.enforce({ 1: HTTP });
  const { record, ended } = rig.http.child!;
  const steps: string[] = [];
  rig.http.stop = async () => {
    await ended;
    await turn();
    steps.push('stopped');
  };
  await rig.datapath.enforce({});
  await rig.after(5_001);
  rig.http.before = () => steps.push(`applied beside the old process: ${isRunning(record)}`);
  await rig.datapath.enforce({ 2: HTTP });
  assert.deepEqual(steps, ['stopped', 'applied beside the old process: false']);
});

test("takes over an earlier agent's proxy with its namespace, and ends that of another engine", async (context) => {
  const rig = new RequestsRig(context);
  const [own, other] = [rig.leftover('haproxy'), rig.leftover('envoy')];
  rig.http.child = own;
  await rig.start();
  assert.deepEqual([isRunning(own.record), isRunning(other.record)], [true, false]);
  assert.deepEqual([rig.http.options?.namespace, rig.http.applies], [`namespace of ${own.record.pid}`, 1]);
});

test('deletes the slots of sets that an earlier agent has removed, before their numbers are used again', async (context) => {
  const rig = new RequestsRig(context);
  const { maps } = rig.datapath.object;
  maps.released.set(4, 1);
  for (const [at, key] of [keyOf(4), keyOf(5), keyOf(0, 4), keyOf(4, 6)].entries())
    maps.slot.set(key, at + 1);
  const started = rig.start();
  assert.deepEqual(Array.from(maps.slot.entries()), [
    [keyOf(4), 1],
    [keyOf(0, 4), 3],
  ]);
  await started;
});

test('writes a slot again within half a minute after another program has deleted it', async (context) => {
  const rig = new RequestsRig(context);
  await rig.start();
  await rig.datapath.enforce({ 1: HTTP, 2: HTTP });
  await rig.after(1);
  rig.datapath.object.maps.slot.delete(keyOf(1));
  await rig.after(30_001);
  assert.deepEqual(Object.keys(rig.datapath.listeners), ['1', '2']);
});

test('kills a proxy that lacks a listener in two checks, which are half a minute apart', async (context) => {
  const rig = new RequestsRig(context);
  await rig.start();
  await rig.datapath.enforce({ 1: HTTP, 2: HTTP, 3: KAFKA });
  rig.closed.add(2);
  for (const ms of [1, 30_000]) await rig.after(ms);
  assert.deepEqual(rig.log.lines, []);
  await rig.after(1);
  assert.deepEqual(rig.log.lines, ['ending a proxy that does not listen']);
  assert.equal(await rig.http.child!.ended, 'SIGKILL');
});

test('kills a proxy whose updates fail only if it has none of its listeners', async (context) => {
  const rig = new RequestsRig(context);
  await rig.start();
  await rig.datapath.enforce({ 1: HTTP, 2: HTTP, 3: KAFKA });
  Object.assign(rig.http, { before: fail, isDue: true });
  const checks = async (count: number) => {
    for (let check = 0; check < count; check++) await assert.rejects(rig.after(30_001), /it is broken/);
  };
  await assert.rejects(rig.after(1), /it is broken/);
  rig.closed.add(2);
  // each failed update gives the slots numbers on which the proxy has never listened
  await checks(5);
  assert.deepEqual(rig.log.lines, []);
  rig.closed.add(1);
  await checks(2);
  assert.deepEqual(rig.log.lines, ['ending a proxy that does not listen']);
  assert.equal(await rig.http.child!.ended, 'SIGKILL');
});

test('closing leaves the proxies running with their rules, and only a clean-up ends them', async (context) => {
  const rig = new RequestsRig(context);
  const requests = await rig.start();
  await rig.datapath.enforce({ 1: HTTP, 3: KAFKA });
  await requests.close();
  await rig.datapath.enforce({});
  assert.deepEqual([rig.http.state, rig.kafka.state, rig.supervisor.tasks.size], ['closed', 'closed', 0]);
  assert.deepEqual(rig.datapath.listeners, { 1: 1, 3: 897 });
  await stopProxies(rig.folder);
  assert.deepEqual(
    [rig.http, rig.kafka].map(({ child }) => isRunning(child!.record)),
    [false, false],
  );
});

test('closing kills a proxy that has no rules and still finishes its requests', async (context) => {
  const rig = new RequestsRig(context);
  const requests = await rig.start();
  await rig.datapath.enforce({ 1: HTTP });
  const { record, ended } = rig.http.child!;
  rig.http.stop = async () => void (await ended);
  await rig.datapath.enforce({});
  await rig.after(5_001);
  await requests.close();
  assert.equal(isRunning(record), false);
});

test('the device of a namespace that was taken over is checked once, and not before each update', async (context) => {
  const rig = new RequestsRig(context);
  rig.http.child = rig.leftover('haproxy');
  const { mock } = context.mock.method(rig.datapath.redirect, 'open');
  await rig.start();
  await rig.datapath.enforce({ 1: HTTP });
  assert.deepEqual([rig.http.applies, mock.callCount()], [2, 1]);
});

test('the namespace stays while a proxy that rules need has no process', async (context) => {
  const rig = new RequestsRig(context);
  await rig.start();
  await rig.datapath.enforce({ 1: HTTP });
  rig.http.child!.kill();
  await rig.http.child!.ended;
  await rig.after(60_000);
  assert.equal(rig.datapath.redirect.path, 'new namespace');
});
