import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { type AddressInfo, createServer } from 'node:net';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { withCommands } from '../../../base/command/fake-agent.test-support.ts';
import type { api } from '../../../base/core/index.ts';
import { eventually } from '../../../base/core/wait.test-support.ts';
import { addAllow } from './allow.ts';
import { dropped, lookup, resolved } from './flows.test-support.ts';

const { fakeAgent, runWeir } = withCommands(addAllow);

const BOX: api.ContainerAllows = {
  ...{ container: 'box', containerId: 'c0ffee', warnings: [] },
  allows: [{ rule: 'a.test:443', addedAt: '2026-01-02T03:04:05.000Z' }],
};

test('weir allow sends its rules and time, and prints warnings', async () => {
  await using agent = await fakeAgent({ 'POST /v1/allows/box': { ...BOX, warnings: ['no effect'] } });
  assert.deepEqual(await agent.weir('allow box a.test:443 --for 1h'), {
    code: 0,
    out: 'Added to box for 1h: a.test:443\n',
    err: 'warning: no effect\n',
  });
  assert.deepEqual(agent.requests[0]?.body, { rules: ['a.test:443'], seconds: 3_600 });
});

test('weir allow refuses a request without quotes, which would allow the whole site', async () => {
  await using agent = await fakeAgent({});
  for (const rest of ['GET /a', 'get', 'GET|HEAD', '/a'])
    assert.match(
      (await agent.weir(`allow box a.test:443 ${rest}`)).err,
      /put a rule with a request in quotes/,
    );
  assert.match((await agent.weir('allow box a.test:443 --for 5')).err, /not a length of time/);
  assert.deepEqual(agent.requests, []);
});

test('weir allow --ask offers each denial once, and adds only what the user accepts', async () => {
  const flows = [
    lookup('a.test'),
    lookup('a.test'),
    lookup('a.test.corp.test', 'corp.test'),
    resolved(),
    dropped(1, 22),
    dropped(2, 25),
  ];
  await using agent = await fakeAgent({
    'GET /v1/allows/box': BOX,
    'POST /v1/allows/c0ffee': BOX,
    'POST /v1/flows': (response: ServerResponse) =>
      response.write(flows.map((flow) => `${JSON.stringify(flow)}\n`).join('')),
  });
  const input = Object.assign(new PassThrough(), { isTTY: true });
  let out = '';
  const io = {
    env: { WEIR_SOCK: agent.socket },
    openStdin: () => input,
    out: (text: string) => void (out += text),
  };
  input.write('y\ny\n'); // typed before any question
  const running = runWeir(['allow', '--ask', 'box'], io);
  for (const [item, answer] of [
    ['a.test:443', 'y'],
    ['api.test:22/tcp', ''],
    ['api.test:25/tcp', 'mail.test:587'],
  ]) {
    await eventually(() => assert.ok(out.endsWith(`allow '${item}'? [y/N, or another rule] `), out));
    input.write(`${answer}\n`);
  }
  input.end();
  assert.equal((await running).code, 0);
  assert.deepEqual(
    agent.requests.flatMap(({ line, body }) => (line === 'POST /v1/allows/c0ffee' ? [body] : [])),
    [{ rules: ['a.test:443'] }, { rules: ['mail.test:587'] }],
  );
});

test("weir allow --ask offers no late packet, and no name from another container's lookup", async () => {
  const ofOther = (flow: api.Flow): api.Flow => ({
    ...flow,
    source: { ...flow.source, containerName: 'other' },
  });
  const flows = [ofOther(resolved()), dropped(80, 40_000, { tcpFlags: ['FIN', 'ACK'] }), dropped(1, 22)];
  await using agent = await fakeAgent({
    'GET /v1/allows': [],
    'POST /v1/flows': (response: ServerResponse) =>
      response.write(flows.map((flow) => `${JSON.stringify(flow)}\n`).join('')),
  });
  let out = '';
  await runWeir(['allow', '--ask'], {
    env: { WEIR_SOCK: agent.socket },
    openStdin: () => new PassThrough().end('n\n'),
    out: (text: string) => void (out += text),
  });
  assert.match(out, /allow '192\.0\.2\.1:22\/tcp'\?/);
});

test('weir allow --ask names localhost for host.docker.internal, and for a server on the loopback device', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const toHost = dropped(1, port, {
    destination: { ip: '10.0.0.1', port, identity: 1, labels: ['reserved:host'] },
  });
  await using agent = await fakeAgent({
    'GET /v1/allows/box': BOX,
    'POST /v1/flows': (response: ServerResponse) =>
      response.write(
        [lookup('host.docker.internal'), toHost].map((flow) => `${JSON.stringify(flow)}\n`).join(''),
      ),
  });
  const input = new PassThrough();
  let out = '';
  const io = {
    env: { WEIR_SOCK: agent.socket },
    openStdin: () => input,
    out: (text: string) => void (out += text),
  };
  const running = runWeir(['allow', '--ask', 'box'], io);
  try {
    await eventually(() =>
      assert.match(out, new RegExp(`--allow localhost:PORT\n.*--allow localhost:${port}\n`, 's')),
    );
  } finally {
    input.end();
    server.close();
    await running;
  }
});

test('a rule that lifts a limit on a secret is added only after a yes in a terminal, or with --yes', async () => {
  const isConfirmed = (): boolean => JSON.stringify(agent.requests.at(-1)).includes('"confirmed":true');
  const refusal = { code: 'ALLOW_UNCONFIRMED', message: 'it opens main' };
  await using agent = await fakeAgent({
    'GET /v1/allows/box': { ...BOX, containerId: 'box' },
    'POST /v1/flows': (response: ServerResponse) => response.write(`${JSON.stringify(lookup('a.test'))}\n`),
    'POST /v1/allows/box': (response: ServerResponse) =>
      response.writeHead(isConfirmed() ? 200 : 400).end(JSON.stringify(isConfirmed() ? BOX : refusal)),
  });
  const run = (words: string, typed: string, isTTY: boolean) =>
    runWeir(words.split(' '), {
      env: { WEIR_SOCK: agent.socket },
      openStdin: () => Object.assign(new PassThrough().end(typed), { isTTY }),
    });
  assert.match((await run('allow box a.test:443', 'y\n', false)).err, /it opens main .*confirm with --yes/);
  assert.match((await run('allow --ask box', 'y\n', false)).err, /not added: it opens main .*--yes/);
  assert.match(
    (await run('allow box a.test:443', '\n', true)).err,
    /it opens main\nGo on.*nothing was allowed/,
  );
  assert.doesNotMatch(JSON.stringify(agent.requests), /confirmed/);
  assert.match((await run('allow box a.test:443', 'y\n', true)).out, /^Added/);
  assert.match((await run('allow box a.test:443 --yes', '', false)).out, /^Added/);
});
