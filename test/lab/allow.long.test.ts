/** `weir allow` on the wire. All names but other.example share their addresses. */
import assert from 'node:assert/strict';
import { Client } from '../../base/command/client.ts';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { formatReport } from '../../features/sandbox/cli.ts';
import { watchSandbox } from '../../features/sandbox/cli/report.ts';
import { setPolicy } from './api.ts';
import { IMAGE, remove } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { type LabHost, WEIR } from './host.ts';
import { BUNDLE, curl, HttpsClient, httpsLab, NETWORK, OTHER, startClient } from './https-lab.ts';
import { placeOf } from './sockets.ts';
// past the index: cli/ has no index

const https = httpsLab('allow');
const [BASE, ADDED] = ['https://api.example/', 'https://a.wild.example/'];
const NO_NAME = 'exit 6';

async function auditOf(host: LabHost, container: string): Promise<string[]> {
  const lines = (await host.run(['cat', '/var/lib/weir/audit.log'])).trim().split('\n');
  return lines
    .map((line) => JSON.parse(line) as { event: string; container?: string; user?: { uid: number } })
    .filter((line) => line.container === container)
    .map(({ event, user }) => `${event} ${user?.uid ?? 'agent'}`);
}

/** Resolves to the output of a command that may fail, with its errors. */
function said(host: LabHost, ...words: string[]): Promise<string> {
  return host.run(['sh', '-c', '"$@" 2>&1 || echo failed', 'sh', WEIR, ...words]);
}

for (const [issuer, labels] of [
  ['real', []],
  ['weir', ['weir.inspect=all']],
] as const)
  for (const hasTwin of [false, true])
    https.test(
      `open connections outlast allows with a ${issuer} certificate, ${hasTwin ? 'beside a twin' : 'alone'}`,
      async (host) => {
        const all = ['weir.egress=api.example:443', ...labels];
        const box = await startClient(host, 'box', ...all);
        if (hasTwin) await startClient(host, 'twin', ...all);
        assert.equal(await curl(host, 'box', BASE), `200 ${issuer}`);
        using before = new HttpsClient(box, 'api.example');
        assert.equal(await before.get('/'), 200);
        assert.equal(await curl(host, 'box', ADDED), NO_NAME);

        await host.weir('allow', 'box', 'a.wild.example:443');
        assert.equal(await curl(host, 'box', ADDED), `200 ${issuer}`);
        assert.equal(await before.get('/'), 200);
        if (hasTwin) assert.equal(await curl(host, 'twin', ADDED), NO_NAME);
        if (hasTwin) await remove(host, 'twin');
        using added = new HttpsClient(box, 'a.wild.example');
        using later = new HttpsClient(box, 'api.example');
        assert.deepEqual([await added.get('/'), await later.get('/')], [200, 200]);

        await host.weir('allow', 'box', 'other.example:443 GET /a');
        assert.equal(await curl(host, 'box', 'https://other.example/a'), '200 weir');
        assert.equal(await curl(host, 'box', 'https://other.example/b'), '403 weir');
        using other = new HttpsClient(box, 'other.example', OTHER);
        for (const client of [before, later, added, other]) assert.equal(await client.get('/a'), 200);

        await host.weir('allow', 'box', '--remove', 'a.wild.example:443');
        await eventually(() => assert.equal(added.isOpen, false));
        assert.equal(await curl(host, 'box', ADDED), NO_NAME);
        await https.restart();
        for (const client of [before, later, other]) assert.equal(await client.get('/a'), 200);
        await host.weir('allow', 'box', '--remove');
        await eventually(() => assert.equal(other.isOpen, false));
        for (const client of [before, later]) assert.equal(await client.get('/'), 200);
        assert.match(await host.weir('status', '--brief'), /^ok/i);
        await remove(host, 'box');
      },
    );

https.test(
  'after an allow of a known name, a further name on its address ends no connection',
  async (host) => {
    await startClient(host, 'earlier', 'weir.egress=other.example:443');
    assert.equal(await curl(host, 'earlier', 'https://other.example/'), '200 real');
    const box = await startClient(host, 'box', 'weir.egress=api.example:443 GET /a, late.wild.example:443');
    assert.equal(await curl(host, 'box', `${BASE}a`), '200 weir');
    using client = new HttpsClient(box, 'api.example');
    assert.equal(await client.get('/a'), 200);
    await host.weir('allow', 'box', 'other.example:443');
    assert.equal(await curl(host, 'box', 'https://late.wild.example/'), '200 real');
    assert.equal(await client.get('/a'), 200);
    await remove(host, 'box', 'earlier');
  },
);

