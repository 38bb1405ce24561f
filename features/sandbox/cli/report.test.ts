import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import type { ServerResponse } from 'node:http';
import { test } from 'node:test';
import { withCommands } from '../../../base/command/fake-agent.test-support.ts';
import { Client } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { eventually } from '../../../base/core/wait.test-support.ts';
import { connected, dropped, lookup, request, resolved } from './flows.test-support.ts';
import { formatReport } from './report-text.ts';
import { type Report, watchSandbox, withLocalhostAdvice } from './report.ts';
import { addRun } from './run-command.ts';

const { fakeAgent } = withCommands(addRun);
const PRESETS = [
  { name: 'reads', items: ['api.test:443 GET|HEAD /v1/.*', '*.cdn.test:443'] },
  { name: 'needs-an-argument', items: ['takes <name>', 'api.test:443'] },
];

function lines(records: api.FlowRecord[]): string {
  return records.map((record) => `${JSON.stringify(record)}\n`).join('');
}

/** The stream gets its records only after `finish` has asked for the last one. */
async function reportOf(
  flows: api.FlowRecord[],
  first = resolved(),
  unanswered: api.Unanswered[] = [],
  presetsMs = 0,
): Promise<Report> {
  const records = [first, ...flows];
  let stream: ServerResponse | undefined;
  await using agent = await fakeAgent({
    'GET /v1/presets': (response: ServerResponse) =>
      void setTimeout(() => response.end(JSON.stringify(PRESETS)), presetsMs),
    'GET /v1/sandbox/unanswered?source=10.0.0.2': unanswered,
    'POST /v1/flows/flush': { isComplete: true },
    'POST /v1/flows': (response: ServerResponse) => {
      if (stream === undefined) return void (stream = response);
      const isFirst = agent.requests.length === 3;
      response.end(lines(records.slice(-1)), () => isFirst && stream?.write(lines(records)));
    },
  });
  const watch = watchSandbox(new Client(agent.socket), 'box');
  await eventually(() => assert.ok(stream));
  return await watch.finish();
}

/** The denial of a request arrives only during the flush, which the agent then answers with `answer`. */
async function reportAfterFlush(...answers: ((response: ServerResponse) => void)[]): Promise<Report> {
  const records = [resolved()]; // A relay to localhost has no flow for its connection.
  let stream: ServerResponse | undefined;
  await using agent = await fakeAgent({
    'POST /v1/flows/flush': (response: ServerResponse) => {
      if (records.length === 1) stream?.write(lines(records.slice(records.push(request(1, {})) - 1)));
      answers.shift()?.(response);
    },
    'POST /v1/flows': (response: ServerResponse) => {
      if (stream === undefined) (stream = response).write(lines(records));
      else response.end(lines(records.slice(-1)));
    },
  });
  const watch = watchSandbox(new Client(agent.socket), 'box');
  await eventually(() => assert.ok(stream));
  return await watch.finish();
}

const flushed = (isComplete: boolean) => (response: ServerResponse) =>
  void response.end(JSON.stringify({ isComplete }));
const hangUp = (response: ServerResponse): void => void response.destroy();

test("a report waits until the agent has read the proxy's log, also after a restart", async () => {
  for (const answers of [[flushed(true)], [hangUp, flushed(true)]]) {
    const { isComplete, denied } = await reportAfterFlush(...answers);
    assert.deepEqual([isComplete, denied.map(({ kind }) => kind)], [true, ['request']]);
  }
});

