import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, Socket } from 'node:net';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { monotonicClock } from '../../base/core/index.ts';
import { processBirth } from '../../base/kernel/index.ts';
import { FakeRecords } from '../../network/endpoint/host.test-support.ts';
import { Containers } from './host.test-support.ts';
import { Jobs, JobTable } from './jobs.ts';
import { Starts } from './starts.ts';

const RUNNING = { pid: process.pid, birth: processBirth(process.pid)! };
/** A process whose ID belongs to another one now. */
const ENDED = { pid: 1, birth: 'before' };

function start() {
  const [records, endpoints] = [new FakeRecords(), new Containers()];
  const table = new JobTable(records);
  const events: string[] = [];
  const kill = async (id: string): Promise<boolean> => {
    if (id === 'id-stuck') throw new Error('Docker does not answer');
    const found = endpoints.all.find(({ containerId }) => containerId === id);
    endpoints.all = endpoints.all.filter((each) => each !== found);
    return found !== undefined;
  };
  const jobs = new Jobs(
    { endpoints, docker: { kill } },
    table,
    (name, id) => void events.push(`stopped ${name} ${id}`),
  );
  const running = (): string[] => endpoints.all.map(({ containerId }) => containerId);
  return { records, endpoints, table, jobs, events, running };
}

/** Returns the agent's end of a connection from this process. */
async function ownConnection(context: TestContext): Promise<Socket> {
  const folder = temporaryFolder();
  const server = createServer().listen(join(folder, 'socket'));
  const client = connect(join(folder, 'socket'));
  const [accepted] = await once(server, 'connection');
  context.after(() => {
    for (const socket of [client, accepted]) socket.destroy();
    server.close();
  });
  return accepted;
}

test('a container runs while its process does, and its job ends it', async (context) => {
  const { records, endpoints, jobs, events, running } = start();
  assert.deepEqual(await jobs.start('box', await ownConnection(context)), {
    container: 'box',
    isStopped: false,
  });
  endpoints.run('', 4, { containerId: '' });
  endpoints.run('other', 3);
  const box = endpoints.run('box', 2);
  await jobs.review();
  box.containerName = 'renamed';
  assert.deepEqual([(await jobs.end('box', 1, false)).isStopped, jobs.isIdle, events], [false, false, []]);
  assert.deepEqual(await jobs.end('box', process.pid, true), { container: 'box', isStopped: true });
  assert.deepEqual(
    [running(), events, jobs.isIdle, records.kept.size],
    [['', 'id-other'], ['stopped box id-box'], true, 0],
  );
});

test('a container that is detached outlives its job', async (context) => {
  const { records, endpoints, jobs, running } = start();
  await jobs.start('box', await ownConnection(context));
  endpoints.run('box', 2);
  await jobs.detach('box', process.pid);
  assert.deepEqual([running(), jobs.isIdle, records.kept.size], [['id-box'], true, 0]);
});

test('a process that the agent cannot see gets no job', async () => {
  await assert.rejects(start().jobs.start('box', new Socket()), /cannot see the process/);
});

test('a container whose process has ended loses its network first, and is killed even if that fails', async () => {
  const { records, endpoints, table, jobs, events } = start();
  await new JobTable(records).add({ name: 'box', ...ENDED });
  await table.load();
  await table.add({ name: 'other', ...RUNNING });
  endpoints.run('other', 3);
  endpoints.run('box', 2, { ipv6: 'fd00::2' });
  endpoints.onUpdate = (sandbox) => {
    const labels = [['10.210.0.2'], ['10.210.0.3']].map((addresses) => table.labelsFor(addresses).join());
    events.push(`${sandbox} ${labels.join(';')}`);
    throw new Error('no identity');
  };
  await jobs.review();
  assert.deepEqual(events, ['sandbox 2 weir:ended=true;', 'stopped box id-box']);
  assert.deepEqual([...records.kept.keys()], [`jobs/${process.pid}/other`]);
});

