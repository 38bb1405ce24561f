import assert from 'node:assert/strict';
import { test } from 'node:test';
import request from 'supertest';
import { HostError, silentLog } from '../../base/core/index.ts';
import { responseSchema, schemaErrors } from '../../base/core/schema.test-support.ts';
import { createRouter } from './router.ts';
import { sampleApi } from './sample.test-support.ts';

import { OPERATIONS } from '../../base/core/index.ts';
const trace = {
  source: { labels: ['id=app2'] },
  destination: { endpoint: 'app1' },
  dports: [{ port: 80, protocol: 'TCP' }],
};
const files = { files: [{ name: 'a.json', text: '[]' }] };

type Method = 'get' | 'put' | 'post' | 'patch' | 'delete';

const audit = { policyAuditMode: 'enable' };
const WEB = {
  name: 'web',
  network: 'app-net',
  port: 80,
  selector: ['role=web'],
  publish: [8080],
  affinity: '10m',
};

type Case = [request: string, want: number | object, body?: unknown];
const refused = (request: string, ...bodies: unknown[]): Case[] => bodies.map((body) => [request, 400, body]);
const AMBIGUOUS = { code: 'ENDPOINT_AMBIGUOUS' };

/** `want` is the status, or a part of the response. */
const CASES: Case[] = [
  ['PATCH /v1/config', { length: 1 }, audit],
  ...refused('PATCH /v1/config', { policyAuditMode: 'on' }, { colour: 'red' }),
  ['GET /v1/endpoints/app1/config', { policyAuditMode: 'disable' }],
  ['PATCH /v1/endpoints/app1/config', audit, audit],
  ['PATCH /v1/endpoints/9/config', 404, audit],
  ['PUT /v1/firewall/mode', { mode: 'audit' }, { mode: 'audit' }],
  ...refused('PUT /v1/firewall/mode', { mode: 'on' }),
  ...refused('PUT /v1/firewall/rule', { entries: ['all:443'] }),
  ['DELETE /v1/firewall/rule?rollbackSeconds=0', 400],
  ...refused('PUT /v1/floating/ranges/edge', { announce: 'arp' }, { addresses: '192.0.2.1', hosts: 'a' }),
  ...refused('POST /v1/networks', { name: '' }, { name: 'x'.repeat(257) }, { name: 'shop', ipv6: 'yes' }),
  ...refused(
    'POST /v1/networks',
    { name: 'shop', options: { 'weir.mtu': 1400 } },
    { name: 'shop', options: 'weir.mtu' },
  ),
  ...refused('PUT /v1/cni', { cniVersion: '0.2.0' }),
  ['GET /v1/kubernetes', { role: 'none' }],
  ...refused(
    'PUT /v1/kubernetes',
    { kubeconfig: 'k' },
    { kubeconfig: '/k', confDir: '/etc/a\nb' },
    { server: 'https://api', token: 't' },
    { kubeconfig: '/k', token: 't' },
    { kubeconfig: '/k', servicesOnly: true, nodeName: 'a' },
  ),
  ...refused('PUT /v1/mesh', { name: 'eu' }),
  ...refused('POST /v1/mesh/peers', { token: 1 }),
  // a client that is not on a Unix socket counts as a container
  ['POST /v1/allows/app1', { code: 'ALLOW_REFUSED' }],
  ['DELETE /v1/allows/app1', { code: 'ALLOW_REFUSED' }],
  ['PUT /v1/block/lists/a', { added: 1 }, '::2'],
  ['PATCH /v1/block/lists/a', { added: 1 }, { add: ['::2'] }],
  ...refused('PATCH /v1/block/lists/a', {}, { add: [], delete: [] }, { add: Array(4097).fill('::2') }),
  ['GET /v1/block/check', 400],
  ...refused('POST /v1/cluster/members', {}),
  ['DELETE /v1/cluster?force=yes', 400],
  ...refused(
    'POST /v1/cluster/backup',
    {},
    { cluster: 'shop', entries: [{ key: 'trust/authority', value: {} }] },
  ),
  ['POST /v1/cluster/backup', { code: 'STORE_VERSION' }, { version: 99, other: 1 }],
  ...refused('POST /v1/sandbox', { allow: '@npm' }),
  ['GET /v1/kvstore', { length: 2 }],
  ['GET /v1/kvstore?prefix=networks/&local=true', { length: 1 }],
  ['GET /v1/kvstore?local=1', 400],
  ['GET /v1/kvstore/watch?local=1', 400],
  ['GET /v1/services', { length: 2 }],
  ['GET /v1/services?name=web&network=app-net', { length: 1 }],
  ['GET /v1/services?project=shop&service=web', { length: 1 }],
  ['GET /v1/services?project=shop&service=db', { length: 0 }],
  ['GET /v1/services?project=other', { length: 0 }],
  ['GET /v1/services?name=', { length: 1 }], // published ports have no name
  ['GET /v1/services/1', { containerName: 'app1' }],
  ['GET /v1/services/9', { code: 'SERVICE_NOT_FOUND' }],
  ...['POST /v1/services', 'PATCH /v1/services'].flatMap((request): Case[] => [
    [request, { length: 1 }, WEB],
    ...refused(request, { ...WEB, colour: 'red' }, { ...WEB, port: '80' }, { network: 'app-net' }),
  ]),
  ['DELETE /v1/services?name=web&port=80', { count: 1 }],
  ['DELETE /v1/services?name=db', { count: 0 }],
  ['DELETE /v1/services', 400],
  ['GET /v1/endpoints', { length: 3 }],
  ['GET /v1/endpoints?labels=id=app1', { length: 1 }],
  ['GET /v1/endpoints?labels=container:id&labels=id=app9', { length: 0 }],
  ['GET /v1/endpoints?labels=', 400],
  ['GET /v1/endpoints?scope=world', 400],
  ['GET /v1/endpoints?scope=cluster', { unavailable: [] }],
  ['GET /v1/endpoints/1', { containerName: 'app1' }],
  ...['app1', 'container-id:c0ffee1', 'c0ffee1', 'c0ffee10'].map((id): Case => [
    `GET /v1/endpoints/${id}`,
    { id: 1 },
  ]),
  ...['app2', 'container-name:app2', 'c0ffee2', 'container-id:c0ffee2'].map((id): Case => [
    `GET /v1/endpoints?id=${id}`,
    { length: 2 },
  ]),
  ['GET /v1/endpoints?id=app9', 404],
  ['GET /v1/endpoints?id=c0ffee', AMBIGUOUS],
  ['GET /v1/endpoints/ipv6:fd00::3', { id: 3 }],
  ['GET /v1/endpoints/app2', AMBIGUOUS],
  ['GET /v1/endpoints/9', { code: 'ENDPOINT_NOT_FOUND' }],
  ['GET /v1/endpoints/__proto__:x', 404],
  ['GET /v1/identities', { length: 2 }],
  ['GET /v1/identities?labels=reserved:host', { length: 1 }],
  ['GET /v1/identities/257', { endpoints: 1 }],
  ['GET /v1/identities/999', 404],
  ['GET /v1/identities/0x1', 400],
  ['GET /v1/policy', { revision: 1 }],
  ['PUT /v1/policy', { revision: 2, count: 1 }, files],
  ['PUT /v1/policy', { revision: 2 }, [{ endpointSelector: {} }]],
  ['PUT /v1/policy', { code: 'POLICY_INVALID' }, [{ wrong: 1 }]],
  ...refused('PUT /v1/policy', { files: [] }, { files: [{ name: 'a' }] }, { ...files, replaceall: true }),
  ['DELETE /v1/policy?labels=name=a', { revision: 3 }],
  ['DELETE /v1/policy?all=true', { count: 1 }],
  ...['', '?all=true&labels=a', '?all=yes'].map((query): Case => [`DELETE /v1/policy${query}`, 400]),
  ['POST /v1/policy/validate', { valid: true }, files],
  ...refused('POST /v1/policy/preview', { ...files, dry: true }),
  ...refused(
    'POST /v1/policy/trace',
    ...[
      ...[{}, { labels: ['a'], endpoint: 'b' }, { labels: [] }, { identity: 0 }, { identity: '300' }],
      ...[{ address: '' }, { colour: 'red' }],
    ].map((source) => ({ ...trace, source })),
    { ...trace, dports: [{ port: 80, protocol: 'tcp' }] },
    ...[{ path: 1 }, { headers: 'A' }, { kafkaApiVersion: -1 }, { url: '/' }].map((request) => ({
      ...trace,
      request,
    })),
  ),
  ['GET /v1/policy/suggestions?seconds=0', 400],
  ['GET /v1/policy/wait?revision=1', { reached: true }],
  ['GET /v1/policy/wait?revision=7&timeoutMs=5', { reached: false }],
  ['GET /v1/policy/wait', 400],
  ['GET /v1/policy/wait?revision=1&revision=2', 400],
  ['GET /v1/bpf/policy?endpoint=app2', { length: 1 }],
  ['GET /v1/bpf/policy?endpoint=app1', { length: 0 }],
  ['GET /v1/bpf/policy?endpoint=container-id:c0ff', AMBIGUOUS],
  ['GET /v1/flows/hosts', { length: 1 }],
  ...refused(
    'POST /v1/flows',
    { last: -1 },
    { colour: 'red' },
    { allow: [{ verdict: ['maybe'] }] },
    { deny: {} },
    [],
  ),
  ...['type=dorp', 'from=0', 'relatedTo=1&relatedTo=x'].map((query): Case => [
    `GET /v1/monitor?${query}`,
    400,
  ]),
];

