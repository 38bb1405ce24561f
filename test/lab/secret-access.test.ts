/** Tests who gets a secret, and searches everything that weir shows or stores for it. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { callApi, identified, setPolicy } from './api.ts';
import { IMAGE } from './containers.ts';
import { WEIR } from './host.ts';
import { NETWORK, type Sites, startSites } from './https-lab.ts';
import { create } from './network-tests.ts';
import { until } from './run.ts';
import { runSandbox } from './sandbox-lab.ts';
import { plugIn, scene } from './scene.ts';
import {
  CLIENT,
  FLOWS,
  formsOf,
  keyLinesOf,
  NEXT,
  OF_RULE,
  SecretsLab,
  STATE,
  VALUE,
} from './secrets-lab.ts';

let sites: Sites | undefined;
after(() => secrets.restore()); // before the scene passes its host on
const secrets = new SecretsLab(
  scene('l7', async (host) => {
    sites = await startSites('secrets');
    await plugIn(host, sites.lan);
    await host.setResolvConf(sites.resolvConf);
    await create(host, NETWORK, '--ipv6');
  }),
  () => sites!.outside,
);
after(() => sites?.[Symbol.asyncDispose]());

secrets.test('a container with the label gets the newest value, and only for its names', async (host) => {
  const own = ['-H', 'Authorization: own'];
  assert.equal((await secrets.send('agent', 'api.example', ...own))['authorization'], `Bearer ${VALUE}`);
  assert.equal((await secrets.send('agent', 'other.example', ...own))['authorization'], 'own');
  for (const value of ['x'.repeat(8192), NEXT]) {
    await secrets.set('api', value);
    assert.equal((await secrets.send('agent', 'api.example'))['authorization'], `Bearer ${value}`);
  }
  assert.deepEqual((await host.weirJson<api.Secret[]>('secret', 'list'))[0]?.containers, ['agent']);
  assert.equal(await secrets.status(), 'ok: 1 secret');
});

secrets.test(
  'the label of an image, or one that imitates the identity label, gives no secret',
  async (host) => {
    const created = await host.docker('create', IMAGE, 'true');
    await host.docker('commit', '--change', 'LABEL weir.secrets=api', created, 'claiming');
    const flags = ['--name', 'claiming', '-l', 'app=a,weir:secret=api', ...CLIENT];
    await host.docker('run', '-d', ...flags, 'claiming', 'sleep', '1000');
    await identified(host);
    assert.equal((await secrets.send('claiming', 'api.example'))['authorization'], undefined);
  },
);

secrets.test('a sandbox sends its key neither by an imported rule nor with a denied tool', async (host) => {
  const toPorts = [{ ports: [{ port: '443', protocol: 'TCP' }] }];
  await setPolicy(host, [
    { endpointSelector: {}, egress: [{ toFQDNs: [{ matchName: 'api.example' }], toPorts }] },
  ]);
  const { seen } = sites!.outside.server;
  /** Runs curl with each of `requests`, and returns the statuses and what has reached the site. */
  const send = async (rules: string[], requests: string[]): Promise<string[]> => {
    const curl = String.raw`RES_OPTIONS=attempts:5 curl -s -m 60 -o /dev/null -w '%{http_code}\n'`;
    const script = requests.map((each) => `${curl} ${each}`).join('; ');
    seen.length = 0;
    const options = [...rules, '--secret', 'api', '--network', NETWORK];
    const { code, stdout, stderr } = await runSandbox(host, options, ['--rm', IMAGE, 'sh', '-c', script]);
    assert.equal(code, 0, stderr);
    return [
      ...stdout.trim().split('\n'),
      ...seen.map(({ line, headers }) => `${line} ${String(headers['authorization'])}`),
    ];
  };
  assert.deepEqual(
    await send(
      ['--allow', 'api.example:443 GET /v1/.*'],
      ['https://api.example/v1/a', '-d x https://api.example/admin'],
    ),
    ['200', '403', `GET api.example/v1/a Bearer ${VALUE}`],
  );
  const calls = ['search', 'delete_all'].map((name) => {
    const message = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name } });
    return `-d '${message}' https://api.example/messages/`;
  });
  assert.deepEqual(
    await send(['--allow', 'api.example:443', '--deny', 'api.example:443 /sse tool delete_*'], calls),
    ['200', '403', `POST api.example/messages/ Bearer ${VALUE}`],
  );
});

secrets.test('no output, log, flow, store, archive or process list has a value or a key', async (host) => {
  const { cert, key } = sites!.outside.certificate;
  await secrets.set('client', '', ['--cert', cert, '--key', key, '--ca', cert]);
  await secrets.startRuled();
  const monitor = host.machine.background([WEIR, 'monitor', '-o', 'json']);
  let events = '';
  monitor.stdout!.on('data', (chunk) => (events += chunk));
  await until(
    'the monitor and the flow file have a request in which the client itself sends the value',
    async () => {
      await secrets.send('agent', `api.example/own/${VALUE}?k=${VALUE}`, '-H', `X-Own: ${VALUE}`);
      return events.includes('/own/') && (await host.attempt(['grep', '-q', '/own/', FLOWS])).code === 0;
    },
  ).finally(() => monitor.kill());
  for (const words of [['api', VALUE], ['api', '--header', `X: ${VALUE}`], ['api']])
    assert.notEqual((await secrets.weir(['secret', 'set', ...words], `${VALUE}\n${VALUE}`)).code, 0);
  for (const line of [
    ...['secret list', 'status', 'config', 'endpoint list', 'identity list', 'policy get', 'metrics list'],
    ...[
      'policy suggest',
      'observe --last 1000',
      'observe --last 1000 -o json',
      'secret list -o json',
      'ca print',
    ],
    'policy trace --src-endpoint ruled -d fqdn:other.example --dport 443 -v',
  ]) {
    const { code, stderr } = await secrets.weir(line.split(' '));
    assert.equal(code, 0, `${line}: ${stderr}`);
  }
  await host.run([WEIR, 'bugtool', '/run/report.tar.gz'], {
    env: { DOCKER_HOST: `unix://${host.dockerSocket}` },
  });
  secrets.shown.push(
    events,
    JSON.stringify(await callApi(host, '/v1/kvstore')),
    await host.run(['tar', '-xzOf', '/run/report.tar.gz']),
    await host.docker('inspect', 'agent', 'ruled', NETWORK),
    await host.docker('exec', 'agent', 'env'),
  );
  await secrets.expectNoSecretShown(readFileSync(key, 'utf8'));
});

function search(texts: string[], ...folders: string[]): string[] {
  return ['grep', '-rlsF', ...texts.flatMap((text) => ['-e', text]), ...folders];
}

secrets.test('other users of the host can read no file with a value', async (host) => {
  await secrets.send('agent', 'api.example');
  const command = search(formsOf(VALUE), STATE, '/run/weir');
  assert.match((await host.attempt(command)).stdout, /secrets\/api.json/);
  const other = ['setpriv', '--reuid', '4711', '--regid', '4711', '--clear-groups'];
  assert.equal((await host.attempt([...other, ...command])).stdout, '');
});

secrets.test("the proxy's files have neither the authority's key nor a deleted value", async (host) => {
  await secrets.startRuled();
  await secrets.send('agent', 'api.example');
  await secrets.set('api', NEXT);
  await host.weir('secret', 'delete', 'unbound');
  const key = keyLinesOf(await host.run(['cat', `${STATE}/authority.pem`]));
  const texts = [...key, ...[VALUE, OF_RULE].flatMap(formsOf)];
  assert.equal((await host.attempt(search(texts, '/run/weir'))).stdout, '');
});
