import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { withCommands } from '../../base/command/fake-agent.test-support.ts';
import { drop, web } from '../../base/command/sample.test-support.ts';
import type { api } from '../../base/core/index.ts';
import { monitorLine } from './monitor-line.ts';
import { addMonitor } from './monitor.ts';

const { fakeAgent, runWeir } = withCommands(addMonitor);

const world: api.FlowPeer = { ip: '1.1.1.1', port: 53, identity: 2, labels: ['reserved:world'] };

for (const { name, record, numeric = false, verbose = false, want } of [
  {
    name: 'a drop',
    record: drop,
    want: 'xx drop (Policy denied) flow to endpoint 12, identity 261->264 (app3->app1): 10.210.0.4:4242 -> 10.210.0.2:80 tcp SYN',
  },
  {
    name: 'a drop with --numeric',
    record: drop,
    numeric: true,
    want: 'xx drop (Policy denied) flow to endpoint 12, identity 261->264: 10.210.0.4:4242 -> 10.210.0.2:80 tcp SYN',
  },
  {
    name: 'a drop to the world with a rule',
    record: { ...drop, destination: world, summary: 's', rule: 2, ruleLabels: ['container:name=x'] },
    want: 'xx drop (Policy denied) flow from endpoint 4, identity 261->2 (app3->world): s, rule 2 (container:name=x)',
  },
  {
    name: 'a drop by the default deny of a label',
    record: { ...drop, destination: world, summary: 's', ruleLabels: ['weir:from=weir.egress=db'] },
    want: 'xx drop (Policy denied) flow from endpoint 4, identity 261->2 (app3->world): s, default deny by weir:from=weir.egress=db',
  },
  {
    name: 'a drop to an address with DNS names',
    record: { ...drop, destination: { ...world, dnsNames: ['api.example', 'www.example'] }, summary: 's' },
    want: 'xx drop (Policy denied) flow from endpoint 4, identity 261->2 (app3->api.example and others): s',
  },
  {
    name: 'a trace to an endpoint',
    record: { ...drop, type: 'trace', verdict: 'forwarded', reason: 'to-endpoint', summary: 's' },
    want: '-> endpoint 12, identity 261->264 (app3->app1) state new interface weir4: s',
  },
  {
    name: 'a trace to the stack',
    record: { ...drop, type: 'trace', verdict: 'forwarded', reason: 'to-stack', summary: 's' },
    want: '-> stack, identity 261->264 (app3->app1) state new interface weir4: s',
  },
  {
    name: 'an allowed verdict',
    record: { ...drop, type: 'policy-verdict', verdict: 'allowed', reason: 'L3-L4', summary: 's', rule: 1 },
    want: 'Policy verdict flow to endpoint 12, identity 261->264 (app3->app1), ingress, action allow, match L3-L4: s, rule 1',
  },
  {
    name: 'a denied verdict',
    record: { ...drop, type: 'policy-verdict', verdict: 'denied', summary: 's' },
    want: 'Policy verdict flow to endpoint 12, identity 261->264 (app3->app1), ingress, action deny, Policy denied: s',
  },
  {
    name: 'an audited verdict',
    record: { ...drop, type: 'policy-verdict', verdict: 'audited', summary: 's' },
    want: 'Policy verdict flow to endpoint 12, identity 261->264 (app3->app1), ingress, action audit, Policy denied: s',
  },
  {
    name: 'a request that its rule allows, to a server that is not trusted',
    record: {
      ...drop,
      type: 'l7',
      verdict: 'denied',
      reason: 'not trusted',
      request: { kind: 'tls', serverName: '' },
      summary: 's',
      rule: 2,
    },
    want: 'xx Request tls to endpoint 12, identity 261->264 (app3->app1), ingress, action deny, not trusted: s, rule 2',
  },
  {
    name: 'a denied request',
    record: {
      ...drop,
      type: 'l7',
      verdict: 'denied',
      request: { kind: 'tls', serverName: '' },
      summary: 's',
      rule: 2,
    },
    want: 'xx Request tls to endpoint 12, identity 261->264 (app3->app1), ingress, action deny, Policy denied: s, no match in rule 2',
  },
  {
    name: 'an allowed request',
    record: {
      ...drop,
      type: 'l7',
      verdict: 'allowed',
      request: { kind: 'tls', serverName: '' },
      summary: 's',
      rule: 2,
    },
    want: '-> Request tls to endpoint 12, identity 261->264 (app3->app1), ingress, action allow: s, rule 2',
  },
  {
    name: 'lost events',
    record: { type: 'lost', count: 3 },
    want: '!! 3 events lost: the reader is too slow',
  },
  {
    name: 'a drop with --verbose',
    record: { ...drop, summary: 's', policyLog: 'ticket 9' },
    verbose: true,
    want: `xx drop (Policy denied) flow to endpoint 12, identity 261->264 (app3->app1): s
    2026-01-02T03:04:05.000000006Z ingress interface weir4 length 74 state new
    from weir:network=app-net
    to container:id=app1
    policy revision 3, log "ticket 9"`,
  },
] satisfies {
  name: string;
  record: api.MonitorRecord;
  numeric?: boolean;
  verbose?: boolean;
  want: string;
}[]) {
  test(`formats ${name}`, () => assert.equal(monitorLine(record, { numeric, verbose }), `${want}\n`));
}