function expectedStatus(want: Case[1]): number {
  if (typeof want === 'number') return want;
  return 'code' in want ? (String(want.code).endsWith('_NOT_FOUND') ? 404 : 400) : 200;
}

for (const [line, want, body] of CASES) {
  const [method, url] = [line.split(' ')[0]!.toLowerCase() as Method, line.split(' ')[1]!];
  const status = expectedStatus(want);
  test(`${line} ${JSON.stringify(body ?? '').slice(0, 200)} is ${status}`, async () => {
    const client = request(sampleApi().app);
    const response = await client[method](url).send(body as object);
    assert.equal(response.status, status, response.text);
    const [, path] = Object.values(OPERATIONS).find(
      ([each, pattern]) =>
        each === method && new RegExp(`^${pattern.replace('{id}', '[^/]+')}(\\?|$)`).test(url),
    )!;
    assert.deepEqual(schemaErrors(responseSchema(method, path, status), response.body), []);
    for (const [key, value] of Object.entries(want)) assert.deepEqual(response.body[key], value);
  });
}

test('every operation refuses a parameter that it does not have', async () => {
  const { app } = sampleApi();
  for (const [method, path] of Object.values(OPERATIONS)) {
    const { body } = await request(app)[method](`${path.replace('{id}', '1')}?colour=red`);
    assert.match(`${path} ${body.message}`, / unknown parameter "(colour|…)"$/);
  }
});

