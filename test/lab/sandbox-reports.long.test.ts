/**
 * Each line of a sandbox's report is true, and its advice works. A random job makes one attempt on each of several
 * ports, and the servers themselves say what has arrived.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createServer as createHttp, type RequestListener } from 'node:http';
import { createServer as createHttps } from 'node:https';
import { join } from 'node:path';
import * as fc from '../../base/core/random.test-support.ts';
import { openServer } from '../../base/kernel/index.ts';
import { IMAGE } from './containers.ts';
import type { LabHost } from './host.ts';
import { httpsLab } from './https-lab.ts';
import { MACHINE_PROGRAMS, runSandbox } from './sandbox-lab.ts';
import { inside } from './sockets.ts';

const lab = httpsLab('sandbox-reports');
const NAME = 'other.example';
const PORTS = [80, 443, 8443, 5000, 5001];
const TLS_PORTS = [443, 8443];
const JOBS = 12;

/** An idle connection stays open for longer than a client needs to reject a certificate. */
const CLIENT = `import json, socket, ssl, sys, time
context, idle, kept = ssl._create_unverified_context(), [], []
for port, step, end in json.loads(sys.argv[1]):
    try:
        peer = socket.create_connection(('${NAME}', port), 60)
        if step == 'ssh':
            peer.sendall(b'SSH-2.0-client\\r\\n')
            peer.recv(4096)
        elif step != 'connect' and port in [${TLS_PORTS.join()}]:
            peer = context.wrap_socket(peer, server_hostname='${NAME}')
        if ' ' in step:
            peer.sendall(f'{step} HTTP/1.1\\r\\nHost: ${NAME}:{port}\\r\\nContent-Length: 0\\r\\n\\r\\n'.encode())
            peer.recv(4096)
        peer.close() if end == 'closes' else (idle if end == 'idles' else kept).append(peer)
    except OSError:
        pass
if idle:
    time.sleep(2.2)
for peer in idle:
    peer.close()`;

const attempt = fc.record({
  rule: fc.constantFrom('none', 'port', 'port', 'request', 'request', 'deny'),
  listens: fc.constantFrom(true, true, false),
  step: fc.constantFrom('connect', 'handshake', 'ssh', 'GET /ok', 'PUT /other'),
  end: fc.constantFrom('closes', 'idles', 'stays'),
});
const jobs = fc.record({
  inspects: fc.boolean(),
  attempts: fc.tuple(...PORTS.map((port) => attempt.map((each) => ({ port, ...each })))),
});
type Job = typeof jobs extends fc.Arbitrary<infer Value> ? Value : never;

interface Line {
  port: number;
  kind?: string;
  method?: string;
  requests?: number;
  allow?: string;
  isExpected?: true;
}
type Report = Record<'reached' | 'denied' | 'failed' | 'unused', Line[]> & { isComplete: boolean };

/** Starts a server that counts what arrives. */
function serve(port: number) {
  const { place, certificate } = lab.outside;
  const seen = { port, connections: 0, requests: 0 };
  const answer: RequestListener = (_request, response) => void (seen.requests++, response.end('ok'));
  const server = TLS_PORTS.includes(port)
    ? createHttps({ cert: readFileSync(certificate.cert), key: readFileSync(certificate.key) }, answer)
    : createHttp(answer);
  server.on('connection', () => seen.connections++);
  server.listen({ fd: inside(place, () => openServer('0.0.0.0', port, 'TCP')) });
  return { seen, close: () => server.close().closeAllConnections() };
}

function optionsOf({ inspects, attempts }: Job): string[] {
  const rules = attempts.flatMap(({ port, rule }) => {
    const entry = `${NAME}:${port}${rule === 'request' ? ' GET /ok' : ''}`;
    return rule === 'none' ? [] : [rule === 'deny' ? '--deny' : '--allow', entry];
  });
  // the last entry lets the name resolve
  return [...(inspects ? [] : ['--no-inspect', 'all']), ...rules, '--allow', `${NAME}:9`];
}

/** Returns what a report says wrongly about one attempt. */
function untrueClaims(
  report: Report,
  each: Job['attempts'][number],
  { connections, requests } = { connections: 0, requests: 0 },
): string[] {
  const [reached, denied, failed, unused] = (['reached', 'denied', 'failed', 'unused'] as const).map(
    (section) => report[section].find(({ port }) => port === each.port),
  );
  const claims = {
    'it is in one section': [reached, denied, failed, unused].filter(Boolean).length === 1,
    'it is reached exactly if the server has had a connection': (reached !== undefined) === connections > 0,
    'the requests that weir counts have arrived': (reached?.requests ?? 0) <= requests,
    'it has failed only if no server listens': failed === undefined || !each.listens,
    'it is unused only without a request': unused === undefined || !each.step.includes(' /'),
    'it is denied on purpose exactly under --deny': (denied?.isExpected === true) === (each.rule === 'deny'),
    'a whole port that is allowed has no denial of HTTP or TLS':
      denied === undefined || each.rule !== 'port' || each.step === 'ssh',
  };
  return Object.entries(claims).flatMap(([claim, holds]) => (holds ? [] : claim));
}

/** Runs a job with further entries, compares its report with what the servers have seen, and returns its denials. */
async function check(host: LabHost, job: Job, advice: string[]): Promise<Line[]> {
  const file = join(host.machine.folder, 'report.json');
  const servers = job.attempts.flatMap(({ port, listens }) => (listens ? serve(port) : []));
  const steps = JSON.stringify(job.attempts.map(({ port, step, end }) => [port, step, end]));
  const { code, stderr } = await runSandbox(
    host,
    ['--report', file, ...optionsOf(job), ...advice.flatMap((entry) => ['--allow', entry])],
    ['--rm', ...MACHINE_PROGRAMS, IMAGE, '/usr/bin/python3', '-c', CLIENT, steps],
  ).finally(() => servers.forEach(({ close }) => close()));
  const report = JSON.parse(readFileSync(file, 'utf8')) as Report;
  assert.deepEqual([code, report.isComplete], [0, true], stderr);
  for (const each of job.attempts) {
    const untrue = untrueClaims(report, each, servers.find(({ seen }) => seen.port === each.port)?.seen);
    assert.deepEqual(untrue, [], `${JSON.stringify({ ...each, inspects: job.inspects, advice })}\n${stderr}`);
  }
  return report.denied;
}

lab.test('each line of a report is true, and its advice ends the denial', async (host) => {
  lab.outside.server[Symbol.dispose]();
  for (const job of await fc.sample(jobs, { numRuns: JOBS })) {
    // the first packet does not show that a client of port 443 will not speak TLS
    const isWeb = ({ port }: Line): boolean =>
      job.attempts.some((each) => each.port === port && each.step !== 'ssh');
    const advised = (await check(host, job, [])).filter((line) => line.allow !== undefined && isWeb(line));
    if (advised.length === 0) continue;
    const denied = await check(
      host,
      job,
      advised.flatMap(({ allow }) => allow ?? []),
    );
    const left = denied.filter(({ port }) => advised.some((each) => each.port === port));
    assert.deepEqual(left, [], JSON.stringify({ job, advised }));
  }
});
