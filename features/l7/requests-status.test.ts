import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { until } from '../../base/core/wait.test-support.ts';
import { writeRecord } from '../../base/process/index.ts';
import type { Requests } from './requests.ts';
import { HTTP, KAFKA, pauseOf, RequestsRig, TLS } from './requests.test-support.ts';

const DROPPED = 'failure: connections are dropped: ';
const fail = (): never => assert.fail('it is broken');

async function statusOf(requests: Requests): Promise<string> {
  const { state, message } = await requests.status();
  return `${state}: ${message}`;
}

async function serving(context: TestContext): Promise<[RequestsRig, Requests]> {
  const rig = new RequestsRig(context);
  const requests = await rig.start();
  await rig.datapath.enforce({ 1: HTTP, 2: HTTP, 3: KAFKA });
  return [rig, requests];
}

test('the status names the kinds of rules in force, and counts their slots', async (context) => {
  const rig = new RequestsRig(context);
  const requests = await rig.start();
  assert.equal(await statusOf(requests), 'ok: no rules on requests apply');
  await rig.datapath.enforce({ 1: TLS, 2: HTTP, 3: HTTP });
  rig.advance(10_000);
  assert.deepEqual(await requests.status(), {
    state: 'ok',
    message: 'rules for http, tls',
    details: { slots: 3 },
  });
});

test('the status is a failure with only the error of a proxy that has refused its rules', async (context) => {
  const [rig, requests] = await serving(context);
  rig.kafka.before = fail;
  await rig.datapath.enforce({ 1: HTTP, 3: KAFKA });
  assert.equal(await statusOf(requests), `${DROPPED}it is broken`);
});

test('the status is a failure if the namespace of the proxies cannot be created', async (context) => {
  const rig = new RequestsRig(context);
  const requests = await rig.start();
  rig.datapath.redirect.open = fail;
  await rig.datapath.enforce({ 1: HTTP });
  assert.equal(await statusOf(requests), `${DROPPED}it is broken`);
});

test('the status is a failure if the namespace or its device is gone', async (context) => {
  const [rig, requests] = await serving(context);
  rig.datapath.redirect.faults = () => ['the device is down'];
  assert.equal(await statusOf(requests), `${DROPPED}the device is down`);
  await rig.datapath.redirect.shut();
  assert.equal(await statusOf(requests), `${DROPPED}the proxies have no network namespace`);
});

test('the status is a failure if a proxy lacks a listener, is stopped, is ending or has ended', async (context) => {
  const [rig, requests] = await serving(context);
  const { record, kill, ended } = rig.http.child!;
  const fault = `${DROPPED}the HTTP proxy`;
  rig.closed.add(2);
  assert.equal(await statusOf(requests), `${fault} does not listen in the network namespace of the proxies`);
  kill('SIGSTOP');
  const stopped = `${fault} is stopped: run \`kill -CONT ${record.pid}\``;
  await until('the process has stopped', async () => (await statusOf(requests)) === stopped);
  writeRecord(rig.http.options!.folder, { ...record, deadline: 1 });
  assert.equal(await statusOf(requests), `${fault} does not run`);
  kill();
  await ended;
  rig.http.problem = 'out of memory';
  assert.equal(await statusOf(requests), `${fault} does not run (out of memory)`);
});

test('a proxy that ends after its last rule is no failure, although the connections of that rule had a slot', async (context) => {
  const [rig, requests] = await serving(context);
  rig.datapath.released.add(1);
  await rig.datapath.enforce({ 3: KAFKA });
  rig.closed.add(1);
  assert.match(await statusOf(requests), /the HTTP proxy does not listen/, 'it still has open connections');
  const { ended } = rig.http.child!;
  await rig.after(5_001);
  await ended;
  assert.deepEqual(await requests.status(), {
    state: 'ok',
    message: 'rules for kafka',
    details: { slots: 1 },
  });
  await rig.datapath.enforce({ 3: KAFKA, 4: KAFKA });
  assert.equal(await statusOf(requests), 'ok: rules for kafka');
});

