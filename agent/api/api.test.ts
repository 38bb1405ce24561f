import assert from 'node:assert/strict';
import { test } from 'node:test';
import request from 'supertest';
import { HostError, silentLog } from '../../base/core/index.ts';
import { createApi } from './api.ts';
import { FIREWALL_CASES } from './firewall.test-support.ts';
import { FLOATING_CASES } from './floating.test-support.ts';
import { KUBERNETES_CASES } from './kubernetes.test-support.ts';
import { MESH_CASES } from './mesh.test-support.ts';
import { NETWORK_CASES } from './networks.test-support.ts';
import { sampleState } from './sample.test-support.ts';
import type { AgentState } from './state.ts';
import { describedRoutes, responseSchema, routesOf, schemaErrors } from './schema.test-support.ts';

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

/** One request per response of the API. `want` is a part of the expected response. */
const CASES: { method: Method; path: string; url?: string; body?: object; status?: number; want?: object }[] =
  [
    { method: 'get', path: '/v1/status', want: { state: 'ok' } },
    { method: 'get', path: '/v1/version' },
    { method: 'get', path: '/v1/config' },
    { method: 'patch', path: '/v1/config', body: audit, want: { length: 1 } },
    { method: 'patch', path: '/v1/config', body: { policyAuditMode: 'on' }, status: 400 },
    { method: 'patch', path: '/v1/config', body: { colour: 'red' }, status: 400 },
    ...(['get', 'patch'] as const).map((method) => ({
      ...{ method, path: '/v1/endpoints/{id}/config', url: '/v1/endpoints/app1/config' },
      ...(method === 'patch' && { body: audit }),
      want: { policyAuditMode: method === 'patch' ? 'enable' : 'disable' },
    })),
    {
      method: 'patch',
      path: '/v1/endpoints/{id}/config',
      url: '/v1/endpoints/9/config',
      body: audit,
      status: 404,
    },
    ...FIREWALL_CASES,
    ...FLOATING_CASES,
    ...NETWORK_CASES,
    ...KUBERNETES_CASES,
    ...MESH_CASES,
    { method: 'get', path: '/v1/presets' },
    { method: 'get', path: '/v1/presets/{id}', url: '/v1/presets/npm' },
    { method: 'get', path: '/v1/secrets' },
    { method: 'put', path: '/v1/secrets/{id}', url: '/v1/secrets/openai', body: { value: 'x' } },
    { method: 'delete', path: '/v1/secrets/{id}', url: '/v1/secrets/openai' },
    ...['/v1/allows', '/v1/allows/{id}'].map((path) => ({ method: 'get' as const, path })),
    // a client that is not on a Unix socket counts as a container
    ...(['post', 'delete'] as const).map((method) => ({ method, path: '/v1/allows/{id}', status: 400 })),
    ...['/v1/block/lists', '/v1/block/lists/{id}'].map((path) => ({ method: 'get' as const, path })),
    ...(['put', 'patch', 'delete'] as const).map((method) => ({
      method,
      path: '/v1/block/lists/{id}',
      body: { add: ['::2'] },
    })),
    { method: 'get', path: '/v1/block/check', url: '/v1/block/check?address=203.0.113.7' },
    ...['/v1/networks', '/v1/ipam', '/v1/nodes'].map((path) => ({ method: 'get' as const, path })),
    { method: 'get', path: '/v1/health' },
    { method: 'get', path: '/v1/ips' },
    { method: 'get', path: '/v1/names' },
    { method: 'post', path: '/v1/cluster' },
    { method: 'delete', path: '/v1/cluster' },
    { method: 'post', path: '/v1/cluster/members', body: { token: 'weir1-abc' }, want: { name: 'shop' } },
    { method: 'post', path: '/v1/cluster/members', body: {}, status: 400 },
    { method: 'post', path: '/v1/cluster/recovery', want: { formerHosts: ['host1'] } },
    { method: 'post', path: '/v1/cluster/tokens' },
    { method: 'get', path: '/v1/cluster/encryption', want: { state: 'off' } },
    { method: 'post', path: '/v1/cluster/encryption', want: { state: 'starting' } },
    { method: 'delete', path: '/v1/cluster/encryption', want: { state: 'stopping' } },
    { method: 'post', path: '/v1/cluster/encryption/keys', want: { state: 'rotating' } },
    { method: 'get', path: '/v1/cluster', want: { name: 'shop' } },
    { method: 'delete', path: '/v1/cluster', url: '/v1/cluster?force=yes', status: 400 },
    { method: 'delete', path: '/v1/cluster/members/{id}', url: '/v1/cluster/members/host3' },
    { method: 'get', path: '/v1/cluster/backup', want: { cluster: 'shop' } },
    {
      ...{ method: 'post', path: '/v1/cluster/backup' },
      body: { cluster: 'shop', entries: [{ key: 'networks/shop', value: {} }] },
    },
    ...[{}, { cluster: 'shop', entries: [{ key: 'trust/authority', value: {} }] }].map((body) => {
      return { method: 'post' as const, path: '/v1/cluster/backup', body, status: 400 };
    }),
    ...(['get', 'post'] as const).map((method) => ({ method, path: '/v1/ca' })),
    { method: 'post', path: '/v1/sandbox', body: { allow: ['@npm'], proxies: { https_proxy: '' } } },
    { method: 'post', path: '/v1/sandbox', body: { allow: '@npm' }, status: 400 },
    { method: 'get', path: '/v1/kvstore', want: { length: 2 } },
    {
      method: 'get',
      path: '/v1/kvstore',
      url: '/v1/kvstore?prefix=networks/&local=true',
      want: { length: 1 },
    },
    { method: 'get', path: '/v1/kvstore', url: '/v1/kvstore?local=1', status: 400 },
    { method: 'get', path: '/v1/kvstore/watch', url: '/v1/kvstore/watch?local=1', status: 400 },
    { method: 'get', path: '/v1/services', want: { length: 2 } },
    {
      method: 'get',
      path: '/v1/services',
      url: '/v1/services?name=web&network=app-net',
      want: { length: 1 },
    },
    ...(['post', 'patch'] as const).flatMap((method) => [
      { method, path: '/v1/services', body: WEB, want: { length: 1 } },
      { method, path: '/v1/services', body: { ...WEB, colour: 'red' }, status: 400 },
      { method, path: '/v1/services', body: { ...WEB, port: '80' }, status: 400 },
      { method, path: '/v1/services', body: { network: 'app-net' }, status: 400 },
    ]),
    { method: 'delete', path: '/v1/services', url: '/v1/services?name=web&port=80', want: { count: 1 } },
    { method: 'delete', path: '/v1/services', url: '/v1/services?name=db', want: { count: 0 } },
    { method: 'delete', path: '/v1/services', status: 400 },
    {
      method: 'get',
      path: '/v1/services',
      url: '/v1/services?project=shop&service=web',
      want: { length: 1 },
    },
    { method: 'get', path: '/v1/services', url: '/v1/services?project=shop&service=db', want: { length: 0 } },
    { method: 'get', path: '/v1/services', url: '/v1/services?project=other', want: { length: 0 } },
    { method: 'get', path: '/v1/services/{id}', url: '/v1/services/1', want: { containerName: 'app1' } },
    {
      method: 'get',
      path: '/v1/services/{id}',
      url: '/v1/services/9',
      status: 404,
      want: { code: 'SERVICE_NOT_FOUND' },
    },
    { method: 'get', path: '/v1/endpoints', want: { length: 3 } },
    { method: 'get', path: '/v1/endpoints', url: '/v1/endpoints?labels=id=app1', want: { length: 1 } },
    {
      method: 'get',
      path: '/v1/endpoints',
      url: '/v1/endpoints?labels=container:id&labels=id=app9',
      want: { length: 0 },
    },
    { method: 'get', path: '/v1/endpoints', url: '/v1/endpoints?labels=', status: 400 },
    { method: 'get', path: '/v1/endpoints', url: '/v1/endpoints?colour=red', status: 400 },
    { method: 'get', path: '/v1/endpoints/{id}', url: '/v1/endpoints/1', want: { containerName: 'app1' } },
    { method: 'get', path: '/v1/endpoints/{id}', url: '/v1/endpoints/app1', want: { id: 1 } },
    ...['container-id:c0ffee1', 'c0ffee1', 'c0ffee10'].map((id) => {
      return {
        method: 'get' as const,
        path: '/v1/endpoints/{id}',
        url: `/v1/endpoints/${id}`,
        want: { id: 1 },
      };
    }),
    ...['app2', 'container-name:app2', 'c0ffee2', 'container-id:c0ffee2'].map((id) => {
      const url = `/v1/endpoints?id=${id}`;
      return { method: 'get' as const, path: '/v1/endpoints', url, want: { length: 2 } };
    }),
    { method: 'get', path: '/v1/endpoints', url: '/v1/endpoints?id=app9', status: 404 },
    {
      method: 'get',
      path: '/v1/endpoints',
      url: '/v1/endpoints?id=c0ffee',
      status: 400,
      want: { code: 'ENDPOINT_AMBIGUOUS' },
    },
    { method: 'get', path: '/v1/endpoints/{id}', url: '/v1/endpoints/ipv6:fd00::3', want: { id: 3 } },
    {
      method: 'get',
      path: '/v1/endpoints/{id}',
      url: '/v1/endpoints/app2',
      status: 400,
      want: { code: 'ENDPOINT_AMBIGUOUS' },
    },
    {
      method: 'get',
      path: '/v1/endpoints/{id}',
      url: '/v1/endpoints/9',
      status: 404,
      want: { code: 'ENDPOINT_NOT_FOUND' },
    },
    { method: 'get', path: '/v1/endpoints/{id}', url: '/v1/endpoints/__proto__:x', status: 404 },
    { method: 'get', path: '/v1/identities', want: { length: 2 } },
    {
      method: 'get',
      path: '/v1/identities',
      url: '/v1/identities?labels=reserved:host',
      want: { length: 1 },
    },
    { method: 'get', path: '/v1/identities/{id}', url: '/v1/identities/257', want: { endpoints: 1 } },
    { method: 'get', path: '/v1/identities/{id}', url: '/v1/identities/999', status: 404 },
    { method: 'get', path: '/v1/identities/{id}', url: '/v1/identities/0x1', status: 400 },
    { method: 'get', path: '/v1/policy', want: { revision: 1 } },
    { method: 'put', path: '/v1/policy', body: files, want: { revision: 2, count: 1 } },
    { method: 'put', path: '/v1/policy', body: [{ endpointSelector: {} }], want: { revision: 2 } },
    {
      method: 'put',
      path: '/v1/policy',
      body: [{ wrong: 1 }],
      status: 400,
      want: { code: 'POLICY_INVALID' },
    },
    { method: 'put', path: '/v1/policy', body: { files: [] }, status: 400 },
    { method: 'put', path: '/v1/policy', body: { files: [{ name: 'a' }] }, status: 400 },
    { method: 'put', path: '/v1/policy', body: { ...files, replaceall: true }, status: 400 },
    { method: 'delete', path: '/v1/policy', url: '/v1/policy?labels=name=a', want: { revision: 3 } },
    { method: 'delete', path: '/v1/policy', url: '/v1/policy?all=true', want: { count: 1 } },
    { method: 'delete', path: '/v1/policy', status: 400 },
    { method: 'delete', path: '/v1/policy', url: '/v1/policy?all=true&labels=a', status: 400 },
    { method: 'delete', path: '/v1/policy', url: '/v1/policy?all=yes', status: 400 },
    { method: 'post', path: '/v1/policy/validate', body: files, want: { valid: true } },
    { method: 'post', path: '/v1/policy/preview', body: files, want: { revision: 1 } },
    { method: 'post', path: '/v1/policy/preview', body: { ...files, dry: true }, status: 400 },
    { method: 'post', path: '/v1/policy/trace', body: trace, want: { verdict: 'allowed' } },
    ...[
      ...[{}, { labels: ['a'], endpoint: 'b' }, { labels: [] }, { identity: 0 }, { identity: '300' }],
      ...[{ address: '' }, { colour: 'red' }],
    ].map((source) => {
      const body = { ...trace, source };
      return { method: 'post' as const, path: '/v1/policy/trace', body, status: 400 };
    }),
    {
      method: 'post',
      path: '/v1/policy/trace',
      body: { ...trace, dports: [{ port: 80, protocol: 'tcp' }] },
      status: 400,
    },
    {
      method: 'post',
      path: '/v1/policy/trace',
      body: { ...trace, request: { path: '/', headers: ['A: 1'] } },
    },
    ...[{ path: 1 }, { headers: 'A' }, { kafkaApiVersion: -1 }, { url: '/' }].map((request) => {
      return { method: 'post' as const, path: '/v1/policy/trace', body: { ...trace, request }, status: 400 };
    }),
    { method: 'get', path: '/v1/policy/suggestions/coverage', want: { length: 1 } },
    { method: 'get', path: '/v1/policy/suggestions', want: { length: 1 } },
    { method: 'get', path: '/v1/policy/suggestions/host', want: { name: 'one' } },
    {
      method: 'get',
      path: '/v1/policy/suggestions',
      url: '/v1/policy/suggestions?seconds=0',
      status: 400,
    },
    { method: 'get', path: '/v1/policy/wait', url: '/v1/policy/wait?revision=1', want: { reached: true } },
    {
      method: 'get',
      path: '/v1/policy/wait',
      url: '/v1/policy/wait?revision=7&timeoutMs=5',
      want: { reached: false },
    },
    { method: 'get', path: '/v1/policy/wait', url: '/v1/policy/wait', status: 400 },
    { method: 'get', path: '/v1/policy/wait', url: '/v1/policy/wait?revision=1&revision=2', status: 400 },
    { method: 'get', path: '/v1/bpf/policy' },
    { method: 'get', path: '/v1/bpf/policy', url: '/v1/bpf/policy?endpoint=app2', want: { length: 1 } },
    {
      method: 'get',
      path: '/v1/bpf/policy',
      url: '/v1/bpf/policy?endpoint=container-id:c0ff',
      status: 400,
      want: { code: 'ENDPOINT_AMBIGUOUS' },
    },
    { method: 'get', path: '/v1/bpf/ct' },
    { method: 'get', path: '/v1/bpf/ipcache' },
    { method: 'get', path: '/v1/bpf/endpoint' },
    { method: 'get', path: '/v1/bpf/lb' },
    { method: 'get', path: '/v1/bpf/metrics' },
    { method: 'get', path: '/v1/metrics' },
    { method: 'get', path: '/v1/connections', want: { unavailable: [] } },
    { method: 'get', path: '/v1/history', want: { unavailable: [] } },
    { method: 'get', path: '/v1/flows/hosts', want: { length: 1 } },
    ...[{ last: -1 }, { colour: 'red' }, { allow: [{ verdict: ['maybe'] }] }, { deny: {} }, []].map(
      (body) => {
        return { method: 'post' as const, path: '/v1/flows', body, status: 400 };
      },
    ),
    { method: 'get', path: '/v1/monitor', url: '/v1/monitor?type=dorp', status: 400 },
    { method: 'get', path: '/v1/monitor', url: '/v1/monitor?from=0', status: 400 },
    { method: 'get', path: '/v1/monitor', url: '/v1/monitor?relatedTo=1&relatedTo=x', status: 400 },
  ];

