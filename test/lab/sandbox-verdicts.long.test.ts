/** What `--fail-on-denied` and a report say about jobs that are good, and about servers that are not. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { openServer } from '../../base/kernel/index.ts';
import { IMAGE } from './containers.ts';
import type { LabHost } from './host.ts';
import { httpsLab, OTHER } from './https-lab.ts';
import { eventually } from './lab-test.ts';
import { writePreset } from './preset-lab.ts';
import { exitCode, type Result } from './run.ts';
import { MACHINE_PROGRAMS, runSandbox, sandboxCommand, untilRelayed } from './sandbox-lab.ts';
import { inside } from './sockets.ts';

const lab = httpsLab('sandbox-verdicts');
const STATUS = 'status() { curl -gs -m 60 -o /dev/null -w "%{http_code} " "$@"; }';

function job(host: LabHost, options: string[], script: string): Promise<Result> {
  return runSandbox(
    host,
    ['--fail-on-denied', ...options],
    ['--rm', IMAGE, 'sh', '-c', `${STATUS}\n${script}\ntrue`],
  );
}

lab.test('spare connections are no denials, however the client ends them', async (host) => {
  const script = `import socket, ssl, struct, threading, urllib.request
context = ssl.create_default_context()
def spare(linger):
    tls = context.wrap_socket(socket.create_connection(('api.example', 443)), server_hostname='api.example')
    tls.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', linger, 0))
    tls.close()
for at in range(20): spare(at % 2)
for at in range(40): threading.Thread(target=spare, args=[at % 2]).start()
urllib.request.urlopen('https://api.example')`;
  for (const others of [[], ['--allow', 'other.example:443', '--no-inspect', 'other.example']]) {
    const options = ['--fail-on-denied', '--allow', 'api.example:443 GET', ...others];
    const { code, stderr } = await runSandbox(host, options, [
      '--rm',
      ...MACHINE_PROGRAMS,
      IMAGE,
      '/usr/bin/python3',
      '-c',
      script,
    ]);
    assert.deepEqual([code, /weir: denied/.test(stderr)], [0, false], stderr);
    assert.match(stderr, /reached\n {2}api\.example:443 {2}1 request\n/);
  }
});

lab.test(
  'what --deny or a preset refuses on purpose does not fail a job, and anything else does',
  async (host) => {
    await writePreset(
      host,
      'tool',
      'api.example:443\nunwanted api.example:443 /events/.*\nunwanted logs.example',
    );
    const options = ['--allow', '@tool, *:443 GET', '--deny', '.other.public.example'];
    const script = `for url in api.example/a api.example/events/1 logs.example other.public.example www.other.public.example; do
    status https://$url; done`;
    const { code, stdout, stderr } = await job(host, options, script);
    assert.deepEqual([code, stdout], [0, '200 403 000 000 000 '], stderr);
    // The agent reads the proxy's log in batches, so a request can be listed after the lookups that followed it.
    const [, onPurpose = ''] = stderr.split('weir: denied on purpose\n');
    assert.deepEqual(
      onPurpose.match(/^ {2}\S.*\n.*/gm)?.toSorted(),
      [
        '  GET api.example:443/events/1\n      it is unwanted in @tool',
        '  lookup of logs.example\n      it is unwanted in @tool',
        "  lookup of other.public.example\n      it matches --deny '.other.public.example'",
        "  lookup of www.other.public.example\n      it matches --deny '.other.public.example'",
      ],
      stderr,
    );
    assert.equal((await job(host, options, `${script}; status -d 1 https://a.public.example`)).code, 77);
  },
);

lab.test('a denial after a burst of requests fails the job', async (host) => {
  for (const count of [300, 300, 300, 1000, 1000, 1000]) {
    const script = `curl -s -Z --parallel-max 20 "https://api.example/[1-${count}]" >/dev/null
      status -X PUT https://api.example/last`;
    const { code, stderr } = await job(host, ['--allow', 'api.example:443 GET'], script);
    assert.equal(code, 77, stderr);
    assert.match(stderr, new RegExp(` ${count} requests\\n[^]*PUT api\\.example:443/last`));
  }
});

