/** Tests secrets from `weir secret set` to the audit log, and searches everything that weir shows for them. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { api } from '../../base/core/index.ts';
import type { AgentProcess } from './agent-process.ts';
import { callApi, setPolicy } from './api.ts';
import { IMAGE, remove, start } from './containers.ts';
import { type LabHost, WEIR } from './host.ts';
import { BUNDLE, httpsLab, SITE, startClient } from './https-lab.ts';
import { type Result, until } from './run.ts';

const STATE = '/var/lib/weir';
const FLOWS = '/run/log/weir/flows.jsonl';
/** Short words with dots, so that they stay in an archive if `weir bugtool` only recognizes the form of keys. */
const [VALUE, NEXT, OF_RULE] = [0, 1, 2].map(() =>
  randomBytes(12)
    .toString('hex')
    .replace(/.{6}(?=.)/g, '$&.'),
) as [string, string, string];
const BINDING = ['--for', 'api.example', '--header', 'Authorization: Bearer {}'];
const CLIENT = ['--network', 'shop', '--volume', BUNDLE];

const secrets = httpsLab('secrets');
let agent: AgentProcess;
/** Everything that commands and agents have printed. */
const shown: string[] = [];

async function startAgent(host: LabHost): Promise<void> {
  const flags = `--log-level debug --request-values show --flow-file ${FLOWS} --labels app --image-labels count`;
  agent = host.spawnAgent([...flags.split(' '), '--upstream-ca', secrets.outside.authority.cert]);
  await agent.ready();
}

async function stopAgent(): Promise<void> {
  await agent.stop();
  shown.push(agent.tail(Infinity));
}

async function weir(host: LabHost, words: string[], input = ''): Promise<Result> {
  const result = await host.attempt([WEIR, ...words], { input });
  shown.push(result.stdout, result.stderr);
  return result;
}

async function set(host: LabHost, name: string, value: string, flags: string[] = []): Promise<void> {
  const { code, stderr } = await weir(host, ['secret', 'set', name, ...flags], value);
  assert.equal(code, 0, stderr);
}

/** Returns the headers that the site gets for a request of a container. */
async function send(
  host: LabHost,
  container: string,
  url: string,
  ...flags: string[]
): Promise<Record<string, unknown>> {
  assert.equal(
    await host.docker('exec', container, 'curl', '-sS', '-m', '20', ...flags, `https://${url}`),
    'ok',
  );
  return secrets.outside.server.take()!.headers;
}

async function status(host: LabHost): Promise<string> {
  const { state, message } = (await callApi<api.Status>(host, '/v1/status')).components['secrets']!;
  return `${state}: ${message}`;
}

async function refusal(host: LabHost, label: string): Promise<string> {
  const result = await host.attemptDocker('run', '--rm', '--network', 'shop', '-l', label, IMAGE, 'true');
  assert.notEqual(result.code, 0);
  return result.stderr;
}

secrets.test('a container with the label gets the newest value, and only for its names', async (host) => {
  await host.killAgent();
  await startAgent(host);
  await set(host, 'api', `${VALUE}\r\n`, BINDING);
  const labels = ['weir.secrets=api', 'weir.egress=api.example:443, other.example:443'];
  await startClient(host, 'agent', ...labels);
  const own = ['-H', 'Authorization: own'];
  assert.equal((await send(host, 'agent', 'api.example', ...own))['authorization'], `Bearer ${VALUE}`);
  assert.equal((await send(host, 'agent', 'other.example', ...own))['authorization'], 'own');
  for (const value of ['x'.repeat(8192), NEXT]) {
    await set(host, 'api', value);
    assert.equal((await send(host, 'agent', 'api.example'))['authorization'], `Bearer ${value}`);
  }
  assert.deepEqual((await host.weirJson<api.Secret[]>('secret', 'list'))[0]?.containers, ['agent']);
  assert.equal(await status(host), 'ok: 1 secret');
});

secrets.test(
  'the label of an image, or one that imitates the identity label, gives no secret',
  async (host) => {
    const created = await host.docker('create', IMAGE, 'true');
    await host.docker('commit', '--change', 'LABEL weir.secrets=api', created, 'claiming');
    const flags = ['--name', 'claiming', '-l', 'app=a,weir:secret=api', ...CLIENT];
    await host.docker('run', '-d', ...flags, 'claiming', 'sleep', '1000');
    assert.equal((await send(host, 'claiming', 'api.example'))['authorization'], undefined);
    await remove(host, 'claiming', created);
  },
);

