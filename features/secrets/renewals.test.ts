import assert from 'node:assert/strict';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type Log, monotonicClock } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { runCommand } from './command.ts';
import { Renewals } from './renewals.ts';
import { Secrets } from './secrets.ts';

const SILENT: Log = { debug() {}, info() {}, warn() {}, error() {}, child: () => SILENT };
const HOUR = 3600;

/** The command prints the file `token`, and waits while the file `hold` exists. Only the test moves the clock. */
class Host {
  readonly folder = temporaryFolder();
  readonly command = `cd ${this.folder}; while test -e hold; do sleep 0.01; done; cat token`;
  secrets!: Secrets;
  renewals!: Renewals;

  static async start(context: TestContext, everySeconds = HOUR): Promise<Host> {
    const host = new Host();
    context.mock.timers.enable({ apis: ['Date'], now: Date.now() });
    context.after(() => host.renewals.close());
    await host.restart();
    host.write('token', 'first');
    await host.renewals.set('a', { command: host.command, everySeconds });
    host.write('token', 'second');
    return host;
  }

  get value(): string | undefined {
    return this.secrets.get({ name: 'a' })?.value;
  }

  write(name: string, text = ''): void {
    writeFileSync(join(this.folder, name), text);
  }

  async restart(): Promise<void> {
    this.secrets = await Secrets.open(join(this.folder, 'secrets'));
    this.renewals = new Renewals(this.secrets, runCommand, SILENT);
  }
}

test('renews a value only when it is due, also after a restart or when the clock was set back', async (context) => {
  const host = await Host.start(context);
  await host.restart();
  await host.renewals.renewDue();
  assert.equal(host.value, 'first');
  context.mock.timers.tick(HOUR * 1000);
  await host.renewals.renewDue();
  await host.restart();
  assert.equal(host.value, 'second');
  host.write('token', 'third');
  context.mock.timers.setTime(Date.now() - 1000);
  await host.renewals.renewDue();
  assert.equal(host.value, 'third');
});

test('a failed renewal keeps the value, is a problem, and is tried again', async (context) => {
  const host = await Host.start(context, 1);
  host.write('token', 'PLANTED\nPLANTED');
  context.mock.timers.tick(1000);
  await host.renewals.renewDue();
  assert.equal(host.value, 'first');
  assert.match(
    host.renewals.problems.join(),
    /^cannot renew secret a, which keeps its value .* several lines/,
  );
  assert.doesNotMatch(host.renewals.problems.join(), /PLANTED/);
  host.write('token', 'third');
  await eventually(async () => {
    await host.renewals.renewDue();
    assert.deepEqual([host.value, host.renewals.problems], ['third', []]);
  });
});

test('a renewal does not undo a set or a delete that happens while its command runs', async (context) => {
  const host = await Host.start(context);
  const changes = [
    [() => host.renewals.set('a', { value: 'typed' }), 'typed'],
    [() => host.secrets.delete('a'), undefined],
  ] as const;
  for (const [change, value] of changes) {
    await host.renewals.set('a', { command: host.command, everySeconds: HOUR });
    host.write('hold');
    context.mock.timers.tick(HOUR * 1000);
    const renewing = host.renewals.renewDue();
    await change();
    rmSync(join(host.folder, 'hold'));
    await renewing;
    await host.restart();
    assert.deepEqual([host.value, host.renewals.isNeeded], [value, false]);
  }
});

test('a set changes nothing if its command fails, and runs none if another option is wrong', async (context) => {
  const host = await Host.start(context);
  await assert.rejects(host.renewals.set('a', { command: 'false' }), { code: 'SECRET_COMMAND_FAILED' });
  const command = `touch ${host.folder}/ran`;
  for (const spec of [{ names: ['*'] }, { value: 'v' }])
    await assert.rejects(host.renewals.set('a', { command, ...spec }), { code: 'SECRET_INVALID' });
  assert.deepEqual([host.value, existsSync(join(host.folder, 'ran'))], ['first', false]);
  const { value, renewal } = await host.renewals.set('a', { everySeconds: 5 });
  assert.deepEqual([value, renewal], ['second', { command: host.command, everySeconds: 5 }]);
});

/** Returns renewals of a secret that is due. Its command ends when the test says so. */
async function dueSecret(context: TestContext) {
  context.mock.timers.enable({ apis: ['Date'], now: Date.now() });
  const secrets = await Secrets.open(temporaryFolder());
  const runs: { resolve: (value: string) => void; reject: (error: Error) => void }[] = [];
  const run = () => new Promise<string>((resolve, reject) => void runs.push({ resolve, reject }));
  await secrets.set('a', () => ({
    name: 'a',
    value: 'first',
    renewal: { command: 'c', everySeconds: HOUR },
  }));
  context.mock.timers.tick(HOUR * 1000);
  return { secrets, runs, renewals: new Renewals(secrets, run, SILENT) };
}

test('a failing command is tried again after pauses that double up to a minute', async (context) => {
  const { renewals, runs } = await dueSecret(context);
  let now = 0;
  context.mock.method(monotonicClock, 'now', () => now);
  const seconds: number[] = [];
  for (; now < 200_000; now += 1000) {
    const renewing = renewals.renewDue();
    for (const { reject } of runs.splice(0)) {
      seconds.push(now / 1000);
      reject(new Error('failed'));
    }
    await renewing;
  }
  assert.deepEqual(seconds, [0, 5, 15, 35, 75, 135, 195]);
});

test('a command that still runs is not started again, and closing waits for its value', async (context) => {
  const { renewals, runs, secrets } = await dueSecret(context);
  for (let round = 0; round < 2; round++) void renewals.renewDue();
  assert.equal(runs.length, 1);
  const closing = renewals.close();
  runs[0]!.resolve('second');
  await closing;
  assert.equal(secrets.require('a').value, 'second');
});