test('null stands for a missing list, map or flag', async () => {
  const body = { name: 'shop', subnets: null, options: null, ipv6: null };
  await request(sampleApi().app).post('/v1/networks').send(body).expect(200, { name: 'shop' });
});

test("the socket of Docker's users refuses all but its own routes", async () => {
  const app = createRouter(
    { listNetworks: () => [] },
    { log: silentLog, auditLog: { write: () => {} }, isShared: true },
  );
  await request(app).get('/v1/networks').expect(200, []);
  for (const refusal of [request(app).post('/v1/networks'), request(app).get('/v1/status')])
    assert.equal((await refusal.expect(403)).body.code, 'ROOT_ONLY');
});

test('a path may end with a slash, its variable part is decoded, and HEAD is like GET', async () => {
  const { app } = sampleApi();
  const { body } = await request(app).get('/v1/endpoints/app1').expect(200);
  await request(app).get('/v1/endpoints/app%31/').expect(200, body);
  await request(app).head('/v1/endpoints/app1').expect(200);

  for (const path of ['/v1/endpoints//config', '/v1/Endpoints']) await request(app).get(path).expect(404);
});

test('a change is in the audit log, and a refused one is not', async () => {
  const { app, audited } = sampleApi();
  await request(app)
    .patch('/v1/block/lists/a?seconds=0')
    .send({ add: ['::2'] })
    .expect(400);
  await request(app)
    .patch('/v1/block/lists/a?seconds=60')
    .send({ add: ['::2'] })
    .expect(200);
  assert.deepEqual(JSON.parse(JSON.stringify(audited)), [
    { event: 'block.add', list: 'manual', entries: ['::2'], added: 1, removed: 0, seconds: 60 },
  ]);
});

