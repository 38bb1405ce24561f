import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { utimesSync, writeFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type Ran, withCommands } from '../../base/command/fake-agent.test-support.ts';
import type { api } from '../../base/core/index.ts';
import { addObserve } from './observe-command.ts';

const { fakeAgent, runWeir } = withCommands(addObserve);

const denied: api.Flow = {
  ...{ time: '2026-01-02T03:04:05.678000000Z', node: 'one', type: 'drop', verdict: 'dropped' },
  ...{ reason: 'Policy denied', reasonCode: 133, direction: 'ingress', protocol: 'TCP', tcpFlags: ['SYN'] },
  source: {
    ...{ ip: '10.210.0.4', port: 4242, identity: 261, labels: [], containerName: 'tool' },
    process: { pid: 77, command: 'curl' },
  },
  destination: {
    ip: '10.210.0.2',
    port: 80,
    identity: 264,
    labels: [],
    containerName: 'db',
    composeProject: 'shop',
  },
  ...{ ctState: 'new', rule: 0, ruleLabels: ['weir.ingress'], policyRevision: 3 },
  ...{ length: 74, interface: 'eth0', summary: '' },
};
const DENIED =
  'tool:4242 (ID:261) -> shop/db:80 (ID:264) Policy denied DROPPED ' +
  '(TCP Flags: SYN; Process: curl (pid 77); default deny by weir.ingress)\n';
const toPort = (port: number): api.Flow => ({ ...denied, destination: { ...denied.destination, port } });
const linesOf = (records: unknown[]): string =>
  records.map((record) => `${JSON.stringify(record)}\n`).join('');

const folder = temporaryFolder();
const file = join(folder, 'flows');

function read(text: string, ...flags: string[]): Promise<Ran> {
  writeFileSync(file, text);
  return runWeir(['observe', '--input-file', file, ...flags]);
}

test('a denial shows rule, reason, process and host; a missing host and losses go to standard error', async () => {
  const records = [{ type: 'host', node: 'two', state: 'unavailable' }, { type: 'lost', count: 3 }, denied];
  await using agent = await fakeAgent({
    'GET /v1/nodes': [{}, {}],
    'POST /v1/flows': (response: ServerResponse) => response.end(linesOf(records)),
  });
  assert.deepEqual(await agent.weir('observe --verdict dropped --not --to-port 53 -4'), {
    code: 0,
    out: `Jan  2 03:04:05.678 [one]: ${DENIED}`,
    err: 'weir: host two does not answer, so its flows are missing\nweir: 3 events were lost, so flows may be missing\n',
  });
  const allow = [{ verdict: ['dropped'], ipVersion: ['4'] }];
  assert.deepEqual(agent.requests.at(-1)?.body, { allow, deny: [{ destinationPort: ['53'] }], last: 20 });
  await agent.weir('observe -f --local');
  assert.deepEqual(agent.requests.at(-1)?.body, {
    allow: [],
    deny: [],
    last: 0,
    follow: true,
    scope: 'local',
  });
  await agent.weir('observe --since 2026-01-02T03:04+01:00');
  assert.deepEqual(agent.requests.findLast(({ body }) => body)?.body, {
    allow: [],
    deny: [],
    since: '2026-01-02T02:04:00.000000000Z',
  });
});

test('--explain prints the reason and the remedy below the first of equal denials', async () => {
  const commands = [{ title: 'To connect it again', text: 'weir cut --undo db' }];
  await using agent = await fakeAgent({
    'GET /v1/nodes': [{}],
    'POST /v1/flows': (response: ServerResponse) =>
      response.end(linesOf([denied, denied, { ...toPort(81), verdict: 'allowed' }])),
    'POST /v1/flows/explain': { cause: 'cut', reason: 'It is cut off.', commands, isEnough: true },
  });
  const lines = (await agent.weir('observe --explain')).out.split('\n');
  assert.deepEqual(
    lines.map((line) => line.replace(/^Jan.*/, 'flow')),
    ['flow', '  It is cut off.', '  To connect it again: weir cut --undo db', 'flow', 'flow', ''],
  );
});

test('--encrypted and --unencrypted select flows, and encrypted flows are marked', async () => {
  const text = linesOf([denied, { ...denied, encrypted: true }]);
  assert.match((await read(text, '--encrypted')).out, /^.*; encrypted\)\n$/);
  assert.match((await read(text, '--unencrypted')).out, /^.*weir\.ingress\)\n$/);
});

test('--since names a host whose flows begin later', async () => {
  const hosts = ['2026-01-01T00:00:00Z', '2026-01-03T04:05:06.789Z'].map((keptSince, at) => ({
    node: `n${at}`,
    keptSince,
  }));
  await using agent = await fakeAgent({
    'GET /v1/flows/hosts': hosts,
    'POST /v1/flows': (response: ServerResponse) => response.end(),
  });
  const { err } = await agent.weir('observe --since 2026-01-02T00:00Z');
  assert.equal(err, 'weir: host n1 has flows only since 2026-01-03T04:05:06Z\n');
});

test('several files are read, the oldest first', async () => {
  writeFileSync(`${file}.1`, linesOf([toPort(1)]));
  utimesSync(`${file}.1`, 1, 1);
  for (const flags of [[`${file}.1`], ['--input-file', `${file}.1`]])
    assert.deepEqual((await read(linesOf([toPort(2)]), ...flags)).out.match(/db:\d/g), ['db:1', 'db:2']);
});

