/** `weir run` as a CI job: its end, its files, its exit code, and `weir report`. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { IMAGE, remove } from './containers.ts';
import { type LabHost, WEIR } from './host.ts';
import { httpsLab, startClient, curl } from './https-lab.ts';
import { eventually } from './lab-test.ts';
import { exitCode } from './run.ts';
import { runSandbox, sandboxCommand } from './sandbox-lab.ts';

const lab = httpsLab('sandbox-jobs');
const STATUS = 'status() { curl -gs --path-as-is -m 60 -o /dev/null -w "%{http_code} " "$@"; }';
/** As process 1, the shell ignores SIGTERM. */
const LOOP = [IMAGE, 'sh', '-c', 'while :; do curl -s https://api.example >/dev/null; sleep 0.2; done'];

function shell(script: string, ...flags: string[]): string[] {
  return ['--rm', ...flags, IMAGE, 'sh', '-c', `${STATUS}\n${script}\ntrue`];
}

function readReport(file: string): { isComplete: boolean; reached: { name: string }[] } {
  return JSON.parse(readFileSync(file, 'utf8')) as ReturnType<typeof readReport>;
}

async function isRunning(host: LabHost, name: string): Promise<boolean> {
  return (await host.docker('inspect', '--format', '{{.State.Running}}', name)).trim() === 'true';
}

async function startLoop(host: LabHost, name: string, ...flags: string[]) {
  const file = join(host.machine.folder, `${name}.json`);
  const job = host.machine.background(
    sandboxCommand(['--allow', 'api.example:443', '--report', file], ['--name', name, ...flags, ...LOOP]),
  );
  await eventually(() => assert.equal(readReport(file).reached[0]?.name, 'api.example'));
  return { job, file };
}

lab.test(
  'after SIGKILL to weir run, the sandbox stops, its report stays, and it can be started again',
  async (host) => {
    const { job, file } = await startLoop(host, 'killed', '--restart', 'always');
    job.kill('SIGKILL');
    await eventually(async () => assert.equal(await isRunning(host, 'killed'), false));
    assert.deepEqual([readReport(file).isComplete, readReport(file).reached.length], [false, 1]);
    await host.docker('start', 'killed');
    lab.outside.server.seen.length = 0;
    await eventually(() => assert.ok(lab.outside.server.seen.length > 5));
    assert.ok(await isRunning(host, 'killed'));
    await remove(host, 'killed');
  },
);

lab.test(
  'after SIGTERM, a sandbox that ignores it stops at its stop timeout, with a whole report',
  async (host) => {
    const { job, file } = await startLoop(host, 'ended', '--stop-timeout', '1');
    job.kill('SIGTERM');
    assert.equal(await exitCode(job), 137);
    assert.deepEqual([await isRunning(host, 'ended'), readReport(file).isComplete], [false, true]);
    await remove(host, 'ended');
  },
);

lab.test(
  'a sandbox whose weir run is killed while the agent is down stops when that is back',
  async (host) => {
    const { job } = await startLoop(host, 'later');
    await host.killAgent();
    job.kill('SIGKILL');
    await lab.restart();
    await eventually(async () => assert.equal(await isRunning(host, 'later'), false));
    await remove(host, 'later');
  },
);

lab.test('a run that Docker refuses for its name leaves the other container alone', async (host) => {
  const { job } = await startLoop(host, 'first');
  assert.equal((await runSandbox(host, [], ['--name', 'first', IMAGE, 'true'])).code, 125);
  assert.ok(await isRunning(host, 'first'));
  await remove(host, 'first');
  await exitCode(job);
});

lab.test('the rules of --learn suffice for the same job, and for no other write', async (host) => {
  const file = join(host.machine.folder, 'learned.txt');
  const script = `status https://a.public.example/x; status -d 1 'https://b.public.example/up,load?id=1'
    status -H 'Content-Type: application/json' -d '{"query":"{a}"}' https://b.public.example/graphql`;
  const learned = await runSandbox(
    host,
    ['--learn', file],
    shell(`${script}; status https://api.example; status ssh.public.example:22`),
  );
  assert.equal(learned.stdout, '200 200 200 000 000 ', learned.stderr);
  const text = readFileSync(file, 'utf8');
  assert.deepEqual(text.match(/^[^#\n].*/gm), [
    'a.public.example:443 GET|HEAD',
    'b.public.example:443 POST /graphql query',
    String.raw`b.public.example:443 POST /up\x2cload`,
  ]);
  assert.match(text, /^# Denied: connection to api\.example:443$/m);
  assert.match(text, /^# Denied: connection to ssh\.public\.example:22$/m);
  // as Notepad saves it
  writeFileSync(file, `\ufeff${text.replaceAll('\n', '\r\n')}`, 'utf16le');
  const options = ['--rules', file, '--fail-on-denied'];
  // a client that rejects the certificate was denied by no rule
  const same = await runSandbox(
    host,
    options,
    shell(`${script}; status --cacert /etc/ssl/certs/ca-certificates.crt https://a.public.example`),
  );
  assert.deepEqual([same.code, same.stdout], [0, '200 200 200 000 '], same.stderr);
  const other = await runSandbox(host, options, shell('status -d 1 https://b.public.example/other'));
  assert.deepEqual([other.code, other.stdout], [77, '403 '], other.stderr);
});

lab.test(
  'weir report has the report of an ended container and of a project, also as Markdown',
  async (host) => {
    const script = "status https://api.example; status -X PUT 'https://api.example/`a`<b>@c'";
    await runSandbox(host, ['--quiet', '--allow', 'api.example:443 GET'], shell(script, '--name', 'gone'));
    await eventually(async () =>
      assert.match(
        await host.run([WEIR, 'report', 'gone']),
        /^weir: reached\n {2}api\.example:443 {2}1 request\nweir: denied\n {2}PUT/,
      ),
    );
    assert.match(
      await host.run([WEIR, 'report', 'gone', '-o', 'markdown']),
      /^- `` PUT api\.example:443\/`a`<b>@c ``$/m,
    );
    await runSandbox(host, ['--quiet'], shell('', '--name', 'gone'));
    assert.equal(
      await host.run([WEIR, 'report', 'gone']),
      'weir: nothing was reached, and nothing was denied',
    );
    const compose = [
      'com.docker.compose.project=shop',
      'com.docker.compose.service=web',
      'com.docker.compose.oneoff=False',
    ];
    await startClient(host, 'shop-web-1', ...compose, 'weir.egress=api.example:443');
    assert.deepEqual(
      [
        await curl(host, 'shop-web-1', 'https://api.example'),
        await curl(host, 'shop-web-1', 'https://other.example'),
      ],
      ['200 real', 'exit 6'],
    );
    await eventually(async () => {
      const [report, ...others] = JSON.parse(
        await host.run([WEIR, 'report', '--project', 'shop', '-o', 'json']),
      );
      assert.deepEqual(
        [others, report.container, report.isComplete, report.reached[0]?.name, report.denied[0]?.allow],
        [[], 'shop-web-1', true, 'api.example', 'other.example:443'],
      );
    });
    assert.match(
      (await host.attempt([WEIR, 'report', 'nobody'])).stderr,
      /neither the container nobody nor flows of it/,
    );
    await remove(host, 'shop-web-1');
  },
);
