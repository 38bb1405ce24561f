import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { DeadlineTimer } from './timer.ts';

const FAR = 4_000_000_000_000;
const PLUGIN_BUILD = readFileSync(new URL('../../../scripts/plugin-build', import.meta.url), 'utf8');

/** Returns a timer whose command renames its file to `done`, which also ends it. */
function timerIn(context: TestContext, outlivesAgent = true) {
  const folder = temporaryFolder();
  const [file, done] = [join(folder, 'deadline'), join(folder, 'done')];
  const timer = new DeadlineTimer(file, ['mv', file, done], outlivesAgent);
  context.after(() => {
    rmSync(folder, { recursive: true });
    timer.close();
  });
  const read = (): number[] => readFileSync(file, 'utf8').split(' ').map(Number);
  return { timer, file, done, read };
}

/** Returns an empty text if there is no such process. */
function statusOf(id: unknown): string {
  try {
    return readFileSync(`/proc/${String(id)}/status`, 'utf8');
  } catch {
    return '';
  }
}

function ended(id: number): Promise<void> {
  return until('the timer ends', () => !existsSync(`/proc/${id}`));
}

test('one timer has the first deadline of all kinds, and ends with the last', async (context) => {
  const { timer, file, read } = timerIn(context);
  timer.set('rules', FAR + 5_000);
  const [id = 0] = read();
  timer.set('sandbox', FAR + 1);
  assert.deepEqual(read(), [id, FAR / 1_000 + 1]);
  timer.set('sandbox', Infinity);
  assert.deepEqual(read(), [id, FAR / 1_000 + 5]);
  timer.set('rules', Infinity);
  assert.equal(existsSync(file), false);
  await ended(id);
});

test("an agent without a deadline removes an earlier agent's file", (context) => {
  const { timer, file } = timerIn(context);
  writeFileSync(file, '1 1\n');
  timer.set('rules', Infinity);
  assert.equal(existsSync(file), false);
});

test('a timer that was killed is replaced', async (context) => {
  const { timer, read } = timerIn(context);
  timer.set('rules', FAR);
  const [id = 0] = read();
  process.kill(id, 'SIGKILL');
  await ended(id);
  timer.set('rules', FAR);
  assert.notEqual(read()[0], id);
});

test("only a plugin's timer writes to the agent's standard error", (context) => {
  const outputOf = (outlivesAgent: boolean): string => {
    const { timer, read } = timerIn(context, outlivesAgent);
    timer.set('rules', FAR);
    return readlinkSync(`/proc/${read()[0]}/fd/2`);
  };
  assert.deepEqual([outputOf(true), outputOf(false)], ['/dev/null', readlinkSync('/proc/self/fd/2')]);
});

test("a plugin's timer looks for its commands where the plugin has them", async (context) => {
  const { timer, read } = timerIn(context, false);
  timer.set('rules', FAR);
  const environment = (): string => readFileSync(`/proc/${read()[0]}/environ`, 'utf8');
  // `spawn` can return before the end of `execve`, and until then the file is empty.
  await until('the shell has started', () => environment() !== '');
  assert.match(environment(), /(^|\0)PATH=\/opt\/weir\/timer:/);
  assert.match(PLUGIN_BUILD, /weir=\$target\/rootfs\/opt\/weir$/m);
});

test('a timer starts no process until the agent has moved it out of its unit', async (context) => {
  const { timer, read } = timerIn(context);
  const write = context.mock.method(Socket.prototype, 'write', () => true);
  timer.set('rules', FAR);
  write.mock.restore();
  const [id] = read();
  await until('the timer waits', () => statusOf(id).includes('\nState:\tS'));
  const children = readdirSync('/proc').filter((each) => statusOf(each).includes(`\nPPid:\t${id}\n`));
  assert.deepEqual(children, []);
});

test('the timer runs its command when the agent has ended and the deadline has passed', async (context) => {
  const { timer, done } = timerIn(context);
  timer.set('rules', 1_000);
  timer.close();
  await until('the command runs', () => existsSync(done));
});

/**
 * Runs an agent whose timer gets the results of its waits for a heartbeat from a list, so that no test waits for them: 0 is a
 * heartbeat, and 124 is silence. After the list, the timer waits for a real heartbeat, and then the agent exits.
 */
async function agentEnd(deadline: number, results: number[]) {
  const folder = temporaryFolder();
  writeFileSync(join(folder, 'results'), results.map((code) => `${code}\n`).join(''));
  const timeout = `#!/bin/sh
    until [ -e deadline ]; do sleep 0.01; done
    if read -r code <results; then sed -i 1d results; exit $code; fi
    read -r _ && touch heard; exit 1`;
  writeFileSync(join(folder, 'timeout'), timeout, { mode: 0o755 });
  writeFileSync(join(folder, 'logger'), '#!/bin/sh', { mode: 0o755 });
  const code = `
    import { existsSync } from 'node:fs';
    import { DeadlineTimer } from ${JSON.stringify(import.meta.resolve('./timer.js'))};
    const realInterval = setInterval;
    globalThis.setInterval = (run) => realInterval(run, 10);
    new DeadlineTimer('deadline', ['rm', 'deadline']).set('rules', ${deadline});
    setInterval(() => existsSync('heard') && process.exit());`;
  const agent = spawn(process.execPath, ['--input-type=module', '-e', code], {
    cwd: folder,
    env: { PATH: `${folder}:${process.env['PATH']}` },
    stdio: 'inherit',
  });
  const [exitCode, signal] = await once(agent, 'exit');
  if (deadline !== FAR) await until('the command runs', () => !existsSync(join(folder, 'deadline')));
  return signal ?? exitCode;
}

test('an agent without a heartbeat is killed at the deadline, and the command runs', async () => {
  assert.equal(await agentEnd(1_000, [0, 124, 143, 124]), 'SIGKILL');
});

test('a slow agent lives on after the deadline, and a frozen one before it', async () => {
  const slow = agentEnd(1_000, [124, 124, 0, 124, 124]);
  assert.deepEqual(await Promise.all([slow, agentEnd(FAR, [124, 124, 124, 124])]), [0, 0]);
});

test('the plugin has all commands that its timer needs to kill a frozen agent', () => {
  const folder = temporaryFolder();
  const standIns: Record<string, string> = {
    timeout: 'until [ -e deadline ]; do sleep 0.01; done; shift; "$@" </dev/null; exit 143',
    logger: 'echo logged >&2',
  };
  const commands = /^for command in (.*); do ln -s .*busybox "\$weir\/timer\//m.exec(PLUGIN_BUILD)![1]!;
  for (const name of commands.split(' ')) {
    const script = standIns[name] ?? `exec /bin/${name} "$@"`;
    writeFileSync(join(folder, name), `#!/bin/sh\n${script}`, { mode: 0o755 });
  }
  const code = `
    import { DeadlineTimer } from ${JSON.stringify(import.meta.resolve('./timer.js'))};
    new DeadlineTimer('deadline', ['/bin/rm', 'deadline'], false).set('rules', 1_000);
    setTimeout(() => {}, 60_000);`;
  const { signal, stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', code], {
    cwd: folder,
    env: { PATH: folder },
    encoding: 'utf8',
  });
  assert.equal(signal, 'SIGKILL');
  assert.match(stderr, /^logged$/m);
  assert.doesNotMatch(stderr, /not found/);
});
