/** Runs the commands of examples/agent-sandbox/README.md, and real clients with the settings of docs/guides/https.md. */
import assert from 'node:assert/strict';
import { cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { codeBlocksOf, runStep, type Step, stepsOf } from './document-steps.ts';
import { DRIVER, DRIVERS } from './driver.ts';
import { CHECKOUT, type LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { until } from './run.ts';

const EXAMPLE = join(CHECKOUT, 'examples/agent-sandbox');
const RESTART = 'systemctl restart weir';
const URL = 'https://api.model.example/v1/chat';
const ANSWER = 'the answer of the model';
const CLIENTS: Record<string, string[]> = {
  curl: ['curl', '-sS', URL],
  node: ['/node', '-e', `fetch('${URL}').then((answer) => answer.text()).then(console.log)`],
  ssl: python(`import ssl, urllib.request
context = ssl.create_default_context()
context.verify_flags |= ssl.VERIFY_X509_STRICT
print(urllib.request.urlopen('${URL}', context=context).read().decode())`),
  requests: python(`import requests; print(requests.get('${URL}').text)`),
  httpx: python(`import httpx; print(httpx.get('${URL}', timeout=60).text)`),
};
/** Reads the bundle once, and sends a request on a new connection for each line in /tmp/requests. */
const RUNNING = python(`import ssl, urllib.request
context = ssl.create_default_context()
context.verify_flags |= ssl.VERIFY_X509_STRICT
while True:
    open('/tmp/requests').read()
    print(urllib.request.urlopen('${URL}', context=context).read().decode(), end='', flush=True)`);

function python(program: string): string[] {
  return ['/usr/bin/python3', '-c', program];
}

/** Returns the commands of the README by their heading. */
function sections(): Map<string, Step[]> {
  const parts = readFileSync(join(EXAMPLE, 'README.md'), 'utf8').split(/^## /m).slice(1);
  return new Map(
    parts.map((part) => [part.slice(0, part.indexOf('\n')), codeBlocksOf(part).flatMap(stepsOf)]),
  );
}

/** Copies the example for the driver's name. */
function copyExample(host: LabHost): void {
  const folder = join(host.machine.folder, 'agent-sandbox');
  cpSync(EXAMPLE, folder, { recursive: true });
  const file = join(folder, 'compose.yaml');
  writeFileSync(file, readFileSync(file, 'utf8').replaceAll('driver: weir', `driver: ${DRIVER}`));
  writeFileSync(join(folder, 'package.json'), '{ "type": "module" }');
}

async function runSteps(host: LabHost, steps: Step[] = []): Promise<void> {
  assert.notEqual(steps.length, 0);
  const folder = join(host.machine.folder, 'agent-sandbox');
  for (const step of steps) {
    if (step.command === RESTART) {
      await host.killAgent();
      await host.agent();
    } else await runStep(host, folder, step);
  }
}

/** Returns the flags of `docker run` for the settings in docs/guides/https.md. */
function trust(): string[] {
  const [, block = ''] =
    /```yaml\n(volumes:[^]*?)```/.exec(readFileSync(join(CHECKOUT, 'docs/guides/https.md'), 'utf8')) ?? [];
  const { volumes, env_file: file } = parse(block) as { volumes: string[]; env_file: string };
  return [...volumes.flatMap((volume) => ['-v', volume]), '--env-file', file];
}

/** Starts a container with the secret and the programs of this machine. */
function startClient(
  host: LabHost,
  name: string,
  flags: string[],
  command = ['sleep', '1d'],
): Promise<string> {
  const folders = ['/usr', '/lib', '/lib64'].filter((folder) => existsSync(folder));
  const mounts = [...folders.map((folder) => `${folder}:${folder}`), `${process.execPath}:/node`];
  return host.docker(
    ...['run', '-d', '--name', name, '--network', 'clients', '--dns', '198.51.100.2', ...flags],
    ...['-l', 'weir.egress=api.model.example:443', '-l', 'weir.secrets=model'],
    ...[...mounts.flatMap((mount) => ['-v', `${mount}:ro`]), 'weir-demo', ...command],
  );
}

async function expectAnswers(host: LabHost): Promise<void> {
  for (const [name, command] of Object.entries(CLIENTS))
    assert.equal(await host.docker('exec', 'trusting', ...command), ANSWER, name);
}

const readme = sections();
const sandbox = lab({ name: 'agent-sandbox' }, async (host) => {
  copyExample(host);
  await host.run([join(CHECKOUT, 'scripts/demo-image')]);
  await host.agent();
  await runSteps(host, readme.get('Start'));
  await host.docker('network', 'create', ...DRIVERS, 'clients');
});

sandbox.test('the commands of the example have the documented output', async (host) => {
  for (const heading of ['One command', 'With Compose', 'The key', 'HTTPS rules', 'What happened'])
    await runSteps(host, readme.get(heading));
});

sandbox.test('curl, Node.js and Python call the API with the documented settings', async (host) => {
  await startClient(host, 'trusting', trust());
  const bundle = await host.docker('exec', 'trusting', 'cat', '/run/weir/ca/bundle.crt');
  const roots = ['/etc/ssl/certs/ca-certificates.crt', '/etc/weir/stand-in.crt', '/run/weir/ca/ca.crt'];
  assert.ok(bundle.replaceAll('\n', '') === (await host.run(['cat', ...roots])).replaceAll('\n', ''));
  await expectAnswers(host);
});

sandbox.test('weir observe explains why clients without the bundle fail', async (host) => {
  const otherRoots = ['-v', '/etc/ssl/certs/ca-certificates.crt:/etc/ssl/certs/ca-certificates.crt:ro'];
  for (const [name, command] of Object.entries(CLIENTS)) {
    await startClient(host, `without-${name}`, otherRoots);
    const { code, stderr } = await host.attemptDocker('exec', `without-${name}`, ...command);
    assert.notEqual(code, 0);
    assert.match(stderr, /local issuer certificate|verify the first certificate/);
    await until(`the failure of ${name} is explained`, async () =>
      new RegExp(`without-${name}.*trust`).test(await host.weir('observe', '--last', '100')),
    );
  }
});

sandbox.test('running and new programs work after a rotation and a restart of the agent', async (host) => {
  await startClient(host, 'running', trust(), [
    'sh',
    '-c',
    'mkfifo /tmp/requests; exec "$@"',
    '-',
    ...RUNNING,
  ]);
  let count = 0;
  const request = async (): Promise<void> => {
    await host.docker('exec', 'running', 'sh', '-c', 'echo >/tmp/requests');
    const expected = Array.from({ length: ++count }, () => ANSWER).join('\n');
    await until(
      `answer ${count} has arrived`,
      async () => (await host.docker('logs', 'running')) === expected,
    );
  };
  await request();
  const old = await host.weir('ca', 'print');
  await host.weir('ca', 'rotate');
  const bundle = await host.docker('exec', 'trusting', 'cat', '/run/weir/ca/bundle.crt');
  assert.deepEqual([bundle.includes(old), bundle.includes(await host.weir('ca', 'print'))], [false, true]);
  await request();
  await expectAnswers(host);
  await runSteps(host, [{ command: RESTART, output: [] }]);
  await request();
  await host.weir('ca', 'rotate');
  await expectAnswers(host);
  assert.equal(await host.run(['grep', '-c', '"ca.rotate"', '/var/lib/weir/audit.log']), '2');
});

sandbox.test('a new key applies at once, and the last commands remove the example', async (host) => {
  await runSteps(host, readme.get('A new key'));
  await host.docker('rm', '-f', ...(await host.docker('ps', '-q', '-f', 'network=clients')).split('\n'));
  await runSteps(host, readme.get('Remove everything'));
  assert.equal(await host.run(['ip', 'netns', 'list']), '');
  assert.equal(await host.docker('ps', '-aq'), '');
});
