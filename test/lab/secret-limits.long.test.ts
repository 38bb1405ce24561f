/** Tests secrets with ports, paths and commands, and the advice in a 403. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { callApi } from './api.ts';
import { IMAGE, remove, start } from './containers.ts';
import { DRIVERS, PLUGIN_FOLDER } from './driver.ts';
import { type LabHost, WEIR } from './host.ts';
import { BUNDLE, HttpsClient, httpsLab, NETWORK, setSecret, startClient } from './https-lab.ts';
import { HttpsServer } from './https-sites.ts';

const HEADER = ['--header', 'Authorization: {}'];
const SOCKET = '/run/weir/weir.sock';
const limits = httpsLab('secret-limits');

function curl(host: LabHost, url: string, ...flags: string[]): Promise<string> {
  const own = ['-H', 'Authorization: own', '--path-as-is'];
  return host.docker('exec', 'app', 'curl', '-sS', '-m', '30', ...own, ...flags, `https://${url}`);
}

/** Returns the header that the server gets. */
async function sent(host: LabHost, url: string, server = limits.outside.server): Promise<unknown> {
  assert.equal(await curl(host, url), 'ok', url);
  return server.take()?.headers['authorization'];
}

async function status(host: LabHost): Promise<string> {
  const { state, message } = (await callApi<api.Status>(host, '/v1/status')).components['secrets']!;
  return `${state}: ${message}`;
}

limits.test('a secret goes only to its port and paths', async (host) => {
  const { place, certificate } = limits.outside;
  using registry = new HttpsServer(place, 5000, certificate);
  await setSecret(host, 'token', 'of-token', '--for', 'api.example:5000/v2/token', ...HEADER);
  await setSecret(host, 'acme', 'of-acme', '--for', 'api.example:443 /acme/.*', ...HEADER);
  await setSecret(host, 'shop', 'of-shop', '--for', 'api.example/shop/.*', ...HEADER);
  const egress = 'weir.egress=api.example:443, api.example:5000';
  for (const labels of [[], [egress], [egress, 'weir.inspect=all']]) {
    await startClient(host, 'app', 'weir.secrets=token,acme,shop', ...labels);
    assert.equal(await sent(host, 'api.example:5000/v2/token?scope=a', registry), 'of-token');
    for (const path of ['/v2/a/manifests/1', '/acme/a'])
      assert.equal(await sent(host, `api.example:5000${path}`, registry), 'own');
    assert.deepEqual(
      [await sent(host, 'api.example/acme/a'), await sent(host, 'api.example/shop/a')],
      ['of-acme', 'of-shop'],
    );
    assert.equal(await status(host), 'ok: 3 secrets');
    await remove(host);
  }
  await startClient(host, 'app', 'weir.secrets=token,acme,shop', egress);
  const dots = [
    '..',
    '%2e%2E',
    '.%2e',
    '..;',
    '%252e%252e',
    '..%20',
    '%c0%ae%c0%ae',
    'a%2f..%2f..',
    'a%5c..%5c..',
  ];
  for (const path of [
    '/v2/token',
    '//acme/a',
    '/acme//a',
    '/a?/acme/a',
    '/acme%2fa',
    ...dots.map((each) => `/acme/${each}/a`),
  ])
    assert.equal(await sent(host, `api.example${path}`), 'own', path);
  const trace = [
    'policy',
    'trace',
    '--src',
    'container-name:app',
    '--dst',
    'api.example',
    '--dport',
    '5000/tcp',
  ];
  assert.match(await host.weir(...trace, '--method', 'GET', '--path', '/v2/token'), /from the secret token/);
  assert.doesNotMatch(await host.weir(...trace, '--method', 'GET', '--path', '/v2/a'), /from the secret/);
  await limits.restart();
  assert.equal(await sent(host, 'api.example:5000/v2/token', registry), 'of-token');
  await remove(host);
  await startClient(host, 'app', 'weir.secrets=token', 'weir.egress=api.example:5000 GET /.*');
  assert.match(
    await status(host),
    /^warning: app: secret token is for api.example:5000, whose rules on requests allow no TLS/,
  );
  await remove(host);
  const printed = await host.weir('run', '--print', '--secret', 'token,acme', '--', IMAGE);
  assert.ok(printed.includes('api.example:5000, api.example:443 /acme/.*'), printed);
  await setSecret(host, 'shop', 'of-shop', '--for', 'api.example/.*/shop');
  const run = ['run', '--rm', '--network', NETWORK, '-l', 'weir.secrets=acme,shop', IMAGE, 'true'];
  assert.match((await host.attemptDocker(...run)).stderr, /both set Authorization/);
});

