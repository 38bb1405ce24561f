/** Tests that `weir.egress-deny` holds at the ports that weir forwards to containers, and that traces say the same. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { IMAGE, reaches, remove, start } from './containers.ts';
import { isDropped } from './denials.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';
import { runSandbox, untilRelayed } from './sandbox-lab.ts';
import { scene } from './scene.ts';

const HOST = '172.17.0.1';
let service = '';

const { test } = scene('l7', async (host) => {
  await host.docker('network', 'create', ...DRIVERS, 'shop');
  const flags = ['81:81', '2222:81', '2223:81', '8080:80', '8443:81'].flatMap((ports) => [
    '--publish',
    ports,
  ]);
  await start(host, 'site', { network: 'shop', labels: ['weir.service=git:2222:81', 'app=site'], flags });
  const labels = ['weir.ingress=client:81 GET /'];
  await start(host, 'strict', { network: 'shop', labels, flags: ['--publish', '80:81'] });
  const services = await host.weirJson<api.Service[]>('service', 'list');
  service = services.find(({ name }) => name === 'git')!.frontend.address;
});

async function startClient(host: LabHost, denied: string, ...hosts: string[]): Promise<void> {
  const flags = hosts.flatMap((each) => ['--add-host', each]);
  await start(host, 'client', { network: 'shop', labels: [`weir.egress-deny=${denied}`], flags });
}

/** Sends a request for a name to a port of the host, and returns the status; 000 if the connection ends without one. */
async function request(host: LabHost, name: string, port: number, method = 'GET'): Promise<string> {
  const curl = ['curl', '-s', '-o', '/dev/null', '-w', '%{http_code}', '-X', method, '-H', `Host: ${name}`];
  return (await host.attemptIn('client', ...curl, `http://${HOST}:${port}`)).stdout;
}

async function trace(host: LabHost, to: string, port: number, ...flags: string[]): Promise<string> {
  const query = ['-s', 'client', '-d', to, '--dport', `${port}/tcp`, ...flags];
  const { verdict, reason } = await host.weirJson<api.TraceResult>('policy', 'trace', ...query);
  return `${verdict}: ${reason}`;
}

test('a denied port of the host is denied if it is published, and the container stays reachable', async (host) => {
  await startClient(host, 'host.docker.internal:2222, host:81 DELETE');
  for (const port of [2222, 81]) assert.ok(await isDropped(host, 'client', HOST, port));
  await until('another port passes', () => reaches(host, 'client', HOST, 2223));
  await until('the service passes', () => reaches(host, 'client', service, 2222));
  assert.match(await trace(host, HOST, 2222), /^denied: .*denies port 2222 of the host, which leads there/);
  assert.match(await trace(host, HOST, 2223), /^allowed/);
  await remove(host, 'client');
});

test('a denied name of --add-host is denied at the ports of the host, and the proxy reads it on port 80', async (host) => {
  await startClient(host, '.internal', 'host.docker.internal:host-gateway');
  assert.ok(await isDropped(host, 'client', HOST, 2222));
  await until('the service passes', () => reaches(host, 'client', service, 2222));
  await until('another name passes', async () => (await request(host, 'other.test', 80)) === '200');
  assert.equal(await request(host, 'host.docker.internal', 80), '403');
  assert.equal(await request(host, 'other.test', 80, 'DELETE'), '403', "the server's rules must still apply");
  assert.match(await trace(host, 'host.docker.internal', 80), /^denied/);
  assert.equal(await request(host, 'other.test', 8443), '000', 'another protocol on a port of TLS');
  await remove(host, 'client');
});

test('a denied name of --add-host is denied at a service', async (host) => {
  await startClient(host, 'git.example:2222', `git.example:${service}`);
  assert.ok(await isDropped(host, 'client', service, 2222));
  await until('the host passes', () => reaches(host, 'client', HOST, 2222));
  assert.match(await trace(host, 'service:git', 2222), /^denied: .*denies port 2222 of the service/);
  await remove(host, 'client');
});

test('a service is denied by its name or its address, and its backend stays reachable', async (host) => {
  const site = await host.docker('inspect', '-f', '{{.NetworkSettings.Networks.shop.IPAddress}}', 'site');
  for (const denied of ['git:2222', service]) {
    await startClient(host, denied);
    assert.ok(await isDropped(host, 'client', service, 2222), denied);
    await until('the backend passes', () => reaches(host, 'client', site, 81));
    assert.match(await trace(host, 'service:git', 2222), /^denied: .*denies port 2222 of the service/);
    await remove(host, 'client');
  }
  await startClient(host, 'git:81, 10.0.0.0/8');
  await until('another port and a range deny no service', () => reaches(host, 'client', service, 2222));
  await remove(host, 'client');
});

test('a denial holds for a service that is created later', async (host) => {
  await startClient(host, 'later');
  const addresses = [];
  for (const name of ['later', 'other']) {
    await host.weir('service', 'create', name, '--network', 'shop', '--port', '81', '--selector', 'app=site');
    const services = await host.weirJson<api.Service[]>('service', 'list');
    addresses.push(services.find((each) => each.name === name)!.frontend.address);
  }
  const [later = '', other = ''] = addresses;
  await until('the other service passes', () => reaches(host, 'client', other, 81));
  assert.ok(await isDropped(host, 'client', later, 81));
  for (const name of ['later', 'other']) await host.weir('service', 'delete', name);
  await remove(host, 'client');
});

test('a denied request holds at a port that leads to another number, beside the rules for that number', async (host) => {
  await startClient(host, 'old.example:2222 GET /.*, git.example:8080 GET /.*, ads.example');
  await until('another name passes', async () => (await request(host, 'other.test', 2222)) === '200');
  const statuses = [];
  for (const [name, port] of [
    ['old.example', 2222],
    ['old.example', 2223],
    ['git.example', 8080],
    ['ads.example', 8080],
    ['other.test', 8080],
    ['ads.example', 80],
  ] as const)
    statuses.push(await request(host, name, port));
  assert.deepEqual(statuses, ['403', '200', '403', '403', '200', '403']);
  assert.deepEqual(
    [await request(host, 'other.test', 8443), await request(host, 'ads.example', 8443)],
    ['200', '000'],
  );
  const asked = ['--method', 'GET', '--path', '/', '--header', 'Host: git.example'];
  assert.match(await trace(host, HOST, 8080, ...asked), /^denied: .*"git.example:8080 GET/);
  await remove(host, 'client');
});

test("a denied name holds beside the client's own rules on requests for the inner port", async (host) => {
  const labels = ['weir.egress=strict:81 GET /.*', 'weir.egress-deny=ads.example'];
  await start(host, 'client', { network: 'shop', labels });
  await until('another name passes', async () => (await request(host, 'other.test', 80)) === '200');
  assert.deepEqual(
    [await request(host, 'ads.example', 80), await request(host, 'other.test', 80, 'PUT')],
    ['403', '403'],
  );
  await remove(host, 'client');
});

test("a sandbox's report names the container's port, and a deny of that holds through localhost", async (host) => {
  const options = ['--network', 'shop', '--allow', 'localhost:2223', '--deny', 'site:81'];
  const script = `${untilRelayed(2223)}; curl -4s localhost:2223; curl -s ${HOST}:8080; true`;
  const { stdout, stderr } = await runSandbox(host, options, ['--rm', IMAGE, 'sh', '-c', script]);
  assert.equal(stdout, '');
  assert.match(stderr, /--allow 'site:80\/tcp'/);
  assert.match(stderr, /denied on purpose\n.*host:2223\n.*it matches --deny 'site:81'/);
});
