import assert from 'node:assert/strict';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { ownLabels } from '../labels/own-labels.test-support.ts';
import { DockerClient, type DockerEvent } from './docker-client.ts';

type Handler = (request: IncomingMessage, response: ServerResponse) => void;

/** Starts a Docker API on its own socket. `requests` contains the requested URLs. */
async function fakeApi(handler: Handler, mode: 'count' | 'ignore' = 'count') {
  const socketPath = join(temporaryFolder(), 'docker.sock');
  const requests: string[] = [];
  const server: Server = createServer((request, response) => {
    requests.push(decodeURIComponent(request.url ?? ''));
    handler(request, response);
  });
  await new Promise<void>((resolve) => server.listen(socketPath, resolve));
  return {
    client: new DockerClient({ socketPath, labels: ownLabels({ mode }) }),
    requests,
    server,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      if (server.listening) await new Promise((resolve) => server.close(resolve));
    },
  };
}

function send(response: ServerResponse, body: unknown, status = 200): void {
  response.writeHead(status, { 'Content-Type': 'application/json' }).end(JSON.stringify(body));
}

const forever = (): AbortSignal => new AbortController().signal;
const container = {
  Id: 'c0ffee',
  Names: ['/web.1'],
  Labels: { id: 'web' },
  NetworkSettings: { Networks: { app: {}, none: {} } },
};

test('during Join, finds the container by the name of its endpoint', async () => {
  await using api = await fakeApi(({ url = '' }, response) => {
    const Containers = {
      other: { Name: 'db', EndpointID: 'e1' },
      'ep-e2': { Name: 'web.1', EndpointID: 'e2' },
    };
    if (url.startsWith('/networks/')) send(response, { Id: 'n', Name: 'app', Containers });
    else send(response, [{ ...container, Id: 'other', Names: ['/web11'] }, container]);
  });
  assert.deepEqual(await api.client.identify('n', 'e2', forever()), {
    networkName: 'app',
    container: { id: 'c0ffee', name: 'web.1', labels: { id: 'web' }, networks: ['app'] },
  });
  assert.deepEqual(api.requests, [
    '/networks/n',
    '/containers/json?all=true&filters={"name":["^/web\\\\.1$"]}',
  ]);
});

test('after the start, finds the container by its id', async () => {
  await using api = await fakeApi(({ url = '' }, response) => {
    const Containers = { c0ffee: { Name: 'web.1', EndpointID: 'e2' } };
    if (url.startsWith('/networks/')) send(response, { Id: 'n', Name: 'app', Containers });
    else send(response, [container]);
  });
  assert.equal((await api.client.identify('n', 'e2', forever()))?.container.id, 'c0ffee');
  assert.match(api.requests[1] ?? '', /filters=\{"id":\["c0ffee"\]\}/);
});

test('ignores labels of the image if configured', async () => {
  const labelled = { ...container, ImageID: 'sha256:feed', Labels: { id: 'web', role: 'admin' } };
  await using api = await fakeApi(({ url = '' }, response) => {
    const Containers = { 'ep-e2': { Name: 'web.1', EndpointID: 'e2' } };
    if (url.startsWith('/networks/')) send(response, { Id: 'n', Name: 'app', Containers });
    else if (url.startsWith('/images/')) send(response, { Config: { Labels: { role: 'admin' } } });
    else send(response, [labelled]);
  }, 'ignore');
  const found = await api.client.identify('n', 'e2', forever());
  assert.deepEqual(found?.container.labels, { id: 'web' });
  assert.equal(api.requests[2], '/images/sha256:feed/json');
});

test('warns about labels for weir that are ignored because the image was removed', async () => {
  const labelled = { ...container, ImageID: 'sha256:feed', Labels: { id: 'web', 'weir.service': 'web:80' } };
  await using api = await fakeApi(({ url = '' }, response) => {
    const Containers = { 'ep-e2': { Name: 'web.1', EndpointID: 'e2' } };
    if (url.startsWith('/networks/')) send(response, { Id: 'n', Name: 'app', Containers });
    else if (url.startsWith('/images/')) send(response, { message: 'no such image' }, 404);
    else send(response, [labelled]);
  });
  const found = await api.client.identify('n', 'e2', forever());
  assert.deepEqual(
    [found?.container.labels, found?.container.ignoredLabels],
    [{ id: 'web' }, ['weir.service']],
  );
});

test("rejects if the container's image does not exist", async () => {
  await using api = await fakeApi(({ url = '' }, response) => {
    const Containers = { 'ep-e2': { Name: 'web.1', EndpointID: 'e2' } };
    if (url.startsWith('/networks/')) send(response, { Id: 'n', Name: 'app', Containers });
    else if (url.startsWith('/images/')) send(response, { message: 'no such image' }, 404);
    else send(response, [container]);
  }, 'ignore');
  await assert.rejects(api.client.identify('n', 'e2', forever()), { code: 'IMAGE_UNKNOWN' });
});

test('returns undefined for an unknown network, endpoint or container', async () => {
  await using api = await fakeApi(({ url = '' }, response) => {
    if (url.startsWith('/networks/gone')) send(response, { message: 'no such network' }, 404);
    else if (url.startsWith('/networks/empty')) send(response, { Id: 'empty', Name: 'app' });
    else if (url.startsWith('/networks/'))
      send(response, { Id: 'n', Name: 'app', Containers: { 'ep-e2': { Name: 'web' } } });
    else send(response, []);
  });
  assert.equal(await api.client.identify('gone', 'e2', forever()), undefined);
  assert.equal(await api.client.endpoints('gone', forever()), undefined);
  assert.equal(await api.client.identify('empty', 'e2', forever()), undefined);
  assert.equal(await api.client.identify('n', 'e2', forever()), undefined);
});

