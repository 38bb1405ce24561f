import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { withCommands } from '../../base/command/fake-agent.test-support.ts';
import { type api, type Checks, silentLog, type Task, type TaskOptions } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { downHost, questionsTo } from '../../cluster/questions.test-support.ts';
import { addNotify } from './cli.ts';
import { notifySubsystem } from './feature.ts';
import { startReceiver, writeWebhooks } from './receiver.test-support.ts';
import { notifySettings } from './settings.ts';
import { StatusChanges } from './status-changes.ts';

/** Starts the subsystem with a supervisor whose tasks run only when the test says so. */
async function startHost(
  { folder, file, wait = 0 }: { folder?: string; file?: string; wait?: number },
  checks: Checks = {},
) {
  const tasks = new Map<string, TaskOptions>();
  const woken: string[] = [];
  const start = (task: TaskOptions): Task => {
    tasks.set(task.name, task);
    return { wake: () => void woken.push(task.name), stop: async () => {} };
  };
  const subsystem = await notifySubsystem.open({
    config: { nodeName: 'h1', stateDir: folder, notifyFile: file, notifyWait: wait },
    log: silentLog,
    supervisor: { start, failing: [], rejections: 0 },
    all: { checks },
    questions: questionsTo({ h2: downHost }),
  } as never);
  await subsystem.serve?.();
  const run = async (...names: string[]): Promise<void> => {
    for (const name of names) await tasks.get(name)!.run(new AbortController().signal, () => {});
  };
  return { ...subsystem, tasks, woken, run };
}

test('notifications outlast a killed agent, which does not report the same status again', async (context) => {
  const { url, requests } = await startReceiver(context);
  const files = writeWebhooks(`ntfy ${url}`);
  const checks: Checks = { docker: () => ({ state: 'failure', message: 'down' }) };
  const killed = await startHost(files, checks);
  killed.notifier.send({ kind: 'new', id: 'a1', text: 'web\n-> db' });
  await killed.run('watch the status', 'watch the status');
  await killed.run(...killed.woken.filter((name) => name === 'save notifications'));
  assert.doesNotMatch(readFileSync(`${files.folder}/notifications.json`, 'utf8'), /hush/);
  const host = await startHost(files, checks);
  await host.run('watch the status', 'watch the status', 'send notifications');
  await eventually(() =>
    assert.match(requests[0]!.body, /^\[urgent\] Status: docker has a failure: down .*\nNew: web -> db/),
  );
  await host.close?.();
});

test('only an urgent entry wakes the sender, which then checks every second', async (context) => {
  const { url, requests } = await startReceiver(context);
  const host = await startHost({ ...writeWebhooks(`json ${url}`), wait: 3600 });
  const sendDue = (): unknown => host.tasks.get('send notifications')!.run(AbortSignal.any([]), () => {});
  host.notifier.send({ kind: 'denied', id: 'a1', text: 'web -> db', isUrgent: false });
  assert.deepEqual([host.woken.includes('send notifications'), sendDue()], [false, 5000]);
  const text = 'evidence '.repeat(50);
  host.notifier.send({ kind: 'blocked', id: 'b2', text, isUrgent: true });
  assert.deepEqual([host.woken.includes('send notifications'), sendDue()], [true, 1000]);
  await eventually(() => assert.equal(requests.length, 1));
  const { urgent, notifications } = JSON.parse(requests[0]!.body);
  assert.deepEqual(
    [urgent, notifications[0].urgent, notifications[1].urgent, notifications[1].text],
    [true, undefined, true, text],
  );
  await host.close?.();
});

test('a gap of a process is sent with its length', async (context) => {
  const { url, requests } = await startReceiver(context);
  const host = await startHost(writeWebhooks(`ntfy ${url}`));
  for (const ms of [7_500_000, 125_000, 15_400, 200])
    host.notifier.reportGap({ process: 'agent', ms, effect: 'nothing started' });
  await host.run('send notifications');
  await eventually(() => assert.equal(requests.length, 1));
  const lines = requests[0]!.body.matchAll(/^Status: the agent did not answer for (.*): nothing started/gm);
  assert.deepEqual(
    Array.from(lines, ([, time]) => time),
    ['1 s', '15 s', '2 min 5 s', '2 h 5 min'],
  );
  await host.close?.();
});

test('a damaged queue of notifications is reported, and does not stop the agent', async (context) => {
  for (const content of ['{"la', 'null', '{"positions":{},"waiting":[],"reported":{}}']) {
    const { url, requests } = await startReceiver(context);
    const files = writeWebhooks(`ntfy ${url}`);
    writeFileSync(`${files.folder}/notifications.json`, content);
    const host = await startHost(files);
    await host.run('send notifications');
    await eventually(() => assert.match(requests[0]!.body, /was damaged/));
    await host.close?.();
  }
});

test('without notify-file, no task runs and the status has no line', async () => {
  const { notifier, tasks, status } = await startHost({});
  notifier.send({ kind: 'new', id: 'a1', text: 'web -> db' });
  assert.deepEqual([tasks.size, status], [0, undefined]);
});

test('a URL as notify-file is refused without being quoted', () => {
  const { read } = notifySettings.topics['Notifications']!['notifyFile']!;
  assert.throws(() => read('http://127.0.0.1/hush'), { message: 'is not an absolute path' });
});

test('a status that flaps is reported once, again when it gets worse, and when it has recovered', () => {
  const changes = new StatusChanges({});
  const states: Record<string, api.Health> = { '.': 'ok', w: 'warning', f: 'failure' };
  const reports = Array.from('w.ww....ww.ffww......ww', (letter, at) =>
    changes
      .note({ state: 'ok', components: { maps: { state: states[letter]!, message: 'full' } } })
      .map(({ text, isUrgent }) => `${at} ${text}${isUrgent ? ', urgent' : ''}`),
  );
  assert.deepEqual(reports.flat(), [
    '3 maps has a warning: full',
    '12 maps has a failure: full, urgent',
    '19 maps is Ok again',
    '22 maps has a warning: full',
  ]);
});

test('weir notify test sends a message, and fails for a host that does not answer', async (context) => {
  const { url, requests } = await startReceiver(context);
  const { routes } = await startHost(writeWebhooks(`ntfy ${url}`));
  await using agent = await withCommands(addNotify).fakeAgent({
    'POST /v1/notify/test': await routes!.testNotify!({ query: {} } as never),
    'POST /v1/notify/test?local=true': await routes!.testNotify!({ query: { local: true } } as never),
  });
  assert.match(requests[0]!.body, /^Test: this webhook works/);
  const { code, out } = await agent.weir('notify test');
  assert.equal(code, 1);
  assert.match(out, /h1 +ntfy \(line 1\) +sent\nh2 +- +cannot be asked: no answer/);
  const local = await agent.weir('notify test --local -o json');
  assert.deepEqual(
    [local.code, JSON.parse(local.out)],
    [0, [{ node: 'h1', webhooks: [{ name: 'ntfy (line 1)' }], problems: [] }]],
  );
});