test("an earlier agent's proxy that cannot be taken over is no failure if its rules are gone", async (context) => {
  const rig = new RequestsRig(context);
  const { maps } = rig.datapath.object;
  maps.released.set(1, 0);
  rig.datapath.released.add(1);
  maps.slot.set({ egress: 1, ingress: 0, egressAudited: 0, ingressAudited: 0 }, 1);
  const { ended } = (rig.http.child = rig.leftover('haproxy'));
  rig.http.before = fail;
  const requests = await rig.start();
  await ended;
  assert.equal(await statusOf(requests), 'ok: no rules on requests apply');
});

test('the status is a failure if a rule needs a proxy that has not started', async (context) => {
  const rig = new RequestsRig(context);
  const requests = await rig.start();
  await rig.datapath.enforce({ 3: KAFKA });
  let finish: (path: string) => void = fail;
  rig.datapath.redirect.open = () => new Promise((resolve) => (finish = resolve));
  const update = rig.datapath.enforce({ 1: HTTP, 3: KAFKA });
  assert.equal(await statusOf(requests), `${DROPPED}the HTTP proxy does not run`);
  finish('new namespace');
  await update;
  assert.equal(await statusOf(requests), 'ok: rules for http, kafka');
});

test('the status reports a slot that another program has changed, and has it written again', async (context) => {
  const [rig, requests] = await serving(context);
  rig.datapath.object.maps.slot.set({ egress: 2, ingress: 0, egressAudited: 0, ingressAudited: 0 }, 7);
  assert.equal(await statusOf(requests), `${DROPPED}the datapath does not have all rules of the HTTP proxy`);
  await requests.settled();
  assert.equal(await statusOf(requests), 'ok: rules for http, kafka');
});

test('the status is a failure if there are more combinations of rules than slots', async (context) => {
  const [rig, requests] = await serving(context);
  await rig.datapath.enforce(Object.fromEntries(Array.from({ length: 128 }, (_, at) => [at + 10, KAFKA])));
  assert.equal(
    await statusOf(requests),
    `${DROPPED}more than 127 different combinations of kafka rules are in force`,
  );
});

test('the status warns of the problems of engines, of missing secrets, and of an update that takes five seconds', async (context) => {
  const [rig, requests] = await serving(context);
  const sets = { 1: { ...TLS, secrets: ['key'] } };
  await rig.datapath.enforce(sets);
  rig.kafka.problem = 'it was restarted';
  const warning =
    'warning: it was restarted; secret key of a label weir.secrets is missing, so no request gets it';
  assert.equal(await statusOf(requests), warning);
  const [pause, update] = [pauseOf(rig.http), rig.datapath.enforce(sets)];
  const resume = await pause;
  rig.advance(5_000);
  assert.equal(
    await statusOf(requests),
    `${warning}; DNS answers and new containers wait: the proxy has been loading rules for 5 s; check the host's load`,
  );
  resume();
  await update;
});

test('a trace learns that connections are dropped if the program of their proxy is missing or has failed', async (context) => {
  const rig = new RequestsRig(context);
  let problem: string | undefined = 'not installed';
  const limits = {
    ofFilter: () => 'own filter',
    ofInterception: () => 'own opening',
    ofRequest: () => 'own request',
  };
  const requests = await rig.start(
    {},
    { limits, find: () => (problem ? { problem } : { path: '', version: '' }) },
  );
  const dropped = 'the connection is dropped (Rules on requests need the proxy): ';
  const ofFilters = (): unknown => [HTTP, TLS, KAFKA].map(requests.limits().ofFilter);
  assert.deepEqual(ofFilters(), [`${dropped}not installed`, `${dropped}not installed`, 'own filter']);
  problem = undefined;
  assert.deepEqual(ofFilters(), ['own filter', 'own filter', 'own filter']);
  problem = 'removed while it runs';
  rig.kafka.before = fail;
  await rig.datapath.enforce({ 1: HTTP, 3: KAFKA });
  assert.deepEqual(ofFilters(), ['own filter', 'own filter', `${dropped}it is broken`]);
  const { ofInterception, ofRequest } = requests.limits();
  assert.deepEqual(
    [ofInterception(), ofRequest(TLS, { kind: 'tls', serverName: '' })],
    ['own opening', 'own request'],
  );
});
