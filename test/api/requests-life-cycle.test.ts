/** How the process of any proxy is started, taken over, replaced and restarted. A shell script stands for the proxy. */
import assert from 'node:assert/strict';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
  copyFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { processBirth } from '../../base/kernel/index.ts';
import { proxyComparisons } from '../../features/l7/index.ts';
import {
  idleProcess,
  ManualSupervisor,
  ProxyProcess,
  type ProxyProcessOptions,
  readRecords,
  recordingLog,
  stoppedClock,
  stopProxyProcess,
} from '../../base/process/process.test-support.ts';
import { Sandbox } from '../kernel/sandbox.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';

enterOwnNamespace();

/** Its file has the further arguments. It ignores SIGTERM, as a proxy with requests in progress does. */
const script = (program = 'sleep'): string[] => [
  'sh',
  '-c',
  `trap '' TERM; echo "$*" >ready-$$; exec ${program} 600`,
  'sh',
];
const runs = (pid: number | undefined): boolean => processBirth(pid!) !== undefined;
/** During an exec, the kernel names the new program before it maps the code, and the C library comes after that. */
const hasLoadedProgram = (pid: number): boolean =>
  !readlinkSync(`/proc/${pid}/exe`).endsWith('sh') &&
  readFileSync(`/proc/${pid}/maps`, 'utf8').includes('/libc');

function setUp(context: TestContext) {
  const all: ProxyProcess[] = [];
  context.after(async () => {
    for (const each of all) await each.close();
    await stopProxyProcess(folder);
  });
  const folder = temporaryFolder();
  const [supervisor, log, hung] = [new ManualSupervisor(), recordingLog(), new Set<number | undefined>()];
  /** Returns the proxy of a new agent. */
  const open = (options: Partial<ProxyProcessOptions> = {}): ProxyProcess => {
    const proxy: ProxyProcess = new ProxyProcess({
      ...{
        name: 'it',
        namespace: '/proc/self/ns/net',
        command: script(),
        version: '1',
        stopSignal: 'SIGTERM',
      },
      ...{ folder, supervisor, log, socketOf: (pid) => `ready-${pid}` },
      probe: (pid) => new Promise<void>((resolve) => hung.has(pid) || resolve()),
      isReady: async (pid) => existsSync(proxy.path(`ready-${pid}`)) && hasLoadedProgram(pid),
      ...options,
    });
    all.push(proxy);
    return proxy;
  };
  const start = async (options?: Partial<ProxyProcessOptions>): Promise<ProxyProcess & { pid: number }> => {
    await all.at(-1)?.close();
    const proxy = open(options);
    await proxy.start();
    return proxy as ProxyProcess & { pid: number };
  };
  const deadlineOf = (pid: number): number | undefined =>
    readRecords(folder).find((each) => each.pid === pid)?.deadline;
  return { folder, supervisor, log, hung, open, start, deadlineOf };
}

function openFiles(): number {
  return readdirSync('/proc/self/fd').length;
}

test("only a proxy in a namespace of its own has a capability, and only root and the proxy's user reach its files", async (context) => {
  for (const [user, id, capabilities] of [
    ['proxy', 65_527, '2000'],
    ['connector', 65_526, '0'],
    ['checker', 65_525, '0'],
  ] as const) {
    const { folder, start } = setUp(context);
    mkdirSync(join(folder, 'work'), { mode: 0o777 });
    const proxy = await start({ user, shared: folder });
    proxy.write('rules', 'secret');
    assert.match(
      readFileSync(`/proc/${proxy.pid}/status`, 'utf8'),
      new RegExp(`Uid:\t${id}\t[^]*CapEff:\t0+${capabilities}\n`),
    );
    assert.equal(readlinkSync(`/proc/${proxy.pid}/fd/3`), folder);
    assert.deepEqual(
      [folder, proxy.path(''), proxy.path('rules')]
        .map((path) => statSync(path))
        .map(({ uid, gid, mode }) => [uid, gid, mode & 0o7777]),
      [
        [0, 0, 0o700],
        [0, id, 0o1770],
        [0, id, 0o640],
      ],
    );
  }
});

test('a new agent takes over the process, which is ready only once', async (context) => {
  const { supervisor, open, start } = setUp(context);
  const first = await start();
  const { pid } = first;
  await first.close();
  assert.deepEqual([first.pid, supervisor.tasks.size, await first.hangs()], [undefined, 0, false]);
  const [next, ready] = [open(), [] as unknown[]];
  next.onReady.add(() => ready.push(next.pid));
  await next.start();
  await supervisor.tick();
  assert.deepEqual([ready, next.problem], [[pid], undefined]);
});