lab.test('a denial after a burst of requests to localhost fails the job', async (host, context) => {
  const server = createHttpServer((_, response) => response.end());
  server.listen({ fd: inside(host.machine, () => openServer('127.0.0.1', 3000, 'TCP')) });
  context.after(() => server.close().closeAllConnections());
  const script = `${untilRelayed(3000)}; curl -s4 -Z "localhost:3000/[1-1500]"; status -4 -X PUT localhost:3000/last`;
  for (let run = 0; run < 6; run++) {
    const { code, stderr } = await job(host, ['--allow', 'localhost:3000 GET'], script);
    assert.equal(code, 77, stderr);
    assert.match(stderr, /PUT \S+:3000\/last/);
  }
});

for (const [what, isDenied] of [
  ['does not fail a job', false],
  ['hides no denial', true],
] as const)
  for (const endsFirst of [false, true])
    lab.test(
      `a restart of the agent ${what}${endsFirst ? ', also if the job ends meanwhile' : ''}`,
      async (host) => {
        const [name, file] = [
          `job-${isDenied}-${endsFirst}`,
          join(host.machine.folder, `${isDenied}${endsFirst}.json`),
        ];
        const script = `curl -s https://api.example; until [ -e /end ]; do sleep 0.1; done`;
        const options = ['--fail-on-denied', '--allow', 'api.example:443 GET', '--report', file];
        const child = host.machine.background(
          sandboxCommand(options, ['--rm', '--name', name, IMAGE, 'sh', '-c', script]),
        );
        await eventually(() => assert.match(readFileSync(file, 'utf8'), /"requests": 1/));
        await host.killAgent();
        const request = ['--resolve', 'api.example:443:192.168.93.2', ...(isDenied ? ['-X', 'PUT'] : [])];
        await host.runIn(name, 'curl', '-s', ...request, 'https://api.example');
        if (endsFirst) await host.attemptIn(name, 'touch', '/end');
        await lab.restart();
        if (!endsFirst) await host.attemptIn(name, 'touch', '/end');
        assert.equal(await exitCode(child), isDenied ? 77 : 0, readFileSync(file, 'utf8'));
      },
    );

lab.test('a server that refuses or never answers is not listed as reached', async (host) => {
  const { place } = lab.outside;
  await place.run([
    'iptables',
    '-A',
    'INPUT',
    '-d',
    OTHER,
    '-p',
    'tcp',
    '-m',
    'multiport',
    '--dports',
    '80,443,5000',
    '-j',
    'DROP',
  ]);
  const script = `for url in https://other.example http://other.example other.example:5000 other.example:5001; do
    status -m 1 $url; done`;
  const allow = ['--allow', 'other.example:443, other.example:80, other.example:5000-5001'];
  const results = [
    await job(host, allow, script),
    await job(host, [...allow, '--no-inspect', 'all'], script),
  ];
  await place.run(['iptables', '-F', 'INPUT']);
  for (const { code, stderr } of results) {
    assert.deepEqual([code, stderr.match(/^weir: .*/gm)], [0, ['weir: allowed, but failed']], stderr);
    assert.deepEqual(
      stderr.match(/(?<=other\.example:)\d+/g)?.toSorted(),
      ['443', '5000', '5001', '80'],
      stderr,
    );
  }
});

lab.test('the remedy for SSH on port 443 works', async (host) => {
  lab.outside.server[Symbol.dispose]();
  const server = createServer((socket) =>
    socket.on('error', () => {}).once('data', () => socket.end('SSH-2.0-server\n')),
  );
  server.listen({ fd: inside(lab.outside.place, () => openServer('0.0.0.0', 443, 'TCP')) });
  const [allow, script] = [
    ['--allow', 'other.example:443'],
    '(echo SSH-2.0-client; sleep 1) | nc other.example 443',
  ];
  for (const flags of [[], ['--no-inspect', 'other.example']]) {
    const { code, stderr } = await job(host, [...allow, ...flags], script);
    assert.deepEqual([code, stderr.includes('such as SSH, add --no-inspect all')], [77, true], stderr);
  }
  const { code, stdout, stderr } = await job(host, [...allow, '--no-inspect', 'all'], script);
  server.close();
  assert.deepEqual([code, stdout], [0, 'SSH-2.0-server\n'], stderr);
  assert.match(stderr, /reached\n {2}other\.example:443 {2}1 connection/);
});