test('if Docker does not kill one container, it stays cut off, and the others are stopped', async () => {
  const { endpoints, table, jobs, running } = start();
  for (const [at, name] of ['stuck', 'box'].entries()) {
    await table.add({ name, ...ENDED });
    endpoints.run(name, 2 + at);
  }
  await assert.rejects(jobs.review(), /does not answer/);
  assert.deepEqual(
    [running(), table.labelsFor(['10.210.0.2']), table.labelsFor([''])],
    [['id-stuck'], ['weir:ended=true'], []],
  );
});

test('an ended job waits half a minute for a late container, but not for one that has run', async (context) => {
  const { endpoints, table, jobs, events } = start();
  let now = 0;
  context.mock.method(monotonicClock, 'now', () => now);
  for (const name of ['late', 'never', 'done']) await table.add({ name, ...ENDED });
  table.jobs.get('1/done')!.containerId = 'id-done';
  await jobs.review();
  now = 30_000;
  endpoints.run('late', 2);
  await jobs.review();
  assert.deepEqual([events, [...table.jobs.keys()]], [['stopped late id-late'], ['1/never']]);
  now += 1;
  await jobs.review();
  assert.ok(jobs.isIdle);
});

test('a new job ends what a former one of its name has left, and no container of somebody else', async (context) => {
  const { endpoints, table, jobs, running } = start();
  const client = await ownConnection(context);
  for (const [at, name] of ['box', 'other', 'foreign', 'shared'].entries()) endpoints.run(name, 2 + at);
  for (const name of ['box', 'other']) await table.add({ name, ...ENDED });
  await table.add({ name: 'shared', pid: process.ppid, birth: processBirth(process.ppid)! });
  for (const name of ['box', 'foreign', 'shared']) await jobs.start(name, client);
  assert.equal((await jobs.end('foreign', process.pid, false)).isStopped, false);
  assert.deepEqual(running(), ['id-other', 'id-foreign', 'id-shared']);
});

test('of two jobs with one name, that whose command has failed leaves the container to the other', async () => {
  for (const [other, hasFailed, isStopped] of [
    ['box', true, false],
    ['box', false, true],
    ['other', true, true],
  ] as const) {
    const { endpoints, table, jobs } = start();
    await table.add({ name: 'box', ...ENDED });
    await table.add({ name: other, ...RUNNING });
    endpoints.run('box', 2);
    assert.deepEqual([(await jobs.end('box', 1, hasFailed)).isStopped, table.jobs.size], [isStopped, 1]);
  }
});

test('the first start of the latest container of each name is known, for the 5,000 latest names', () => {
  const starts = new Starts();
  const add = (containerName: string, containerId: string, isRestored = false): void =>
    starts.add({ containerName, containerId }, isRestored);
  const names = (): string[] => starts.list().map(({ container }) => container);
  add('restored', '1', true);
  add('restored', '1');
  add('a', '2');
  add('b', '3');
  add('a', '4');
  assert.deepEqual(names(), ['b', 'a']);
  for (let at = 1; at < 5000; at++) add(`job${at}`, '5');
  assert.deepEqual([names().length, names()[0]], [5000, 'a']);
});

test('a job whose container has not started yet kills nothing', async (context) => {
  const [table, kill] = [new JobTable(new FakeRecords()), context.mock.fn(async () => true)];
  await table.add({ name: 'box', ...ENDED });
  const jobs = new Jobs({ endpoints: new Containers(), docker: { kill } }, table, () => {});
  await jobs.review();
  assert.deepEqual([kill.mock.callCount(), jobs.isIdle], [0, false]);
});

test('a job waits until Docker has told the ID of its container', async () => {
  const { endpoints, table, jobs, events } = start();
  await table.add({ name: 'box', ...ENDED });
  const box = endpoints.run('box', 2, { containerId: '' });
  await jobs.review();
  box.containerId = 'id-box';
  await jobs.review();
  assert.deepEqual(events, ['stopped box id-box']);
});
