import assert from 'node:assert/strict';
import { test } from 'node:test';
import { refuse, withCommands } from '../../../base/command/fake-agent.test-support.ts';
import type { Screen, Size } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { addTop } from '../top-command.ts';

const { fakeAgent, runWeir } = withCommands(addTop);

const service = (name: string): api.EdgeEnd => ({ kind: 'service', project: 'shop', name });

function edge(client: api.EdgeEnd, server: api.EdgeEnd, change: Partial<api.Edge>): api.Edge {
  return {
    ...{ client, server, protocol: 'TCP', port: 80, verdict: 'allowed', lastSeen: '2026-01-01T00:00:00Z' },
    ...{ connections: 0, refused: 0, unanswered: 0, drops: 0, sentBytes: 0, receivedBytes: 0 },
    ...{ requests: 0, errors: 0, ...change },
  };
}

const EDGES = [
  edge(
    { kind: 'container', name: 'tool' },
    { kind: 'outside', name: 'a\x1b[2J.test' },
    { verdict: 'denied', drops: 3 },
  ),
  edge(service('web'), service('api'), {
    connections: 20,
    sentBytes: 9_000,
    receivedBytes: 25e6,
    requests: 40,
    meanLatencyMs: 2.54,
  }),
  edge(
    service('api'),
    { kind: 'host', name: 'one' },
    { port: 5432, refused: 5, sentBytes: 370, receivedBytes: 270 },
  ),
];

function history(seconds: number, edges = EDGES): api.History {
  return { edges, hosts: [{ node: 'one', seconds, reason: 'asked' }], unavailable: [] };
}

const ANSWERS = {
  'GET /v1/history?seconds=5': history(10),
  'GET /v1/history?seconds=604800': history(604_800),
};

test('in a pipe, top prints one table of rates without empty columns, and names stay text', async () => {
  await using agent = await fakeAgent(ANSWERS);
  assert.deepEqual(await agent.weir('top'), {
    code: 0,
    err: 'weir: the observations cover the last 10s\n',
    out: `\
CLIENT    SERVER      PORT      VERDICT     SENT  RECEIVED  CONNECTIONS  REFUSED  DROPS  REQUESTS  LATENCY
shop/web  shop/api    80/tcp    allowed  900 B/s  2.5 MB/s        2.0/s        -      -     4.0/s   2.5 ms
shop/api  host:one    5432/tcp  allowed   37 B/s    27 B/s            -    0.5/s      -         -        -
tool      a [2J.test  80/tcp    denied         -         -            -        -  0.3/s         -        -
`,
  });
});

test('top --since prints totals, and when an edge was last seen', async () => {
  await using agent = await fakeAgent(ANSWERS);
  const { out, err } = await agent.weir('top --since 7D web');
  assert.match(
    out,
    /LAST SEEN\nshop\/web +shop\/api +80\/tcp +allowed +9.0 kB +25 MB +20 +40 +2.5 ms +\d.* ago\n$/,
  );
  assert.equal(err, 'weir: the observations cover the last 7d\n');
});

test('the filters, the order and the limit of top apply to JSON too', async () => {
  await using agent = await fakeAgent(ANSWERS);
  for (const [flags, clients] of [
    ['--sort refused', 'api web tool'],
    ['--sort Client --limit 2', 'api web'],
    ['--project shop', 'web api'],
    ['--verdict DROPPED,audited', 'tool'],
    ['API one', 'api'],
  ]) {
    const { edges } = JSON.parse((await agent.weir(`top ${flags} -o json`)).out) as api.History;
    assert.equal(edges.map(({ client }) => client.name).join(' '), clients, flags);
  }
  assert.equal((await agent.weir('top nobody')).out, 'No edge matches.\n');
  for (const flags of ['--sort size', '--verdict constructor', '--limit 0'])
    assert.match((await agent.weir(`top ${flags}`)).err, /^weir: --\w+: "\w+" is not .*\n$/);
});

test('top has rates also if the history covers no whole second', async () => {
  await using agent = await fakeAgent({ 'GET /v1/history?seconds=5': history(0) });
  assert.match((await agent.weir('top tool')).out, / 3.0\/s\n$/);
});

/** Runs top in a terminal until `onFrame` returns true. */
async function watch(
  socket: string,
  onFrame: (linesFor: (size: Size) => string[]) => boolean,
): Promise<void> {
  const quit = new AbortController();
  let isClosed = false;
  const screen: Screen = {
    quit: quit.signal,
    draw: (linesFor) => void (onFrame(linesFor) && quit.abort()),
    close: () => void (isClosed = true),
  };
  const ran = await runWeir(['-H', socket, 'top'], { openScreen: () => screen });
  assert.deepEqual({ ...ran, isClosed }, { code: 0, out: '', err: '', isClosed: true });
}

test('in a terminal, top fits any window and says what it leaves out', async () => {
  const many = Array.from({ length: 99 }, (_, at) => ({
    ...EDGES[at % 3]!,
    client: service('x'.repeat(at)),
  }));
  await using agent = await fakeAgent({ 'GET /v1/history?seconds=5': history(10, many) });
  await watch(agent.socket, (linesFor) => {
    for (const columns of [1, 40, 80, 200]) {
      const lines = linesFor({ columns, rows: 24 });
      assert.equal(lines.length, 24);
      assert.ok(lines.every(({ length }) => length <= columns));
    }
    assert.equal(
      linesFor({ columns: 80, rows: 24 }).at(-1),
      'q quits; 20 of 99 edges; no room for requests, latency',
    );
    return true;
  });
});

test('in a terminal, top shows no old rates while the agent fails', async () => {
  const answers: Record<string, unknown> = { ...ANSWERS };
  await using agent = await fakeAgent(answers);
  let lines: string[] = [];
  await watch(agent.socket, (linesFor) => {
    lines = linesFor({ columns: 80, rows: 24 });
    answers['GET /v1/history?seconds=5'] = refuse(503, { code: 'X', message: 'the agent is starting' });
    return agent.requests.length > 1;
  });
  assert.deepEqual(lines, ['the agent is starting; trying again', '', 'q quits']);
});
