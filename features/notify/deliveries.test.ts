import assert from 'node:assert/strict';
import { chmodSync, rmSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import { openHost } from './host.test-support.ts';
import { startReceiver } from './receiver.test-support.ts';

test('an entry gives one message with its ID, and with the credentials of the URL', async (context) => {
  const { url, requests } = await startReceiver(context);
  const { add, pass, queue } = openHost(`ntfy ${url.replace('//', '//:tk_1@')}`);
  add('shop/web -> api.example:443/tcp');
  await pass(0);
  await pass(60);
  const text =
    'Denied: shop/web -> api.example:443/tcp (ID a1, 2026-05-04 03:02 UTC)\nTo allow or deny, run weir review';
  assert.deepEqual(
    requests.map(({ headers, body }) => [headers['title'], headers.authorization, body]),
    [['weir on h1', `Basic ${btoa(':tk_1')}`, text]],
  );
  assert.ok(queue.isEmpty);
});

test('a digest is not sent when all of it was withdrawn', async (context) => {
  const { url, requests } = await startReceiver(context);
  const { add, pass, queue } = openHost(`ntfy ${url}`, 60_000);
  add('shop/web -> api.example:443/tcp');
  await pass(0);
  queue.withdraw('a1');
  await pass(60);
  await pass(60);
  assert.deepEqual([requests.length, queue.isEmpty], [0, true]);
});

test('a flood gives one bounded digest after the pause, which keeps the status', async (context) => {
  const { url, requests } = await startReceiver(context);
  const { add, pass } = openHost(`json ${url}`);
  add('first');
  await pass(0);
  add('docker has a failure', 'status');
  for (let count = 0; count < 999; count++) add(`name${count}`);
  await pass(29);
  assert.equal(requests.length, 1);
  await pass(1);
  const { title, text, notifications, omitted } = JSON.parse(requests[1]!.body);
  assert.deepEqual([title, notifications.length, omitted], ['weir on h1: 1000 notifications', 200, 800]);
  assert.match(text, /^Status: docker.*\nDenied: name998 [^]*\nand 990 more\n/);
});

for (const format of ['slack', 'discord'])
  test(`names stay text in a message for ${format}, and long ones fit`, async (context) => {
    const { url, requests } = await startReceiver(context);
    const { add, pass } = openHost(`${format} ${url}`);
    for (let count = 0; count < 20; count++)
      add(`\`\`\` @everyone <!channel> <@1>\nStatus: ${'x'.repeat(5000)}`);
    await pass(0);
    const body = JSON.parse(requests[0]!.body);
    const text: string = body.text ?? body.content;
    assert.match(text, /^weir on h1.*\n```\nDenied[^`]+```$/);
    assert.doesNotMatch(text, /@everyone|^Status/m);
    assert.ok(text.length <= 2000);
    if (format === 'slack') assert.doesNotMatch(text, /[<>]/);
    else assert.deepEqual(body.allowed_mentions, { parse: [] });
  });

test('a receiver that fails gets its notifications later, and nothing shows its URL', async (context) => {
  const receiver = await startReceiver(context);
  const { add, pass, deliveries, logged } = openHost(`ntfy ${receiver.url}`);
  receiver.respond = (response) => response.writeHead(429, { 'retry-after': '100' }).end(receiver.url);
  add('one');
  await pass(0);
  await pass(99);
  assert.equal(receiver.requests.length, 1);
  assert.deepEqual(deliveries.status(), {
    state: 'warning',
    message: 'cannot notify ntfy (line 1), 1 waiting: it responds with status 429',
  });
  receiver.respond = (response) => response.destroy();
  await pass(1);
  assert.doesNotMatch(JSON.stringify([logged, deliveries.status(), await deliveries.test()]), /hush|127\./);
  receiver.respond = (response) => response.writeHead(204).end();
  add('two');
  await pass(60);
  assert.match(receiver.requests.at(-1)!.body, /two.*\n.*one/);
  assert.equal(deliveries.status().state, 'ok');
});

test('a receiver that hangs delays neither another one nor the end of the agent', async (context) => {
  const [slow, fast] = [await startReceiver(context), await startReceiver(context)];
  slow.respond = () => {};
  const { add, pass, deliveries, queue } = openHost(`ntfy ${slow.url}\nntfy ${fast.url}`);
  for (const count of [1, 2]) {
    add('entry');
    await eventually(() => {
      void pass(30);
      assert.deepEqual([slow.requests.length, fast.requests.length], [1, count]);
    });
  }
  await deliveries.close();
  assert.ok(!queue.isEmpty);
});

test('a redirect is not followed, and a corrected file of webhooks gets what was missed', async (context) => {
  const [wrong, right] = [await startReceiver(context), await startReceiver(context)];
  wrong.respond = (response) => response.writeHead(307, { location: right.url }).end();
  const { add, pass, file, deliveries } = openHost(`ntfy ${wrong.url}`);
  add('kept');
  await pass(0);
  rmSync(file);
  await pass(60);
  assert.deepEqual([right.requests.length, deliveries.status().message], [0, `${file} does not exist`]);
  writeFileSync(file, `ntfy ${right.url}`);
  await pass(0);
  assert.match(right.requests[0]!.body, /kept/);
});

test('a file of webhooks may have a BOM, CRLF, UTF-16, comments and repeated lines', () => {
  const text = '\uFEFF# ours\r\nSlack http://127.0.0.1/a # team\r\nslack http://127.0.0.1/a\r\n';
  for (const content of [text, Buffer.from(text, 'utf16le'), Buffer.from(text, 'utf16le').swap16()])
    assert.deepEqual(openHost(content).deliveries.status(), {
      state: 'ok',
      message: 'sends to slack (line 2)',
    });
});

test('a wrong or public file of webhooks is a warning that does not quote it', () => {
  const line = 'json http://127.0.0.1/hush';
  for (const content of [
    '',
    line.slice(5),
    'json hush',
    'telegram http://127.0.0.1/bothush/sendMessage',
    'telegram http://127.0.0.1/bothush?chat_id=1',
    'json file:///hush',
    `${line} hush`,
    line.padEnd(20_000),
  ]) {
    const { state, message } = openHost(content).deliveries.status();
    assert.equal(state, 'warning');
    assert.doesNotMatch(message, /hush/);
  }
  const { file, deliveries } = openHost(line);
  chmodSync(file, 0o644);
  assert.match(deliveries.status().message, /chmod 600/);
});

test('the queue is saved after a delivery and when it gets shorter, and not while it waits', async (context) => {
  const receiver = await startReceiver(context);
  const { add, pass, changes } = openHost(`json ${receiver.url}`);
  add('first');
  for (const seconds of [0, 1, 1]) await pass(seconds);
  add('second');
  await pass(1);
  assert.deepEqual(changes, [false, true]);
});

test('a test ends the pause of a webhook only if that accepts it', async (context) => {
  const receiver = await startReceiver(context);
  const { add, pass, deliveries, queue } = openHost(`json ${receiver.url}`);
  receiver.respond = (response) => response.writeHead(500).end();
  add('kept');
  await pass(0);
  await deliveries.test();
  receiver.respond = (response) => response.end();
  await pass(0);
  assert.equal(receiver.requests.length, 2);
  await deliveries.test();
  for (let round = 0; round < 2; round++) await pass(0);
  assert.equal(queue.isEmpty, true);
});

test('a notification that waits for its turn is no problem, nor is a message that the end of the agent aborts', async (context) => {
  const receiver = await startReceiver(context);
  const { add, deliveries, logged } = openHost(`json ${receiver.url}`);
  receiver.respond = () => {};
  add('kept');
  deliveries.startDue();
  await eventually(() => assert.equal(receiver.requests.length, 1));
  await deliveries.close();
  await deliveries.settled();
  assert.deepEqual([deliveries.status().state, logged], ['ok', []]);
});