test("a flow file with Hubble's form beside weir's gives the same as one without", async () => {
  const both = { ...denied, flow: { verdict: 'DROPPED' }, node_name: 'one' };
  assert.deepEqual(await read(linesOf([both]), '-o', 'json'), await read(linesOf([denied]), '-o', 'json'));
});

test('--to-fqdn finds a refused name', async () => {
  const { out } = await read(
    linesOf([toPort(1), { ...toPort(2), dnsName: 'evil.test' }]),
    '--to-fqdn',
    'evil.test',
  );
  assert.deepEqual(out.match(/db:\d/g), ['db:2']);
});

test('a stream that breaks off is an error', async () => {
  await using agent = await fakeAgent({
    'POST /v1/flows': (response: ServerResponse) =>
      response.write(linesOf([denied]), () => response.destroy()),
  });
  const { code, err } = await agent.weir('observe -f');
  assert.equal(code, 1);
  assert.match(err, /has stopped/);
});

test('a wrong command line gets one line and exit code 2', async () => {
  for (const [flags, message] of [
    ['--to-port http', /^weir: --to-port: "http" is not a port \(write a number from 0 to 65535\)\n$/],
    ['--since yesterday', /--since: "yesterday" is not a time/],
    ['--since 1m --until 1h', /--until is before --since/],
    ['--not', /--not needs a filter/],
    ['--first 1 --last 1', /cannot be used with/],
    ['-o yaml', /compact, dict/],
  ] as const) {
    const { code, err } = await read('', ...flags.split(' '));
    assert.equal(code, 2, flags);
    assert.match(err, message);
  }
});

test('dict and table have the columns of Hubble', async () => {
  const text = linesOf([denied, denied]);
  assert.match(
    (await read(text, '-o', 'DICT')).out,
    /^ {2}TIMESTAMP: Jan.*\n {5}SOURCE: tool:4242\n[^]*\n-{12}\n/,
  );
  const [titles = '', row = ''] = (await read(text, '-o', 'table', '--numeric')).out.split('\n');
  assert.match(titles, /^TIMESTAMP +SOURCE +DESTINATION +TYPE +VERDICT +SUMMARY$/);
  assert.equal(row.indexOf('10.210.0.2:80'), titles.indexOf('DESTINATION'));
});

test('-o json has the shape of Hubble, and is read again from standard input', async () => {
  const { out: input } = await read(linesOf([denied]), '-o', 'json');
  const line = JSON.parse(input) as { flow: { verdict: string }; node_name: string; weir: unknown };
  assert.deepEqual([line.flow.verdict, line.node_name, line.weir], ['DROPPED', 'one', denied]);
  const main = fileURLToPath(new URL('../../cli/main.js', import.meta.url));
  const out = execFileSync(process.execPath, [main, 'observe', '--input-file', '-'], {
    input,
    encoding: 'utf8',
  });
  assert.equal(out, `Jan  2 03:04:05.678: ${DENIED}`);
});

test('filters and counts apply to a file, also one with a byte order mark and CRLF', async () => {
  const text = `\uFEFF${linesOf([1, 2, 3, 4].map(toPort)).replaceAll('\n', '\r\n\r\n').trimEnd()}`;
  const ports = async (...flags: string[]): Promise<string | undefined> =>
    (await read(text, ...flags)).out.match(/(?<=db:)\d+/g)?.join();
  assert.equal(await ports(), '1,2,3,4');
  assert.equal(await ports('--last', '2', '--not', '--port', '4'), '2,3');
  assert.equal(await ports('--first', '2', '--not', '--port', '1'), '2,3');
  assert.equal(await ports('--since', '2026-01-03'), undefined);
});

test('damaged lines are named, and the rest is read', async () => {
  const damaged = linesOf([
    { ...denied, source: { ip: 1 } },
    null,
    { flow: {} },
    'x'.repeat(2 ** 21),
    denied,
  ]);
  const { code, out, err } = await read(`{"time":\n${damaged}`);
  assert.deepEqual([code, out], [1, `Jan  2 03:04:05.678: ${DENIED}`]);
  assert.deepEqual(err.replaceAll(`weir: ${file}, `, '').trimEnd().split('\n'), [
    'line 1 is skipped: it is not complete JSON',
    'line 2 is skipped: it is not a flow: source.ip is invalid',
    'line 3 is skipped: it is not a JSON object',
    'line 4 is skipped: it has only Hubble\'s form of a flow, without the key "weir"',
    'line 5 is skipped: it is longer than 1 MB',
  ]);
  assert.match((await runWeir(['observe', '--input-file', folder])).err, /: it is a folder\n$/);
});

test('text from containers cannot control the terminal', async () => {
  const text = 'a\u001B[2J\n\u009B\u202E';
  const flow = { ...denied, ruleLabels: [text], source: { ...denied.source, composeProject: text } };
  for (const format of ['compact', 'dict', 'table', 'json']) {
    const { out } = await read(linesOf([flow]), '-o', format);
    assert.match(out, /a\\u001b\[2J\\(n|u000a)\\u009b\\u202e/);
    assert.doesNotMatch(out.replaceAll('\n', ''), /[\p{Cc}\p{Cf}]/u);
  }
});