test("a report is incomplete if the proxy's log could not be read", async () => {
  assert.match((await reportAfterFlush(flushed(false))).reason ?? '', /could not read the proxy's log/);
  assert.equal((await reportAfterFlush(hangUp, hangUp)).isComplete, false);
});

test('a report counts the requests, connections and secrets of each site, and of no other container', async () => {
  const other = connected(3);
  other.source.containerName = 'box2';
  const allowed = { verdict: 'allowed', reason: 'L7' } as const;
  const report = await reportOf([
    ...[connected(1), request(1, { secrets: ['key'] }, allowed), request(1, {}, allowed)],
    ...[other, connected(2, 22)],
  ]);
  assert.equal(report.isComplete, true);
  assert.deepEqual(report.reached, [
    { name: 'api.test', port: 443, protocol: 'tcp', connections: 1, requests: 2, secrets: ['key'] },
    { name: 'api.test', port: 22, protocol: 'tcp', connections: 1, requests: 0, secrets: [] },
  ]);
});

test('a denial has the narrowest item, or the reason why none helps', async () => {
  const { reached, denied } = await reportOf([
    ...[connected(1), request(1, { method: 'POST', path: '/a.b/[secret]/c,d?token=x' })],
    ...[dropped(2, 22), dropped(2, 22), dropped(3, 22)],
    dropped(4, 25, { reasonCode: 181, ruleLabels: ['no-mail'] }),
    request(5, { status: 421 }, { reason: 'the host of the request is not the server name' }),
  ]);
  assert.deepEqual(reached, []);
  assert.deepEqual(
    denied.map(({ allow, reason, count }) => [allow ?? reason, count]),
    [
      [String.raw`api.test:443 POST /a\.b/[^/?]+/c\x2cd`, 1],
      ['api.test:22/tcp', 2],
      ['a deny rule matches no-mail', 1],
      ['the host of the request is not the server name', 1],
    ],
  );
});

test('a denial names a preset only if that allows it', async () => {
  const report = await reportOf([
    ...[lookup('a.cdn.test'), request(1, { path: '/v1/a' })],
    ...[request(2, { path: '/v1/a', method: 'PUT' }), request(3, {}), lookup('a.b.cdn.test'), dropped(4, 22)],
  ]);
  assert.deepEqual(
    report.denied.map(({ presets }) => presets?.join() ?? ''),
    ['@reads', '@reads', '', '', '', ''],
  );
  assert.match(formatReport(report), /--allow 'api.test:443 GET \/v1\/a' {2}# or --allow '@reads'\n/);
});

test('a report waits longer for the presets than for other details', async () => {
  const { denied } = await reportOf([lookup('a.cdn.test')], resolved(), [], 2_200);
  assert.deepEqual(denied[0]?.presets, ['@reads']);
});

test('the queries of one lookup are one denial, and a name that only looks like a search is another', async () => {
  const { denied } = await reportOf([
    ...[lookup('a.test'), lookup('a.test'), lookup('a.test.corp.test', 'corp.test')],
    ...[lookup('_http._tcp.a.test'), lookup('a.test.evil.test')],
    ...[lookup('git'), lookup('git.corp.test', 'corp.test')],
  ]);
  assert.deepEqual(
    denied.map(({ allow, count }) => `${allow} ${count}`),
    ['a.test:443 1', 'a.test.evil.test:443 1', 'git.corp.test:443 1'],
  );
});

test('what a container sends stays text on the terminal and in the option', async () => {
  const text = formatReport(
    await reportOf([
      lookup('a.test, world\n\u001b[2J\u202e'),
      request(1, { serverName: 'world' }),
      request(2, { path: "/'$(id)`id`,world" }),
    ]),
  );
  assert.match(text, /^[ -~\n]+$/);
  const options = text.split('\n').filter((line) => line.includes('--allow'));
  assert.equal(
    execFileSync('sh', ['-c', `printf '%s\\n' ${options.join(' ')}`], { encoding: 'utf8' }),
    '--allow\napi.test:443 GET /\\x27\\x24\\x28id\\x29\\x60id\\x60\\x2cworld\n',
  );
});

test('a flood of lookups leaves room for other denials, and makes the report incomplete', async () => {
  const flood = Array.from({ length: 1_500 }, (_, at) => lookup(`n${at}.test`));
  const report = await reportOf([...flood, dropped(1, 22)]);
  assert.deepEqual([report.denied.length, report.omitted, report.isComplete], [101, 1_400, false]);
  assert.ok(formatReport(report).split('\n').length < 70);
});

test('a report is incomplete if flows were lost, or the agent is not running', async (context) => {
  // The report waits half a minute for an agent that restarts.
  const timeout = AbortSignal.timeout.bind(AbortSignal);
  context.mock.method(AbortSignal, 'timeout', (ms: number) => timeout(ms === 30_000 ? 1 : ms));
  const lost = await reportOf([{ type: 'lost', count: 1 }, dropped(1, 22)]);
  assert.match(formatReport(lost), /incomplete: the host had more flows/);
  const watch = watchSandbox(new Client('/nonexistent/weir.sock'), 'box');
  assert.match(
    formatReport(await watch.finish()),
    /^weir: this report is incomplete: weir agent is not running/,
  );
});

test('an address that only other containers have resolved is reported as an address', async () => {
  const { denied } = await reportOf([dropped(1, 443)], resolved('other.test', '192.0.2.2'));
  assert.deepEqual(
    denied.map(({ allow }) => allow),
    ['192.0.2.1:443/tcp'],
  );
});

test('a report tells denials on purpose, spare connections and silent servers from what was denied or reached', async () => {
  const denying = (...labels: string[]) => ({ ruleLabels: labels.map((label) => `weir:from=${label}`) });
  const tls = (reason: string) => ({ request: { kind: 'tls', serverName: 'api.test' } as const, reason });
  const flows = [
    request(1, { path: '/a' }, denying('weir.egress-deny=api.test:443 /a')),
    request(2, { path: '/b' }, denying('weir.egress-deny=api.test:443 /b', 'preset=@tool')),
    request(
      3,
      { path: '/c', bodyProblem: 'the body is odd' },
      denying('weir.egress-deny=api.test:443 /c tool x'),
    ),
    ...[connected(4), request(4, {}, tls("the client does not trust the proxy's certificate"))],
    request(5, {}, tls('the connection does not start with TLS')),
    ...[connected(6, 22), connected(7, 22), connected(8, 25)],
  ];
  const silent = [6, 7].map((sourcePort) => ({ sourcePort, ip: '192.0.2.1', port: 22 }));
  assert.equal(
    formatReport(await reportOf(flows, resolved(), silent)),
    `weir: reached
  api.test:25  1 connection
weir: denied
  GET api.test:443/c
      it may match --deny 'api.test:443 /c tool x': the body is odd
  TLS to api.test:443
      the connection does not start with TLS; for another protocol such as SSH, add --no-inspect all, and allow the name and port without a request
weir: denied on purpose
  GET api.test:443/a
      it matches --deny 'api.test:443 /a'
  GET api.test:443/b
      it is unwanted in @tool
weir: allowed, but failed
  connection to api.test:22 (2 times)
      the server has refused the connection, or has not answered
weir: closed without a request
  TLS to api.test:443
      a spare connection, unless the client does not trust the proxy's certificate
`,
  );
});

test('the advice for a body names its operations, and there is none if they are not known', async () => {
  const post = (path: string, body: Partial<api.FlowHttp>): api.Flow =>
    request(1, { method: 'POST', path, ...body });
  const { denied } = await reportOf([
    post('/graphql', { bodyKind: 'graphql', operations: ['mutation addComment'] }),
    post('/p', {
      bodyKind: 'git',
      operations: ['push refs/heads/a', 'push refs/tags/v1', 'delete refs/heads/refs/b'],
    }),
    post('/mcp', { bodyKind: 'mcp', operations: [] }),
    post('/p', { bodyKind: 'git', operations: [] }),
    post('/graphql', { bodyProblem: 'the body has a key twice' }),
  ]);
  assert.deepEqual(
    denied.map(({ allow, reason }) => allow ?? reason),
    [
      'api.test:443 POST /graphql mutation addComment',
      'api.test:443 POST /p push a|refs/tags/v1 delete refs/heads/refs/b',
      'api.test:443 /mcp call initialize',
      'git names no branch before a large push: allow POST /p push BRANCH for this site',
      'the body has a key twice; only an entry without operations would allow it',
    ],
  );
});

test('a connection to the proxy has reached its server only with a request', async () => {
  const proxied = (sourcePort: number, port: number): api.Flow => ({
    ...connected(sourcePort, port),
    proxied: true,
  });
  // the third connection has the sockets of the second
  const flows = [
    proxied(1, 443),
    request(1, {}, { verdict: 'allowed', reason: 'L7' }),
    proxied(2, 80),
    proxied(2, 80),
  ];
  assert.equal(
    formatReport(await reportOf(flows)),
    `weir: reached
  api.test:443  1 request
weir: closed without a request
  connection to api.test:80 (2 times)
      a spare connection or a check of the port, which has reached only the proxy
`,
  );
});

test('another protocol that the proxy has passed on the port of TLS has reached its server', async () => {
  const passed = { verdict: 'allowed', reason: 'the connection does not start with TLS' } as const;
  const flows = [
    { ...connected(1), proxied: true },
    request(1, {}, { ...passed, request: { kind: 'tls', serverName: '' } }),
  ];
  assert.equal(formatReport(await reportOf(flows)), 'weir: reached\n  api.test:443  1 connection\n');
});

test('the advice for a request to localhost opens only that port of the loopback device', () => {
  const request = { kind: 'request', name: 'localhost', port: 3000, count: 1 } as const;
  const denial = { ...request, allow: 'host:3000 /mcp tool a', alsoOpens: ['every address of the host'] };
  const { denied } = withLocalhostAdvice({ denied: [denial] } as Parameters<typeof withLocalhostAdvice>[0]);
  assert.deepEqual(denied, [{ ...request, allow: 'localhost:3000 /mcp tool a' }]);
});
