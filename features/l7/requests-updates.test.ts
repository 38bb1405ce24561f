/** What an update of the proxies does, and what it leaves alone. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { https } from './interception/slot-completer.test-support.ts';
import { HTTP, RequestsRig, TLS } from './requests.test-support.ts';

const OPENING = { kind: 'tls' as const, layers: [[https('*.example')]] };

async function answer(rig: RequestsRig, name: string): Promise<void> {
  rig.resolved[name] = ['192.0.2.1'];
  await Promise.all(rig.sources.names.onAnswer.emit(name).map(async (each) => each));
}

test('a DNS answer loads the proxy without listing the rule sets again, and is no failure', async (context) => {
  const rig = new RequestsRig(context);
  const requests = await rig.start();
  await rig.datapath.enforce({ 1: OPENING });
  const listed = context.mock.method(rig.datapath.enforcement.requests, 'pairs').mock;
  await answer(rig, 'a.example');
  assert.deepEqual([rig.http.applies, listed.callCount()], [2, 0]);
  assert.equal((await requests.status()).state, 'ok');
});

test('a proxy that fails to load a name loses its slots, until the next answer makes a new plan', async (context) => {
  const rig = new RequestsRig(context);
  await rig.start();
  await rig.datapath.enforce({ 1: OPENING });
  rig.http.before = () => assert.fail('it is broken');
  await answer(rig, 'a.example');
  assert.deepEqual(rig.datapath.listeners, {});
  rig.http.before = () => undefined;
  rig.datapath.sets.set(2, HTTP);
  await answer(rig, 'b.example');
  assert.deepEqual(Object.keys(rig.datapath.listeners), ['1', '2']);
});

test('a proxy whose process has ended loses its last rule too, so that it does not come back with it', async (context) => {
  const rig = new RequestsRig(context);
  await rig.start();
  await rig.datapath.enforce({ 1: HTTP });
  rig.http.child!.kill();
  await rig.http.child!.ended;
  await rig.datapath.enforce({});
  assert.deepEqual(rig.http.slots, []);
});

test('a host without proxies has no namespace to remove', async (context) => {
  const rig = new RequestsRig(context);
  const shut = context.mock.method(rig.datapath.redirect, 'shut').mock;
  await rig.start();
  await rig.after(60_000);
  assert.equal(shut.callCount(), 0);
});

test('a trace looks for the program of the proxy once, however many filters it checks', async (context) => {
  const find = context.mock.fn(() => ({ path: '', version: '' }));
  const requests = await new RequestsRig(context).start({}, { find });
  assert.deepEqual([HTTP, TLS].map(requests.limits().ofFilter), [undefined, undefined]);
  assert.equal(find.mock.callCount(), 1);
});