function streamOf(
  records: api.MonitorRecord[],
  { stop }: { stop: boolean },
): (response: ServerResponse) => void {
  return (response) => {
    // Splits the text inside a record, as a socket may do.
    const text = records.map((record) => `${JSON.stringify(record)}\n`).join('');
    response.write(text.slice(0, 100));
    setImmediate(() => {
      response.write(text.slice(100));
      if (stop) setTimeout(() => response.destroy(), 50);
    });
  };
}

const stopped = /^weir: weir agent at \S+ has stopped\n$/;

for (const flag of ['-j', '-o json', '-o jsonpath={.source.containerName}']) {
  test(`monitor ${flag}: prints one line per event, and an error when the agent stops`, async () => {
    await using agent = await fakeAgent({ 'GET /v1/monitor': streamOf([drop, drop], { stop: true }) });
    const { code, out, err } = await agent.weir(`monitor ${flag}`);
    const line = flag.includes('jsonpath') ? 'app3' : JSON.stringify(drop);
    assert.equal(out, `${line}\n${line}\n`);
    assert.equal(code, 1);
    assert.match(err, stopped);
  });
}

test('monitor -o json escapes all control characters', async () => {
  const record = { ...drop, summary: '\u009B2J\u007F\u001B' };
  await using agent = await fakeAgent({ 'GET /v1/monitor': streamOf([record], { stop: true }) });
  const { out } = await agent.weir('monitor -o json');
  assert.doesNotMatch(out.trimEnd(), /\p{Cc}/u);
  assert.deepEqual(JSON.parse(out), record);
});

test('monitor sends its filters to the agent, with the numbers of all endpoints of a container', async () => {
  const wanted = 'GET /v1/monitor?type=drop%2Ctrace%2Cpolicy-verdict&to=12&to=13&relatedTo=4';
  await using agent = await fakeAgent({
    'GET /v1/endpoints?id=app1': [web, { ...web, id: 13 }],
    [wanted]: streamOf([], { stop: true }),
  });
  await agent.weir('monitor -t drop,trace --type policy-verdict --to app1 --related-to 4');
  assert.deepEqual(
    agent.requests.map(({ line }) => line),
    ['GET /v1/endpoints?id=app1', wanted],
  );
});

test('monitor exits with 0 and no message when it is interrupted', async () => {
  await using agent = await fakeAgent({ 'GET /v1/monitor': streamOf([drop], { stop: false }) });
  const interrupt = new AbortController();
  let out = '';
  const { code, err } = await runWeir(['monitor', '-H', agent.socket], {
    interrupted: interrupt.signal,
    out: (text) => {
      out += text;
      interrupt.abort();
    },
  });
  assert.deepEqual({ code, err }, { code: 0, err: '' });
  assert.match(out, /^xx drop/);
});

const MAIN = fileURLToPath(new URL('../../cli/main.js', import.meta.url));

test('the process exits with 0 on SIGINT', async () => {
  await using agent = await fakeAgent({ 'GET /v1/monitor': streamOf([drop], { stop: false }) });
  const child = spawn(process.execPath, [MAIN, 'monitor', '-H', agent.socket]);
  await once(child.stdout, 'data');
  child.kill('SIGINT');
  assert.deepEqual(await once(child, 'exit'), [0, null]);
});

test('the process exits with 0 and no message when its output pipe is closed', async () => {
  const flood = (response: ServerResponse): void => {
    const timer = setInterval(() => response.write(`${JSON.stringify(drop)}\n`), 1);
    response.on('close', () => clearInterval(timer));
  };
  await using agent = await fakeAgent({ 'GET /v1/monitor': flood });
  const child = spawn(process.execPath, [MAIN, 'monitor', '-H', agent.socket]);
  let err = '';
  child.stderr.on('data', (chunk) => (err += String(chunk)));
  await once(child.stdout, 'data');
  child.stdout.destroy();
  assert.deepEqual(await once(child, 'exit'), [0, null]);
  assert.equal(err, '');
});

for (const { time, ago } of [
  { time: '2026-01-01T00:00:12.200Z', ago: '12 s' },
  { time: '2026-01-01T00:10:00.000Z', ago: '10 min' },
  { time: '2026-01-01T05:00:00.000Z', ago: '5 h' },
])
  test(`a drop at an unused address names its last container, stopped ${ago} ago`, () => {
    const lastContainer = { name: 'web', stoppedAt: '2026-01-01T00:00:00.000Z' };
    const destination = { ip: '10.210.1.9', port: 80, identity: 2, labels: [], lastContainer };
    const record = { ...drop, time, reason: 'no container has this address', destination, summary: 's' };
    assert.equal(
      monitorLine(record, { numeric: false, verbose: false }),
      `xx drop (no container has this address (last: web, stopped ${ago} ago)) flow from endpoint 4, identity 261->2 (app3->10.210.1.9): s\n`,
    );
  });