test('aborts the request and rejects when the signal aborts', async () => {
  let closed: Promise<unknown> | undefined;
  const limit = new AbortController();
  await using api = await fakeApi((request) => {
    closed = new Promise((resolve) => request.socket.once('close', resolve));
    limit.abort(new Error('no answer within 20 ms'));
  });
  const request = api.client.identify('n', 'e2', limit.signal);
  await assert.rejects(request, {
    code: 'DOCKER_UNREACHABLE',
    retryable: true,
    message: /no answer within 20 ms/,
  });
  await closed;
});

test('rejects on abort after an incomplete response', async () => {
  await using api = await fakeApi((_request, response) => {
    response.writeHead(200, { 'Content-Length': '100' }).write('{"Name":');
    setTimeout(() => response.destroy(), 10);
  });
  const limit = new AbortController();
  setTimeout(() => limit.abort(), 100);
  await assert.rejects(api.client.networks(limit.signal), { code: 'DOCKER_UNREACHABLE' });
});

test("includes Docker's error message", async () => {
  await using api = await fakeApi((_request, response) => send(response, { message: 'internal error' }, 500));
  await assert.rejects(api.client.networks(forever()), {
    code: 'DOCKER_UNREACHABLE',
    message: /internal error/,
  });
});

test('includes the path of a missing socket in the hint', async () => {
  const client = new DockerClient({ socketPath: '/nonexistent/docker.sock', labels: ownLabels() });
  await assert.rejects(client.networks(forever()), {
    code: 'DOCKER_UNREACHABLE',
    hint: /\/nonexistent\/docker\.sock/,
  });
  await assert.rejects(client.networks(AbortSignal.abort()), { code: 'DOCKER_UNREACHABLE' });
});

test('emits events one by one, even if they arrive in fragments, until the stream ends', async () => {
  const event = (id: string): string =>
    `${JSON.stringify({ Type: 'network', Action: 'create', Actor: { ID: id, Attributes: { name: id } } })}\n`;
  await using api = await fakeApi((_request, response) => {
    const text = event('one') + event('two');
    response.writeHead(200).write(text.slice(0, 20));
    setTimeout(() => response.end(text.slice(20)), 10);
  });
  const seen: DockerEvent[] = [];
  let opened = 0;
  await api.client.watch(
    () => opened++,
    (item) => seen.push(item),
    forever(),
  );
  assert.equal(opened, 1);
  assert.deepEqual(
    seen.map(({ id, action, attributes }) => [id, action, attributes['name']]),
    [
      ['one', 'create', 'one'],
      ['two', 'create', 'two'],
    ],
  );
  assert.match(api.requests[0] ?? '', /^\/events\?filters=\{"type":\["container","network"\]/);
});

test("stops watching when the signal aborts or Docker's socket is removed", async () => {
  await using api = await fakeApi((_request, response) => response.writeHead(200).flushHeaders());
  const limit = new AbortController();
  const aborted = api.client.watch(
    () => limit.abort(),
    () => undefined,
    limit.signal,
  );
  await assert.rejects(aborted);
  const closing = new Promise((resolve) => api.server.once('close', resolve));
  const watching = api.client.watch(
    () => api.server.close(),
    () => undefined,
    forever(),
  );
  await assert.rejects(watching);
  await closing;
});

test('reports a container as locked if Docker answers later requests first', async () => {
  let isLocked = true;
  await using api = await fakeApi(({ url = '' }, response) => {
    if (url.startsWith('/events')) response.writeHead(200).flushHeaders();
    else if (!url.startsWith('/containers/c0ffee/')) send(response, []);
    else if (!isLocked) send(response, container);
  });
  assert.equal(await api.client.isLocked('c0ffee'), true);
  assert.deepEqual(api.requests, [], 'no request while dockerd starts');
  const limit = new AbortController();
  let watching: Promise<void> | undefined;
  await new Promise<void>((resolve) => {
    watching = api.client.watch(resolve, () => undefined, limit.signal);
  });
  assert.equal(await api.client.isLocked('c0ffee'), true);
  isLocked = false;
  assert.equal(await api.client.isLocked('c0ffee'), false);
  limit.abort();
  await assert.rejects(async () => watching);
  assert.equal(api.client.isWatching, false);
});

test('returns the virtual addresses of swarm services, and the endpoints of their tasks', async () => {
  const Services = {
    web: { VIP: '10.0.0.2', Tasks: [{ EndpointID: 'e1' }, { EndpointID: 'e2' }] },
    'with dnsrr': { VIP: '', Tasks: [{ EndpointID: 'e3' }] },
  };
  await using api = await fakeApi(({ url = '' }, response) =>
    send(response, { Id: 'n', Name: 'app', Services: url.includes('/n?') ? Services : null }),
  );
  assert.deepEqual(await api.client.swarmServices('n', forever()), [
    { name: 'web', addresses: ['10.0.0.2'], endpoints: ['e1', 'e2'] },
    { name: 'with dnsrr', addresses: [], endpoints: ['e3'] },
  ]);
  assert.deepEqual(await api.client.swarmServices('without tasks', forever()), []);
  assert.equal(api.requests[0], '/networks/n?verbose=true');
});

test("an endpoint on a swarm's gateway network does not name its container", async () => {
  await using api = await fakeApi(({ url = '' }, response) => {
    const Containers = { c0ffee: { Name: 'gateway_0123456789ab', EndpointID: 'e1' } };
    send(
      response,
      url.startsWith('/networks/') ? { Id: 'n', Name: 'docker_gwbridge', Containers } : [container],
    );
  });
  assert.equal((await api.client.endpoints('n', forever()))?.[0]?.containerName, '');
  assert.equal((await api.client.identify('n', 'e1', forever()))?.container.name, 'web.1');
});