test('the end of the process wakes its task, and the restart is reported for five minutes, or until a stop', async (context) => {
  const advance = stoppedClock(context);
  const { supervisor, start } = setUp(context);
  const proxy = await start();
  const restart = async (): Promise<void> => {
    const [{ pid }, { wakes }] = [proxy, supervisor];
    process.kill(pid, 'SIGKILL');
    await until('the task is woken', () => supervisor.wakes > wakes);
    assert.equal(await proxy.hangs(), false);
    await supervisor.tick();
    assert.deepEqual([proxy.pid === pid, runs(proxy.pid)], [false, true]);
  };
  await proxy.hangs();
  await restart();
  advance(300_000);
  assert.equal(proxy.problem, 'it ended unexpectedly 300 s ago and was restarted');
  advance(1);
  assert.equal(proxy.problem, undefined);
  await restart();
  const { pid } = proxy;
  await proxy.stop(0);
  assert.deepEqual([runs(pid), proxy.problem, supervisor.tasks.size], [false, undefined, 0]);
});

test('a process is replaced for another version, a lost socket or an updated program, and may finish its requests', async (context) => {
  stoppedClock(context);
  const { folder, supervisor, log, start, deadlineOf } = setUp(context);
  const [replaced, program] = [[] as number[], join(folder, 'work/sleep')];
  const options = {
    command: script('./sleep'),
    finishMs: 7,
    beforeReplace: async (pid: number) => void replaced.push(pid),
  };
  const first = await start();
  const pids = [first.pid];
  copyFileSync(readlinkSync(`/proc/${first.pid}/exe`), program);
  const proxy = await start(options);
  pids.push(proxy.pid);
  rmSync(proxy.path(`ready-${proxy.pid}`));
  await supervisor.tick();
  pids.push(proxy.pid);
  rmSync(program);
  copyFileSync(readlinkSync(`/proc/${pids[0]}/exe`), program);
  await supervisor.tick();
  assert.deepEqual(
    [proxy.pid, proxy.problem],
    [pids[2], undefined],
    'an update waits for a restart of the agent',
  );
  const [, programs] = proxyComparisons('it', () => [proxy]);
  assert.deepEqual(await programs?.differences(AbortSignal.abort()), [
    'it still runs the old version of sleep: restart weir',
  ]);
  await start(options);
  assert.deepEqual([replaced, pids.map(deadlineOf)], [pids, [1_000_007, 1_000_007, 1_000_007]]);
  assert.deepEqual(
    log.lines.filter((line) => line.startsWith('replacing')),
    [
      'its program or settings have changed',
      'its control socket is gone',
      'it runs an old version of sleep',
    ].map((reason) => `replacing it: ${reason}`),
  );
});

test('a process that is ending is not taken over, and only the latest four keep their long time', async (context) => {
  const advance = stoppedClock(context);
  const { supervisor, start } = setUp(context);
  const pids: number[] = [];
  for (const version of 'ababab') {
    pids.push((await start({ version, finishMs: 1e9 })).pid);
    advance(1);
  }
  advance(60_000);
  await supervisor.tick();
  await until('the oldest has ended', () => !runs(pids[0]));
  assert.deepEqual([new Set(pids).size, pids.slice(1).every(runs)], [6, true]);
});

test('a new process takes the listeners of the old one only in the same namespace, and starts without them if that fails', async (context) => {
  await using sandbox = await Sandbox.open();
  const { log, start } = setUp(context);
  const handOver = { flags: ['-x'], lingerMs: 600_000 };
  const flagsAfter = async (options: Partial<ProxyProcessOptions>): Promise<string> => {
    const proxy = await start({ handOver, stopSignal: 'SIGKILL', ...options });
    return readFileSync(proxy.path(`ready-${proxy.pid}`), 'utf8').trim();
  };
  assert.equal(await flagsAfter({}), '');
  assert.equal(await flagsAfter({ version: '2' }), '-x');
  assert.equal(await flagsAfter({ command: script().with(2, `[ -z "$1" ] || exit; ${script()[2]}`) }), '');
  assert.ok(log.lines.includes('it gets new listeners: start it: it has ended'));
  assert.equal(await flagsAfter({ namespace: sandbox.namespace }), '');
});