secrets.test('docker run fails for an unknown, unbound or conflicting secret', async (host) => {
  await set(host, 'unbound', OF_RULE);
  await set(host, 'twin', VALUE, BINDING);
  assert.match(
    await refusal(host, 'weir.secrets=none'),
    /label weir.secrets: no secret none on this host \(set/,
  );
  assert.match(await refusal(host, 'weir.secrets=unbound'), /secret unbound has no header/);
  assert.match(await refusal(host, 'weir.secrets=api,twin'), /both set Authorization for api.example/);
  assert.match(await refusal(host, 'weir.secret=api'), /weir.secret is unknown \(write weir.secrets/);
});

secrets.test('the status warns about labels without an effect', async (host) => {
  await start(host, 'closed', {
    network: 'shop',
    labels: ['weir.secrets=api', 'weir.egress=other.example:443'],
  });
  await start(host, 'bridged', { network: 'bridge', labels: ['weir.secrets=api'] });
  assert.match(
    await status(host),
    /^warning: closed: .*api.example:443, which no rule allows; bridged: .*no effect/,
  );
  await remove(host, 'closed', 'bridged');
});

secrets.test(
  'a container keeps running without a deleted secret, and gets it again when it is set',
  async (host) => {
    assert.match((await weir(host, ['secret', 'delete', 'api'])).stdout, /cannot start again: agent/);
    assert.equal((await send(host, 'agent', 'api.example'))['authorization'], undefined);
    await stopAgent();
    await startAgent(host);
    assert.match(await status(host), /^warning: agent: .*no secret api/);
    await set(host, 'api', VALUE, BINDING);
    assert.equal((await send(host, 'agent', 'api.example'))['authorization'], `Bearer ${VALUE}`);
  },
);

secrets.test(
  'the audit log has the changes and the uses, also by rules and by short-lived containers',
  async (host) => {
    const http = [{ headerMatches: [{ name: 'X-Key', mismatch: 'REPLACE', secret: { name: 'unbound' } }] }];
    const ports = (port: string, rules: object): object[] => [{ ports: [{ port }], rules }];
    const egress = [
      {
        toFQDNs: [{ matchName: 'other.example' }],
        toPorts: [{ ports: [{ port: '443', protocol: 'TCP' }], rules: { http } }],
      },
      { toPorts: ports('53', { dns: [{ matchPattern: '*' }] }) },
    ];
    await setPolicy(host, [
      { labels: ['name=key'], endpointSelector: { matchLabels: { app: 'ruled' } }, egress },
    ]);
    await startClient(host, 'ruled', 'app=ruled');
    assert.equal((await send(host, 'ruled', 'other.example'))['x-key'], OF_RULE);
    assert.match(await host.weir('secret', 'list'), /\nunbound .* \S*name=key/);
    const brief = ['--rm', '--name', 'brief', '-l', 'weir.secrets=api', ...CLIENT, IMAGE];
    await host.docker('run', ...brief, 'curl', '-sS', 'https://api.example');
    const read = (): Promise<string> => host.run(['cat', `${STATE}/audit.log`]);
    await until('the use is logged', async () => (await read()).includes('"container":"brief"'));
    for (const line of [
      /"secret.set","origin":"api","user":\{"uid":0.*"secret":"api".*"names":\["api.example"\]/,
      /"secret.delete".*"secret":"api","containers":\["agent"\]/,
      /"secret.use".*"secret":"api","container":"agent","requests":\{"api.example":2\}/,
      /"secret.use".*"secret":"unbound","container":"ruled","requests":\{"other.example":1\}/,
    ])
      assert.match(await read(), line);
  },
);

/** Returns a text as it is, in hex, and in base64 at each offset. */
function formsOf(text: string): string[] {
  const base64 = [0, 1, 2].map((at) => Buffer.from(text.slice(at)).toString('base64').slice(0, -4));
  return [text, Buffer.from(text).toString('hex'), ...base64];
}

function keyLinesOf(text: string): string[] {
  const lines = /PRIVATE KEY-----\n([^-]+)/.exec(text)?.[1]?.split('\n') ?? [];
  assert.ok(lines.length > 0);
  return lines.filter((line) => line.length === 64);
}

secrets.test(
  'no output, log, flow, store, backup, archive or process list has a value or a key',
  async (host) => {
    const { cert, key } = secrets.outside.certificate;
    await set(host, 'client', '', ['--cert', cert, '--key', key, '--ca', cert]);
    const monitor = host.machine.background([WEIR, 'monitor', '-o', 'json']);
    let events = '';
    monitor.stdout!.on('data', (chunk) => (events += chunk));
    await until('the monitor has a request in which the client itself sends the value', async () => {
      await send(host, 'agent', `api.example/own/${VALUE}?k=${VALUE}`, '-H', `X-Own: ${VALUE}`);
      return events.includes('/own/');
    });
    monitor.kill();
    for (const words of [['api', VALUE], ['api', '--header', `X: ${VALUE}`], ['api']])
      assert.notEqual((await weir(host, ['secret', 'set', ...words], `${VALUE}\n${VALUE}`)).code, 0);
    const lines = [
      ...['secret list', 'status', 'config', 'endpoint list', 'identity list', 'policy get', 'metrics list'],
      ...[
        'policy suggest',
        'observe --last 1000',
        'observe --last 1000 -o json',
        'secret list -o json',
        'ca print',
      ],
      'policy trace --src-endpoint ruled -d fqdn:other.example --dport 443 -v',
      'cluster init',
    ];
    const print = async (line: string): Promise<void> => {
      const { code, stderr } = await weir(host, line.split(' '));
      assert.equal(code, 0, `${line}: ${stderr}`);
    };
    for (const line of lines) await print(line);
    await until(
      'the cluster works',
      async () => (await weir(host, ['cluster', 'backup', '/run/backup'])).code === 0,
    );
    for (const path of ['/v1/kvstore', '/v1/kvstore?local=true'])
      shown.push(JSON.stringify(await callApi(host, path)));
    assert.equal((await send(host, 'agent', 'api.example'))['authorization'], `Bearer ${VALUE}`);
    await host.run([WEIR, 'bugtool', '/run/report.tar.gz'], {
      env: { DOCKER_HOST: `unix://${host.dockerSocket}` },
    });
    const files = `find ${STATE} -type f ! -path '${STATE}/secrets/*' ! -name authority.pem -exec strings {} +`;
    const runFiles = `find /run/weir -type f ! -path '/run/weir/proxy/*' -exec cat {} +`;
    for (const script of [
      `cat /run/backup ${FLOWS}`,
      'tar -xzOf /run/report.tar.gz',
      files,
      runFiles,
      'ps axww',
    ])
      shown.push(await host.run(['sh', '-c', script]));
    shown.push(
      await host.docker('inspect', 'agent', 'ruled', 'shop'),
      await host.docker('exec', 'agent', 'env'),
    );
    shown.push(events, host.dockerdLog(Infinity), agent.tail(Infinity));
    const keys = [await host.run(['cat', `${STATE}/authority.pem`]), readFileSync(key, 'utf8')].flatMap(
      keyLinesOf,
    );
    for (const wanted of [...[VALUE, NEXT, OF_RULE].flatMap(formsOf), ...keys]) {
      const text = shown.find((each) => each.includes(wanted));
      assert.equal(
        text?.slice(Math.max(0, text.indexOf(wanted) - 300), text.indexOf(wanted) + 100),
        undefined,
      );
    }
  },
);

function search(texts: string[], ...folders: string[]): string[] {
  return ['grep', '-rlsF', ...texts.flatMap((text) => ['-e', text]), ...folders];
}

secrets.test('other users of the host can read no file with a value', async (host) => {
  const command = search(formsOf(VALUE), STATE, '/run/weir');
  assert.match((await host.attempt(command)).stdout, /secrets\/api.json/);
  const other = ['setpriv', '--reuid', '4711', '--regid', '4711', '--clear-groups'];
  assert.equal((await host.attempt([...other, ...command])).stdout, '');
});

secrets.test("the proxy's files have neither the authority's key nor a deleted value", async (host) => {
  await host.weir('secret', 'delete', 'unbound');
  const key = keyLinesOf(await host.run(['cat', `${STATE}/authority.pem`]));
  const texts = [...key, ...[NEXT, OF_RULE].flatMap(formsOf)];
  assert.equal((await host.attempt(search(texts, '/run/weir'))).stdout, '');
});

secrets.test(
  'the proxy adds a secret while the agent is stopped, and the next agent logs it',
  async (host) => {
    await send(host, 'agent', 'api.example', '-4');
    await stopAgent();
    const uses = (): Promise<string> => host.run(['grep', '-c', 'secret.use', `${STATE}/audit.log`]);
    const before = await uses();
    const headers = await send(host, 'agent', 'api.example', '--resolve', `api.example:443:${SITE}`);
    assert.equal(headers['authorization'], `Bearer ${VALUE}`);
    await startAgent(host);
    await until('the use is logged', async () => Number(await uses()) > Number(before));
  },
);

secrets.test('without HAProxy, a container with the label does not start', async (host) => {
  await stopAgent();
  await host.run(['sh', '-c', 'mount --bind /dev/null "$(realpath "$(command -v haproxy)")"']);
  await startAgent(host);
  assert.match(await refusal(host, 'weir.secrets=api'), /label weir.secrets: .*apt-get install haproxy/);
});

secrets.test('the agent starts with a damaged file; weir cleanup removes all secrets', async (host) => {
  await remove(host);
  await stopAgent();
  await host.run(['truncate', '-s', '20', `${STATE}/secrets/api.json`]);
  await startAgent(host);
  assert.match(await status(host), /^warning: cannot read .*api.json/);
  assert.match(await refusal(host, 'weir.secrets=api'), /cannot read .*api.json/);
  await stopAgent();
  await host.weir('cleanup');
  assert.equal((await host.attempt(['find', STATE, '/run/weir', '-type', 'f'])).stdout, '');
});