limits.test(
  'a command renews a secret on an open connection, and its failure keeps the value',
  async (host) => {
    const file = join(host.machine.folder, 'token');
    const command = ['--from-command', `cat ${file}`, '--every', '1s'];
    const set = [WEIR, 'secret', 'set', 'short', '--for', 'api.example', ...HEADER, ...command];
    const refusal = PLUGIN_FOLDER === '' ? /exited with code 1/ : /managed plugin cannot/;
    assert.match((await host.attempt(set)).stderr, refusal);
    if (PLUGIN_FOLDER !== '') return;
    writeFileSync(file, 'first-token\n');
    assert.match(await host.run(set), /renewed every 1s/);
    const place = await startClient(host, 'app', 'weir.secrets=short', 'weir.egress=api.example:443');
    assert.equal(await sent(host, 'api.example/'), 'first-token');
    using client = new HttpsClient(place, 'api.example');
    const gets = async (value: string): Promise<void> =>
      assert.deepEqual(
        [await client.get('/'), limits.outside.server.take()?.headers['authorization']],
        [200, value],
      );
    await gets('first-token');
    writeFileSync(file, 'second-token\n');
    await eventually(() => gets('second-token'));
    writeFileSync(file, 'PLANTED\nPLANTED\n');
    await eventually(async () => assert.match(await status(host), /^warning: cannot renew secret short/));
    await gets('second-token');
    assert.doesNotMatch(
      (await status(host)) + (await host.weir('secret', 'list', '-o', 'json')),
      /PLANTED|-token/,
    );
    await limits.restart();
    writeFileSync(file, 'third-token\n');
    await eventually(() => gets('third-token'));
    await eventually(async () => assert.match(await status(host), /^ok/));
    await remove(host);
  },
);

limits.test(
  'the item in a 403 allows the request, and is absent if the network would still deny it',
  async (host) => {
    const egress = 'weir.egress=api.example:443 GET /a';
    await startClient(host, 'app', egress);
    const item = /weir\.egress: (.*)/.exec(await curl(host, 'api.example/b.js?c'))?.[1];
    assert.equal(item, String.raw`api.example:443 GET /b\.js`);
    await remove(host);
    const limit = 'weir.egress=api.example:443 GET /a|/b';
    await host.docker('network', 'create', ...DRIVERS, '--opt', limit, 'limited');
    for (const [network, answer] of [
      [NETWORK, /^ok$/],
      ['limited', /^Access denied\r\nweir: .* GET api\.example:443\/b\.js$/],
    ] as const) {
      const labels = [network === NETWORK ? `${egress}, ${item}` : egress];
      await start(host, 'app', { network, labels, flags: ['--volume', BUNDLE], command: ['sleep', '1d'] });
      assert.match(await curl(host, 'api.example/b.js?c'), answer);
      await remove(host);
    }
  },
);

limits.test('only root can set a command, also if the socket is open to others', async (host) => {
  await host.run(['chmod', '666', SOCKET]);
  const body = JSON.stringify({ command: 'echo value', everySeconds: 60 });
  const put = [
    'curl',
    '-sS',
    '--unix-socket',
    SOCKET,
    '-X',
    'PUT',
    '-d',
    body,
    'http://weir/v1/secrets/other',
  ];
  const answer = await host.run(['setpriv', '--reuid', '65534', ...put]);
  await host.run(['chmod', '600', SOCKET]);
  assert.match(answer, /only root can set/);
});
