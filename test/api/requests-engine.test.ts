/** What HAProxy's engine tells the agent: its tasks, its warnings, its listeners, and the side of a failed handshake. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { Supervisor, type Task, type TaskOptions } from '../../base/core/index.ts';
import { type Slot, TERMINATING, UNTRUSTED } from '../../features/l7/index.ts';
import { slotOf as kafkaSlot } from '../../features/l7/kafka.test-support.ts';
import { recordingLog } from '../../base/process/process.test-support.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { httpSide, httpSlot, pathOf, ProxyRig, SILENT, until } from './requests-rig.ts';
import { Clients, resolved, siteSlot, weir, world } from './requests-sites-rig.ts';

/** Knows the names of the tasks that have not been stopped. */
class CountingSupervisor extends Supervisor {
  readonly names = new Map<Task, string>();

  override start(options: TaskOptions): Task {
    const task = super.start(options);
    this.names.set(task, options.name);
    return { wake: () => task.wake(), stop: () => task.stop().then(() => void this.names.delete(task)) };
  }
}

enterOwnNamespace();
const [PLAIN, SLOT] = [1, 513];
const rig = await ProxyRig.start([PLAIN, SLOT]);
const [clients, log, supervisor] = [new Clients(), recordingLog(), new CountingSupervisor(SILENT)];
const options = { roots: () => world.root, log, supervisor };
await rig.reopen(options);
after(() => (clients.close(), rig[Symbol.asyncDispose]()));
const [a, b] = [await resolved('a.test.example'), await resolved('b.test.example')];

test('each problem of the rules is logged once, and is in the status while its rule is in force', async () => {
  const tooDeep: Slot = { number: PLAIN, kind: 'http', egress: httpSide([{}], [{}], [{}], [{}], [{}]) };
  const broken = siteSlot(SLOT, { names: [{ ...a, certificate: '' }] });
  const problems: unknown[] = [];
  for (const slots of [[tooDeep], [tooDeep, broken], [tooDeep, broken], []]) {
    await rig.engine.apply(slots);
    problems.push(rig.engine.problem);
  }
  const [ofLayers, ofSite, ...others] = log.lines.filter((line) => !line.startsWith('started'));
  assert.deepEqual([problems, others], [[ofLayers, ofSite, ofSite, undefined], []]);
  assert.match(`${ofLayers} ${ofSite}`, /at most 4 can .* its certificate or key is not valid/);
});

test('a slot of Kafka, or one that is not in force, has no second listener', async () => {
  const { first, offset } = TERMINATING;
  await rig.engine.apply([kafkaSlot([{}]), siteSlot(first, { names: [a] })]);
  assert.deepEqual(
    [first, first + 1, 897].map((slot) => rig.engine.listenerOf?.(slot)),
    [first + offset, first + 1, 897],
  );
});

test('a failed handshake belongs to the side that ends the TLS of its name', async () => {
  const ofClient = siteSlot(SLOT, { names: [a] }, { names: [await resolved('c.test.example'), b] });
  const { egress: ingress, ...ofServer } = ofClient;
  const anyName = {
    ...ofClient,
    sites: [{ names: [{ name: '', certificate: await weir.sign(b.name) }], headers: [] }],
  };
  const other = siteSlot(SLOT + 1, { names: [a] });
  const cases = [
    [ofClient, 'egress'],
    [{ ...ofServer, ingress: ingress! }, 'ingress'],
    [anyName, 'egress'],
  ] as const;
  for (const [slot, direction] of cases) {
    await rig.engine.apply([slot, other]);
    await assert.rejects(clients.socket(SLOT, b.name, { ca: world.root }));
    assert.equal((await rig.record(({ reason }) => reason === UNTRUSTED)).direction, direction);
  }
});

test('after a restart each request is reported once, and a closed engine leaves no task', async () => {
  await rig.engine.apply([httpSlot(PLAIN)]);
  const [old] = rig.pids;
  process.kill(old!, 'SIGKILL');
  await until('the restart', () => ![old, undefined].includes(rig.engine.process?.pid));
  rig.records.length = 0;
  for (const path of ['/first', '/last']) {
    await rig.connect(PLAIN).status(`GET ${path}`);
    await rig.record((record) => pathOf(record) === path);
  }
  assert.deepEqual(rig.records, []);
  await rig.engine.close();
  assert.deepEqual(
    [...supervisor.names.values()].filter((name) => !name.includes('replaced')),
    [],
  );
});

test('rules are refused with the hint to install HAProxy if it is missing', async () => {
  await rig.reopen({ find: () => ({ problem: 'install it' }) });
  await assert.rejects(rig.engine.apply([]), { code: 'PROXY_FAILED', message: 'install it' });
});