test('the routes of the app match the paths of openapi.yaml', () => {
  assert.deepEqual(
    routesOf(createApi(sampleState(), { log: silentLog })).toSorted(),
    describedRoutes().toSorted(),
  );
});

test('the cases below cover every route', () => {
  const covered = new Set(CASES.map(({ method, path }) => `${method.toUpperCase()} ${path}`));
  assert.deepEqual([...covered].toSorted(), describedRoutes().toSorted());
});

for (const { method, path, url = path, body, status = 200, want = {} } of CASES) {
  test(`${method.toUpperCase()} ${url}${body === undefined ? '' : ` ${JSON.stringify(body)}`} is ${status}`, async () => {
    const app = request(createApi(sampleState(), { log: silentLog }));
    const response = await app[method](url).send(body);
    assert.equal(response.status, status, response.text);
    assert.deepEqual(schemaErrors(responseSchema(method, path, status), response.body), []);
    for (const [key, value] of Object.entries(want)) assert.deepEqual(response.body[key], value);
  });
}

test('options of a container are set on all of its endpoints in one call', async () => {
  const calls: string[][] = [];
  const setEndpointOptions: AgentState['setEndpointOptions'] = (keys, options) => {
    calls.push(keys);
    return options;
  };
  const app = createApi(sampleState({ setEndpointOptions }), { log: silentLog });
  await request(app).patch('/v1/endpoints/app2/config').send(audit).expect(200);
  assert.deepEqual(calls, [['e2'.padEnd(64, '0'), 'e3'.padEnd(64, '0')]]);
});

