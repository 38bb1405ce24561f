import assert from 'node:assert/strict';
import { utimesSync } from 'node:fs';
import { test } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import { Budget, senderCount } from './budget.ts';
import { openHost } from './host.test-support.ts';
import { startReceiver } from './receiver.test-support.ts';

const WAIT_MS = 60_000;
const DAY_MS = 86_400_000;

test('routine entries wait for one digest, and an urgent one follows it at once', async (context) => {
  const { url, requests } = await startReceiver(context);
  const { add, addUrgent, pass } = openHost(`ntfy ${url}`, WAIT_MS);
  add('one');
  await pass(59);
  add('two');
  await pass(1);
  addUrgent('three');
  await pass(0);
  addUrgent('four');
  await pass(1);
  assert.equal(requests.length, 2);
  await pass(1);
  assert.deepEqual(
    requests.map(({ headers }) => [headers['title'], headers['priority']]),
    [
      ['weir on h1: 2 notifications', undefined],
      ['Urgent: weir on h1', 'high'],
      ['Urgent: weir on h1', 'high'],
    ],
  );
});

test('digests that have used up their budget wait, also after a restart, and urgent entries do not', async (context) => {
  const { url, requests } = await startReceiver(context);
  const { add, addUrgent, pass, restart } = openHost(`ntfy ${url}`, WAIT_MS);
  for (let count = 0; count < 8; count++) {
    if (count === 7) await restart();
    add('routine');
    await pass(60);
  }
  assert.equal(requests.length, 6);
  addUrgent('intruder');
  await pass(0);
  assert.match(requests[6]!.body, /^\[urgent\] New: intruder.*\nDenied: routine/);
});

test('a flood of urgent entries is slowed down, which the status says, and the next still arrives', async (context) => {
  const { url, requests } = await startReceiver(context);
  const { addUrgent, pass, deliveries } = openHost(`ntfy ${url}`, DAY_MS);
  for (let count = 0; count < 35; count++) {
    addUrgent(`scan${count}`);
    await pass(3);
  }
  assert.equal(requests.length, 30);
  assert.match(deliveries.status().message, /^urgent notifications for ntfy \(line 1\) are delayed/);
  await pass(600);
  assert.match(requests[30]!.body, /scan34/);
  assert.equal(deliveries.status().state, 'ok');
});

test('hosts that flood ntfy.sh stay below its daily limit together, and still send in the last hours', () => {
  const [shared, own] = [{ url: new URL('https://ntfy.sh/a') }, { url: new URL('https://ntfy.example/a') }];
  assert.deepEqual(
    [shared, own].map(({ url }) => senderCount(url, [shared, shared, own], 3)),
    [6, 1],
  );
  for (const senders of [1, 3, 12]) {
    const budget = new Budget({ urgent: 0, routine: 0, at: 0 }, senders);
    let [count, lastUrgent] = [0, 0];
    for (let now = 0; now <= DAY_MS; now += 60_000)
      for (const priority of ['routine', 'urgent'] as const) {
        if (!budget.allows(priority, now)) continue;
        budget.spend(priority, now);
        count += senders;
        if (priority === 'urgent') lastUrgent = now;
      }
    assert.ok(count > 200 && count < 250, `${count} messages of ${senders} senders`);
    assert.ok(DAY_MS - lastUrgent <= senders * 600_000);
  }
});

test('a clock that is set back stops neither the refill of a budget nor a digest', async (context) => {
  const budget = new Budget({ urgent: 30, routine: 0, at: DAY_MS }, 1);
  assert.deepEqual([budget.allows('urgent', 0), budget.allows('urgent', 600_000)], [false, true]);
  const { url, requests } = await startReceiver(context);
  const { add, pass } = openHost(`ntfy ${url}`, WAIT_MS);
  add('early', 'denied', { time: '2036-01-01T00:00:00.000Z' });
  await pass(60);
  assert.equal(requests.length, 1);
});

test('an urgent entry overtakes a digest that has no response yet, and is not sent again', async (context) => {
  const receiver = await startReceiver(context);
  const { add, addUrgent, pass, queue } = openHost(`ntfy ${receiver.url}`);
  const slow = Promise.withResolvers<{ end: () => unknown }>();
  receiver.respond = slow.resolve;
  add('routine');
  void pass(0);
  const response = await slow.promise;
  receiver.respond = (next) => next.end();
  addUrgent('intruder');
  await eventually(() => {
    void pass(0);
    assert.ok(queue.batchFor('any').notifications.every(({ urgent }) => !urgent));
  });
  response.end();
  await pass(0);
  await pass(60);
  assert.equal(receiver.requests.length, 2);
});

test('a failed digest delays an urgent entry only by its Retry-After', async (context) => {
  const receiver = await startReceiver(context);
  const { add, addUrgent, pass } = openHost(`ntfy ${receiver.url}`);
  receiver.respond = (response) => response.writeHead(429, { 'retry-after': '2' }).end();
  add('routine');
  await pass(0);
  addUrgent('intruder');
  const counts: number[] = [];
  for (const seconds of [1, 1, 10]) counts.push(await pass(seconds).then(() => receiver.requests.length));
  assert.deepEqual(counts, [1, 2, 2]);
});

test('an urgent entry outlasts a flood of routine ones and of the status in the queue', async (context) => {
  const { url, requests } = await startReceiver(context);
  const { add, addUrgent, pass } = openHost(`ntfy ${url}`);
  addUrgent('intruder');
  for (let count = 0; count < 600; count++) add('routine', count % 2 === 0 ? 'status' : 'denied');
  await pass(0);
  assert.match(requests[0]!.body, /^\[urgent\] New: intruder/);
});

test("Discord's 404 stops its messages, also after a restart, until the file changes or a test succeeds", async (context) => {
  const [discord, other] = [await startReceiver(context), await startReceiver(context)];
  const host = openHost(`discord ${discord.url}\njson ${other.url}`);
  discord.respond = other.respond = (response) => response.writeHead(404).end();
  host.addUrgent('kept');
  await host.pass(0);
  await host.restart();
  await host.pass(3600);
  assert.deepEqual([discord.requests.length, other.requests.length], [1, 2]);
  assert.match(host.deliveries.status().message, /^stopped notifying discord \(line 1\): .*404/);
  utimesSync(host.file, 1, 1);
  for (let round = 0; round < 2; round++) await host.pass(3600);
  assert.equal(discord.requests.length, 2);
  discord.respond = (response) => response.end();
  await host.deliveries.test();
  await host.pass(0);
  assert.match(discord.requests[3]!.body, /kept/);
  assert.doesNotMatch(host.deliveries.status().message, /discord/);
});