test("a start that fails is the proxy's problem, with only the output of that start, until one succeeds", async (context) => {
  const { supervisor, open } = setUp(context);
  const proxy = open({ command: script().with(2, `cat reason >&2 && exit; ${script()[2]}`) });
  const before = openFiles();
  for (const reason of ['one', 'two']) {
    proxy.write('reason', reason);
    await assert.rejects(proxy.start(), { code: 'PROXY_FAILED' });
    assert.equal(proxy.problem, `start it: ${reason}`);
  }
  assert.ok(openFiles() <= before, 'no descriptor is leaked');
  rmSync(proxy.path('reason'));
  await supervisor.tick();
  assert.deepEqual([proxy.problem, runs(proxy.pid)], [undefined, true]);
});

test('a process that is not ready after half a minute is killed', async (context) => {
  const advance = stoppedClock(context);
  let started: number | undefined;
  const isReady = async (pid: number): Promise<boolean> => ((started = pid), advance(16_000), false);
  await assert.rejects(setUp(context).start({ isReady }), { message: 'start it: it does not respond' });
  await until('it has ended', () => !runs(started));
});

test('a process that hangs is replaced by a comparison or by the next agent, and one that answers is not', async (context) => {
  const compared = async (): Promise<void> => {
    const { hung, start } = setUp(context);
    const proxy = await start();
    const [{ pid }, [answers], { signal }] = [proxy, proxyComparisons('it', () => [proxy]), context];
    assert.deepEqual(await answers?.differences(signal), []);
    await answers?.repair?.();
    hung.add(pid);
    assert.deepEqual(await answers?.differences(signal), [`it does not answer: run \`kill -KILL ${pid}\``]);
    hung.clear();
    assert.equal(await proxy.hangs(), true, 'the verdict stays');
    await answers?.repair?.();
    assert.deepEqual([runs(pid), runs(proxy.pid), await proxy.hangs()], [false, true, false]);
    assert.match(proxy.problem ?? '', /^it stopped answering/);
  };
  const takenOver = async (): Promise<void> => {
    const { hung, start } = setUp(context);
    const { pid } = await start();
    hung.add(pid);
    const proxy = await start();
    assert.deepEqual([runs(pid), runs(proxy.pid)], [false, true]);
    assert.match(proxy.problem ?? '', /^it stopped answering/);
  };
  await Promise.all([compared(), takenOver()]);
});

test('a process that hangs or ends is replaced without a comparison, and each gap is reported once', async (context) => {
  const advance = stoppedClock(context);
  const { supervisor, hung, start } = setUp(context);
  const gaps: unknown[] = [];
  let startMs = 0;
  const proxy = await start({ name: 'the proxy', onGap: (gap) => gaps.push(gap) });
  proxy.onReady.add(() => advance(startMs));
  await supervisor.tick();
  assert.deepEqual(gaps, []);
  for (const fail of [(pid: number) => hung.add(pid), (pid: number) => process.kill(pid, 'SIGKILL')]) {
    const { pid } = proxy;
    startMs += 500;
    fail(pid);
    await until('another process runs', async () => (await supervisor.tick(), proxy.pid !== pid));
    assert.deepEqual([runs(pid), runs(proxy.pid)], [false, true]);
  }
  await supervisor.tick();
  assert.deepEqual(
    gaps,
    [500, 1_000].map((ms) => ({ process: 'proxy', ms })),
  );
});

test('a proxy is ready only between its start and its end, and not while it is checked or has failed', async (context) => {
  const { supervisor, open } = setUp(context);
  const proxy = open();
  const states = [proxy.isReady];
  await proxy.start();
  states.push(proxy.isReady);
  const checked = supervisor.tick();
  states.push(proxy.isReady);
  await checked;
  proxy.writeLater('rules', () => assert.fail('the disk is full'));
  await assert.rejects(supervisor.tick(), /the disk is full/);
  assert.deepEqual([...states, proxy.isReady], [false, true, false, false]);
});

test('a process that fits is kept, and no further one starts, if another one has missed its stop signal', async (context) => {
  const { folder, start, deadlineOf } = setUp(context);
  const options = { handOver: { flags: ['-x'], lingerMs: 0 } };
  const { pid } = await start(options);
  const { record, ended } = idleProcess(context, folder);
  const proxy = await start(options);
  assert.deepEqual([proxy.pid, await ended, deadlineOf(pid)], [pid, 'SIGTERM', undefined]);
  assert.deepEqual(
    readRecords(folder).flatMap((each) => (each.pid === record.pid ? [] : each.pid)),
    [pid],
  );
});

test('a start fails with the reason if the program that drops the privileges is missing', async (context) => {
  const { folder, start } = setUp(context);
  const { PATH } = process.env;
  context.after(() => void Object.assign(process.env, { PATH }));
  process.env['PATH'] = folder;
  await assert.rejects(start(), { code: 'PROXY_FAILED', message: /setpriv/ });
});