test('an import passes all files and the replaceAll option in one call', async () => {
  const state = sampleState();
  const sent = {
    files: [
      { name: 'a.json', text: '[1]' },
      { name: 'b.json', text: '[2]' },
    ],
    replaceAll: true,
  };
  await request(createApi(state, { log: silentLog }))
    .put('/v1/policy')
    .send(sent)
    .expect(200);
  assert.deepEqual(state.calls, [['import', sent.files, { replaceAll: true }]]);
});

test('a bare array is passed on as written, including spaces', async () => {
  const state = sampleState();
  await request(createApi(state, { log: silentLog }))
    .put('/v1/policy')
    .send('[ {"a":1} ]')
    .expect(200);
  assert.deepEqual(state.calls, [
    ['import', [{ name: 'request', text: '[ {"a":1} ]' }], { replaceAll: false }],
  ]);
});

test('a trace request is passed on unchanged, with or without ports', async () => {
  const state = sampleState();
  const app = createApi(state, { log: silentLog });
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
    const app = createApi(sampleState({ status: () => { throw thrown; } }), { log: silentLog }); // oxfmt-ignore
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
    const app = createApi(sampleState(), { log: silentLog });
    const response = await request(app)
      .post(path)
      .set(headers)
      .serialize((value) => value as string)
      .send(body as string);
    assert.equal(response.status, status, response.text);
    assert.match(response.body.message, /^.+$/);
  });
}