https.test('a request that was denied passes on the same connection after its allow', async (host) => {
  const box = await startClient(host, 'box', 'weir.egress=api.example:443 GET /a');
  await curl(host, 'box', BASE);
  using client = new HttpsClient(box, 'api.example');
  assert.equal(await client.get('/b'), 403);
  await host.weir('allow', 'box', 'api.example:443 GET /b');
  assert.deepEqual([await client.get('/b'), await client.get('/c')], [200, 403]);
  await remove(host, 'box');
});

https.test('an allow expires, also while the agent is stopped, and ends with its container', async (host) => {
  const rules = async (): Promise<string[]> =>
    (JSON.parse(await host.weir('allow', '--list', '-o', 'json')) as api.ContainerAllows[]).flatMap(
      ({ allows }) => allows.map(({ rule }) => rule),
    );
  await startClient(host, 'job', 'weir.egress=none');
  await host.weir('allow', 'job', 'api.example:443', '--for', '1h');
  await host.weir('allow', 'job', 'other.example:443', '--for', '1s');
  await eventually(async () => assert.deepEqual(await rules(), ['api.example:443']));
  await host.weir('allow', 'job', 'a.wild.example:443', '--for', '2s');
  const expiry = Date.now() + 2_000;
  await host.killAgent();
  await eventually(() => assert.ok(Date.now() > expiry));
  await https.restart();
  assert.deepEqual([await curl(host, 'job', BASE), await curl(host, 'job', ADDED)], ['200 real', NO_NAME]);
  await host.docker('restart', '-t', '0', 'job');
  assert.deepEqual(await rules(), []);
  assert.match(
    await host.weir('policy', 'trace', '-s', 'container-name:job', '-d', 'api.example', '--dport', '443/tcp'),
    /DENIED/i,
  );
  const events = ['add 0', 'add 0', 'expire agent', 'add 0', 'expire agent', 'end agent'];
  await eventually(async () =>
    assert.deepEqual(
      await auditOf(host, 'job'),
      events.map((event) => `allow.${event}`),
    ),
  );
  await remove(host, 'job');
});

https.test('an allow lifts no limit and no deny rule, and restricts nothing', async (host) => {
  await host.docker('network', 'create', ...DRIVERS, '-o', 'weir.egress=api.example:443', 'limited');
  await host.docker(
    'run',
    '-d',
    '--name',
    'inside',
    '--network',
    'limited',
    '-l',
    'weir.egress=none',
    IMAGE,
    'sleep',
    '1d',
  );
  assert.match(await said(host, 'allow', 'inside', 'other.example:443'), /warning: .* has no effect/);
  assert.doesNotMatch(await said(host, 'allow', 'inside', 'api.example:443'), /warning/);
  assert.equal(await curl(host, 'inside', '-k', BASE), '200 real');
  assert.equal(await curl(host, 'inside', '-k', 'https://other.example/'), NO_NAME);

  await startClient(host, 'free', 'app=free');
  assert.match(await said(host, 'allow', 'free', 'api.example:443'), /free has no egress rules/);
  await setPolicy(host, [
    { endpointSelector: { matchLabels: { app: 'free' } }, egressDeny: [{ toCIDR: [`${OTHER}/32`] }] },
  ]);
  assert.match(await said(host, 'allow', 'free', `${OTHER}:443`), /has no effect/);
  await host.weir('allow', 'free', 'api.example:443 GET /a');
  assert.deepEqual(
    [await curl(host, 'free', `${BASE}a`), await curl(host, 'free', BASE)],
    ['200 weir', '403 weir'],
  );
  await setPolicy(host, []);
  assert.deepEqual(
    [await curl(host, 'free', BASE), await curl(host, 'free', ADDED)],
    ['200 real', '200 real'],
  );
  await remove(host, 'inside', 'free');
});