test('options of a container are set on all of its  endpoints', async () => {
  const { app, calls } = sampleApi();
  await request(app).patch('/v1/endpoints/app2/config').send(audit).expect(200);
  assert.deepEqual(
    calls,
    ['e2', 'e3'].map((key) => ['audit', key.padEnd(64, '0')]),
  );
});

test('an import passes all files and the replaceAll option in one call', async () => {
  const state = sampleApi();
  const sent = {
    files: [
      { name: 'a.json', text: '[1]' },
      { name: 'b.json', text: '[2]' },
    ],
    replaceAll: true,
  };
  await request(state.app).put('/v1/policy').send(sent).expect(200);
  assert.deepEqual(state.calls, [['import', sent.files, { replaceAll: true }]]);
});

test('a bare array is passed on as written, including spaces', async () => {
  const state = sampleApi();
  await request(state.app).put('/v1/policy').send('[ {"a":1} ]').expect(200);
  assert.deepEqual(state.calls, [
    ['import', [{ name: 'request', text: '[ {"a":1} ]' }], { replaceAll: false }],
  ]);
});

test('a trace request is passed on unchanged, with or without ports', async () => {
  const state = sampleApi();
  const app = state.app;
  const parties = { source: { identity: 300 }, destination: { address: '192.0.2.1' } };
  for (const body of [trace, parties]) {
    const { status } = await request(app).post('/v1/policy/trace').send(body);
    assert.equal(status, 200);
  }
  const query = { ...parties, dports: [] };
  assert.deepEqual(state.calls.shift(), ['trace', trace]);
  assert.deepEqual(state.calls, [['trace', query]]);
});

for (const { name, thrown, status, code } of [
  { name: 'a missing host feature', thrown: new HostError('NO_BPF', 'no bpf'), status: 503, code: 'NO_BPF' },
  { name: 'a bug', thrown: new TypeError('x is undefined\n  at y'), status: 500, code: 'INTERNAL' },
]) {
  test(`${name} returns ${status} with a one-line message, and the next request succeeds`, async () => {
    const app = sampleApi({ getStatus: () => { throw thrown; } }).app; // oxfmt-ignore
    const response = await request(app).get('/v1/status');
    assert.equal(response.status, status);
    assert.equal(response.body.code, code);
    assert.doesNotMatch(response.body.message, /\n/);
    await request(app).get('/v1/version').expect(200);
  });
}

for (const { name, path, headers, body, status } of [
  { name: 'a body that is not JSON', path: '/v1/policy/trace', headers: {}, body: '{', status: 400 },
  { name: 'an empty body', path: '/v1/policy/trace', headers: {}, body: '', status: 400 },
  {
    name: 'a body that is not UTF-8',
    path: '/v1/policy/trace',
    headers: {},
    body: Buffer.from([0x22, 0xff, 0x22]),
    status: 400,
  },
  {
    name: 'a body that is too large',
    path: '/v1/policy/trace',
    headers: {},
    body: ' '.repeat(65 * 1024),
    status: 413,
  },
  {
    name: 'a compressed body',
    path: '/v1/policy/trace',
    headers: { 'content-encoding': 'gzip' },
    body: '{}',
    status: 415,
  },
  { name: 'an unknown path', path: '/v1/polic', headers: {}, body: '{}', status: 404 },
  { name: 'a path with an invalid escape', path: '/v1/endpoints/%zz', headers: {}, body: '{}', status: 400 },
]) {
  test(`${name} returns ${status} with a one-line message`, async () => {
    const app = sampleApi().app;
    const response = await request(app)
      .post(path)
      .set(headers)
      .serialize((value) => value as string)
      .send(body as string);
    assert.equal(response.status, status, response.text);
    assert.match(response.body.message, /^.+$/);
  });
}
