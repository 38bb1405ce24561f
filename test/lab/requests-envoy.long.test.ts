/** Tests Envoy with real containers, and the change from one engine to the other. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { connect } from 'node:tls';
import type { api } from '../../base/core/index.ts';
import { openServer } from '../../base/kernel/index.ts';
import { envoyProgram } from '../support/peers.ts';
import { callApi, setPolicy } from './api.ts';
import { type Dual, IMAGE, importLabImage, startDual } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { type LabHost, WEIR } from './host.ts';
import { lab } from './lab-test.ts';
import { until } from './run.ts';
import { Client, dial, inside, Mirror, type Place, placeOf } from './sockets.ts';

const ENVOY = ['--proxy-engine', 'envoy', '--envoy-path', envoyProgram()];
const [PORT, TLS_PORT] = [8000, 8443];
const DENIED = '403 Access denied';
const INSIDE = 'weir.egress=api.example:443 GET /';

async function container(host: LabHost, name: string): Promise<Place & Dual> {
  const addresses = await startDual(host, name, { network: 'shop', labels: [`app=${name}`] });
  return { pid: (await placeOf(host, name)).pid, ...addresses };
}

function policy(path: string, name: string, ...more: object[]): unknown[] {
  const toPorts = [
    { ports: [{ port: PORT }], rules: { http: [{ method: 'GET', path }, ...more] } },
    { ports: [{ port: TLS_PORT, protocol: 'TCP' }], serverNames: [name] },
  ];
  return [{ endpointSelector: { matchLabels: { app: 'web' } }, ingress: [{ toPorts }] }];
}

/** Returns the name and ID of each proxy that runs. */
function proxies(host: LabHost): string[] {
  const folder = `/proc/${host.machine.pid}/root/run/weir/proxy`;
  return readdirSync(folder)
    .flatMap((engine) => readdirSync(`${folder}/${engine}`).filter((name) => name.endsWith('.pid')))
    .map((name) => Number.parseInt(name, 10))
    .map((pid) => `${readFileSync(`/proc/${pid}/comm`, 'utf8').trim()} ${pid}`);
}

async function restart(host: LabHost, flags: string[]): Promise<api.Component> {
  await host.killAgent();
  await host.agent(flags);
  return (await callApi<api.Status>(host, '/v1/status')).components['requests']!;
}

async function refusal(host: LabHost, label: string): Promise<string> {
  return (await host.attemptDocker('run', '--rm', '--network', 'shop', '-l', label, IMAGE, 'true')).stderr;
}

/** Changes rules and restarts the agent under open connections. */
async function checkChanges(host: LabHost, app: Place & Dual, web: Place & Dual): Promise<void> {
  const arrived: string[] = [];
  const server = createServer((socket) =>
    socket.on('error', () => {}).on('data', (bytes) => arrived.push(String(bytes))),
  );
  server.listen({ fd: inside(web, () => openServer(web.ipv4, TLS_PORT, 'TCP')) }).unref();
  const hello = (servername: string) => {
    const socket = dial(app, web.ipv4, TLS_PORT);
    return connect({ socket, servername })
      .on('error', () => {})
      .unref();
  };
  const has = (name: string) => async () => arrived.some((text) => text.includes(name));
  using client = new Client(app, web.ipv4, PORT);
  assert.equal(await client.get('/public/a'), `200 ${app.ipv4}`);
  const [open, running] = [hello('a.example'), proxies(host)];
  await until('the allowed handshake', has('a.example'));
  await host.killAgent();
  assert.deepEqual([await client.get('/public/a'), await client.get('/other')], [`200 ${app.ipv4}`, DENIED]);
  await host.agent(ENVOY);
  await setPolicy(host, policy('/other', 'b.example'));
  assert.deepEqual([await client.get('/public/a'), await client.get('/other')], [DENIED, `200 ${app.ipv4}`]);
  arrived.length = 0;
  const [refused, allowed] = [hello('a.example'), hello('b.example')];
  await until('the new name passes', has('b.example'));
  await until('the former name is refused', async () => refused.destroyed);
  assert.deepEqual([await has('a.example')(), open.destroyed, proxies(host)], [false, false, running]);
  for (const socket of [open, allowed]) socket.destroy();
  server.close();
}

lab({ name: 'requests-envoy' }, async (host) => {
  await importLabImage(host);
  await host.agent();
  await host.docker('network', 'create', ...DRIVERS, '--ipv6', 'shop');
}).test('Envoy takes over from HAProxy, enforces or refuses each rule, and gives way again', async (host) => {
  const [app, web] = [await container(host, 'app'), await container(host, 'web')];
  using mirror = new Mirror(web, PORT);
  const check = async (engine: RegExp, keyed: string): Promise<void> => {
    for (const family of ['ipv4', 'ipv6'] as const) {
      using client = new Client(app, web[family], PORT);
      assert.equal(await client.get('/public/a', 300_000), `200 ${app[family]}`);
      assert.deepEqual(
        [await client.get('/secret'), (await client.get('/keyed')).slice(0, 3)],
        [DENIED, keyed],
      );
    }
    assert.match(proxies(host).join(), engine);
  };
  const keyed = { path: '/keyed', headerMatches: [{ name: 'X-Key', value: 'a', mismatch: 'REPLACE' }] };
  await setPolicy(host, policy('/public/.*', 'a.example', keyed));
  await check(/^haproxy \d+$/, '200');

  const { state, message } = await restart(host, ENVOY);
  assert.match(`${state}: ${message}`, /^warning: proxy-engine envoy does not support mismatch: REPLACE/);
  const monitor = host.machine.background([WEIR, 'monitor', '--type', 'l7']);
  let lines = '';
  monitor.stdout!.on('data', (chunk) => (lines += chunk));
  await until('the monitor reports a request', async () => {
    await check(/^envoy \d+$/, '403');
    return /app.*web.*GET.*\/secret/.test(lines);
  });
  monitor.kill();
  await assert.rejects(setPolicy(host, policy('/', 'a.example', keyed)), /PROXY_UNSUPPORTED/);
  assert.match(
    await refusal(host, INSIDE),
    /proxy-engine envoy does not support rules and secrets inside TLS/,
  );
  await host.attempt([WEIR, 'secret', 'set', 'key', '--for', 'api.example', '--header', 'X-Key: {}'], {
    input: 'value',
  });
  assert.match(await refusal(host, 'weir.secrets=key'), /weir.secrets.*envoy does not support/);
  await checkChanges(host, app, web);

  assert.equal((await restart(host, [])).state, 'ok');
  await setPolicy(host, policy('/public/.*', 'a.example', keyed));
  await check(/^haproxy \d+$/, '200');

  const missing = await restart(host, [...ENVOY.slice(0, -1), '/usr/bin/no-envoy']);
  assert.match(missing.message, /connections are dropped: .*no-envoy is not a file; install Envoy/);
  assert.ok(!mirror.seen.includes('/secret'));
});