https.test(
  'an allow counts like a label beside one of the image, and if labels only narrow',
  async (host) => {
    await host.docker('create', '--name', 'source', '-l', 'weir.egress=api.example:443', IMAGE, 'true');
    await host.docker('commit', 'source', 'labelled');
    await host.docker(
      'run',
      '-d',
      '--name',
      'box',
      '--network',
      NETWORK,
      '-v',
      BUNDLE,
      'labelled',
      'sleep',
      '1d',
    );
    await host.weir('allow', 'box', 'a.wild.example:443', '@github');
    assert.equal(await curl(host, 'box', BASE), '200 real');
    using open = new HttpsClient(await placeOf(host, 'box'), 'api.example');
    assert.equal(await open.get('/'), 200);
    const results = async (name: string): Promise<string[]> =>
      Promise.all(
        [BASE, ADDED, 'https://api.github.com/', 'https://other.example/'].map((url) =>
          curl(host, name, url),
        ),
      );
    assert.deepEqual(await results('box'), ['200 real', '200 real', '200 weir', NO_NAME]);
    assert.equal(await open.get('/'), 200, 'the other names have resolved to its address');
    await https.restart('--policy-labels', 'narrow');
    await startClient(host, 'job', 'app=job', 'weir.egress=api.example:443');
    await host.weir('allow', 'job', 'a.wild.example:443', '@github');
    assert.deepEqual(await results('job'), ['200 real', '200 real', '200 weir', NO_NAME]);
    await setPolicy(host, [{ endpointSelector: { matchLabels: { app: 'job' } }, egress: [{}] }]);
    assert.match(await said(host, 'allow', 'job', 'other.example:443'), /has no effect/);
    await setPolicy(host, []);
    await https.restart();
    await remove(host, 'source', 'box', 'job');
  },
);

https.test('the items of a report allow what was denied, and no more', async (host) => {
  const socket = `/proc/${host.machine.pid}/root/run/weir/weir.sock`;
  const watch = watchSandbox(new Client(socket), 'box');
  const labels = ['egress=api.example:443 GET /a', 'inspect=all', 'deny-response=icmp'].flatMap((each) => [
    '-l',
    `weir.${each}`,
  ]);
  const flags = [...labels, '--network', NETWORK, '--dns-search', 'corp.test', '-v', BUNDLE];
  await host.docker('run', '-d', '--name', 'box', ...flags, IMAGE, 'sleep', '1d');
  const odd = `${BASE}a.b/(c),d*/%2F$'[e]?key=value`;
  for (const url of [`${BASE}a`, odd, ADDED, 'https://api.example:8443/'])
    await curl(host, 'box', '-4g', url);
  await curl(host, 'box', '-H', 'Host: a.wild.example', `${BASE}a`);
  await curl(host, 'box', 'https://registry.npmjs.org/');
  const report = await watch.finish();
  const text = formatReport(report);
  assert.equal(report.isComplete, true, text);
  assert.deepEqual(
    report.reached.map(({ name, requests }) => [name, requests]),
    [['api.example', 1]],
  );
  // The proxy's flows arrive in batches, so the order of the denials varies.
  const remedies = report.denied.map(({ allow, reason }) => allow ?? reason ?? '');
  const request = remedies.find((remedy) => remedy.startsWith('api.example:443 GET ')) ?? '';
  assert.deepEqual(remedies.filter((remedy) => remedy !== request).toSorted(), [
    'a.wild.example:443',
    'api.example:8443/tcp',
    'registry.npmjs.org:443',
    'the host of the request is not the server name of its connection',
  ]);
  assert.deepEqual(report.denied.find(({ name }) => name === 'registry.npmjs.org')?.presets, ['@npm']);
  await host.weir('allow', 'box', request, 'a.wild.example:443');
  for (const url of [odd, ADDED]) assert.equal(await curl(host, 'box', '-g', url), '200 weir', text);
  assert.equal(await curl(host, 'box', '-g', odd.replace('a.b', 'axb')), '403 weir');
  await remove(host, 'box');
});

https.test('a wrong rule, and a client in a container, change nothing', async (host) => {
  await startClient(host, 'box', 'weir.egress=none');
  assert.match(
    await said(host, 'allow', 'box', 'api.example:443 GET /a/*'),
    /write api\.example:443 GET \/a\/\.\*/,
  );
  assert.match(await said(host, 'allow', 'box', '@nmp'), /preset @nmp is unknown/);
  assert.match(await said(host, 'allow', 'box', '--remove', 'a.test:1'), /box has no allow/);
  const post = [
    'curl',
    '-s',
    '--unix-socket',
    '/weir.sock',
    '-d',
    '{"rules":["world"]}',
    'http://weir/v1/allows/box',
  ];
  for (const flags of [
    ['--network', NETWORK],
    ['--network', 'host', '--pid', 'host'],
  ])
    assert.match(
      await host.docker('run', '--rm', ...flags, '-v', '/run/weir/weir.sock:/weir.sock', IMAGE, ...post),
      /a process in a container cannot change allows/,
    );
  assert.doesNotMatch(await host.weir('allow', '--list', 'box'), /box/);
  await remove(host, 'box');
});
