/** The real connector between containers and an upstream proxy of the test. */
import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { after, test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type api, silentLog, type Subsystem } from '../../base/core/index.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { inNetworkNamespace, Netlink, openServer, startConnecting } from '../../base/kernel/index.ts';
import { l7Feature } from '../../features/l7/feature.ts';
import { ManualSupervisor, readRecords, stopProxyProcess } from '../../base/process/process.test-support.ts';
import { End, listen, type TestServer } from '../../features/l7/sockets.test-support.ts';
import type { ProxiedNames } from '../../features/names/index.ts';
import type { RequestEvent } from '../../observe/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import * as rig from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { loadedBpffs } from './loaded-bpffs.ts';
import { Sandbox } from './sandbox.ts';

await enterEmptyNamespace();

const RANGE = '198.18.0.0/29';
/** A public range, as that of a network. No packet is sent there. */
const SUBNET = '11.0.0.0/24';
const egress = [{ toFQDNs: [{ matchPattern: '*.example' }] }, { toCIDR: [RANGE] }];
const RULES = parsePolicy(
  JSON.stringify([{ endpointSelector: { matchLabels: { id: '256' } }, egress }]),
  'rules.json',
);

const [bpffs, netlink, runDir] = [loadedBpffs(), Netlink.open(), temporaryFolder()];
const [folder, file] = [join(runDir, 'proxy/connector'), join(runDir, 'login')];
netlink.setLinkUp(netlink.link('lo')!.index);
const datapath = await rig.startDatapath(bpffs.path, { nativeCidrs: [RANGE] });
datapath.enforcement.apply(RULES);
/** The processes whose gaps were reported. */
const gaps: string[] = [];
const [named, other] = [await container(1), await container(2)];
/** Answers a query for the IPv4 address of `at-11-0-0-1.example` with 11.0.0.1, and others with none. */
const dns = createSocket('udp4', (query, { port }) => {
  const end = query.indexOf(0, 12) + 5;
  const address =
    query[end - 3] === 1 ? /at-([\d-]+)/.exec(query.toString('latin1'))?.[1]?.split('-') : undefined;
  const answer = address ? [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 9, 0, 4, ...address.map(Number)] : [];
  const counts = [0x81, 0x80, 0, 1, 0, address ? 1 : 0, 0, 0, 0, 0];
  dns.send(
    Buffer.from([...query.subarray(0, 2), ...counts, ...query.subarray(12, end), ...answer]),
    port,
    '127.0.0.1',
  );
});
await once(dns.bind(0, '127.0.0.1'), 'listening');
after(async () => {
  dns.close();
  await stopProxyProcess(folder);
  for (const sandbox of [named, other]) await sandbox[Symbol.asyncDispose]();
  await datapath.close();
  bpffs[Symbol.dispose]();
  netlink.close();
});

async function container(index: number): Promise<Sandbox> {
  const sandbox = await Sandbox.of(await datapath.createEndpoint(rig.specOf(index)), rig.specOf(index));
  await datapath.activateEndpoint(`endpoint-${index}`, rig.ownerOf(index));
  return sandbox;
}

function connect(context: TestContext, address: string, port = 443, from = named): End {
  const fd = inNetworkNamespace(from.namespace, () => openServer('0.0.0.0', 0, 'TCP'));
  startConnecting(fd, address, port);
  const end = new End(new Socket({ fd }));
  context.after(() => end.socket.destroy());
  return end;
}

/** Opens the subsystem, as a new agent does. The inputs have only what it uses. */
async function start(context: TestContext, proxy: TestServer, credentials: string | undefined) {
  if (credentials !== undefined) writeFileSync(file, credentials);
  const [supervisor, events, proxied] = [new ManualSupervisor(), [] as RequestEvent[], [] as ProxiedNames[]];
  const learned = new Map<string, string[]>();
  const config = {
    ...{ runDir, clusterCidr: rig.CLUSTER, clusterCidr6: rig.CLUSTER6, upstreamProxyRange: RANGE },
    ...{
      upstreamProxy: { host: '127.0.0.1', port: proxy.port },
      upstreamProxyExceptions: { domains: [], cidrs: [] },
    },
    upstreamProxyCredentials: credentials && file,
  };
  const inputs = {
    ...{
      config,
      datapath,
      supervisor,
      proxied,
      log: silentLog,
      policy: {},
      connections: { requests: new Set() },
    },
    notifier: { reportGap: ({ process }: { process: string }) => gaps.push(process) },
    learnedNames: { addressesOf: (name: string) => learned.get(name) ?? [] },
    networks: { subnets: () => [{ cidr: SUBNET }] },
    monitor: { names: { partyAt: () => ({}) }, publish: (event: RequestEvent) => events.push(event) },
  };
  const subsystem: Subsystem = await l7Feature.subsystems
    .find(({ name }) => name === 'upstream proxy')!
    .open(inputs as never);
  let closing: Promise<void> | undefined;
  const close = (): Promise<void> => (closing ??= Promise.resolve(subsystem.close?.()));
  context.after(close);
  await subsystem.restore?.();
  const client = { rules: [], server: `127.0.0.1:${dns.address().port}`, isAudited: true };
  const resolve = async (name: string): Promise<string> =>
    (await proxied[0]?.addressesOf(name, client))?.[0] ?? 'none';
  /** The status makes a connection to the proxy, unless `isDown`. */
  const status = async (isDown = false): Promise<string> => {
    const { state, message } = (await subsystem.status!['upstream-proxy']!()) as api.Component;
    if (!isDown) await proxy.next();
    return `${state}: ${message?.replaceAll(`127.0.0.1:${proxy.port}`, 'PROXY')}`;
  };
  /** Connects to a name, and resolves to the request that the proxy gets and answers. */
  const exchange = async (name: string, answer: string, port = 443): Promise<string> => {
    const end = connect(context, await resolve(name), port);
    if (port === 80) end.socket.write(`GET /a HTTP/1.0\r\n\r\n`);
    const server = new End(await proxy.next());
    const request = await server.matching(/\r\n\r\n/);
    server.socket.end(`HTTP/1.1 ${answer}\r\n\r\n`);
    await end.outcome;
    return request;
  };
  return { supervisor, events, learned, close, resolve, status, exchange };
}

const OK = 'ok: allowed names are reached through PROXY';
const FAILURE = 'failure: sites cannot be reached:';
const basic = (credentials: string): RegExp =>
  new RegExp(`Basic ${Buffer.from(credentials).toString('base64')}\r`);

test('a container with rules on names reaches a name through the proxy, with the current credentials', async (context) => {
  const { supervisor, status, exchange } = await start(context, await listen(context), 'me:one');
  assert.equal(await status(), OK);
  const request = await exchange('a.example', '200 OK');
  assert.match(request, /^CONNECT a\.example:443 /);
  assert.match(request, basic('me:one'));
  assert.match(await exchange('b.example', '200 OK', 80), /^GET http:\/\/b\.example\/a /);
  writeFileSync(file, 'me:two');
  await supervisor.tick();
  rmSync(file);
  await supervisor.tick();
  assert.match(await exchange('a.example', '200 OK'), basic('me:two'));
  assert.match(
    await status(),
    /^warning: the former credentials stay in use: --upstream-proxy-credentials: read /,
  );
});

test('another container and an address without a name are reset, and the proxy gets no connection', async (context) => {
  const { resolve, exchange } = await start(context, await listen(context), undefined);
  const address = await resolve('a.example');
  const free = [1, 2, 3]
    .map((host) => `198.18.0.${host}`)
    .find((each) => !readdirSync(join(folder, 'work/names')).includes(each));
  for (const end of [connect(context, address, 443, other), connect(context, free!)])
    assert.notEqual(await end.outcome, 'end');
  assert.match(await exchange('a.example', '200 OK', 8443), /^CONNECT a\.example:8443 (?![^]*Authorization)/);
});

test('a refusal is a flow, and is in the status until the site works or the credentials change', async (context) => {
  const { supervisor, events, status, exchange, resolve } = await start(
    context,
    await listen(context),
    'me:one',
  );
  await exchange('a.example', '403 No');
  await supervisor.tick();
  assert.deepEqual(
    events.map(({ source, destination, destinationPort, request }) => [
      source,
      destination,
      destinationPort,
      request,
    ]),
    [[rig.specOf(1).ipv4, await resolve('a.example'), 443, { kind: 'tls', serverName: 'a.example' }]],
  );
  assert.equal(await status(), 'warning: the upstream proxy PROXY answers 403 Forbidden for a.example:443');
  await exchange('a.example', '200 OK');
  assert.equal(await status(), OK);
  await exchange('a.example', '407 No');
  assert.equal(
    await status(),
    `${FAILURE} the upstream proxy PROXY answers 407: it does not accept the user or the password`,
  );
  writeFileSync(file, 'me:two');
  await supervisor.tick();
  assert.equal(await status(), OK);
});

test('the connector serves without an agent, and the next one takes it over with its failures', async (context) => {
  const proxy = await listen(context);
  const first = await start(context, proxy, 'me:one');
  const before = readRecords(folder);
  await first.resolve('a.example');
  await first.close();
  await first.exchange('a.example', '503 No');
  const next = await start(context, proxy, 'me:one');
  assert.deepEqual([first.supervisor.tasks.size, readRecords(folder), next.events.length], [0, before, 1]);
  assert.match(await next.exchange('a.example', '200 OK'), /^CONNECT/);
});

test("the cluster's own addresses stay as they are, and a full range is freed of names that have expired", async (context) => {
  const { supervisor, learned, resolve, status } = await start(context, await listen(context), undefined);
  assert.equal(await resolve('at-11-0-0-1.example'), '11.0.0.1');
  const address = await resolve('at-11-0-1-1.example');
  assert.match(address, /^198\.18\./);
  learned.set('at-11-0-1-1.example', [address]);
  for (const name of 'cdefgh') await resolve(`${name}.example`);
  assert.deepEqual(
    [await resolve('i.example'), await status()],
    ['none', 'warning: new names do not resolve, because upstream-proxy-range is full'],
  );
  await supervisor.tick();
  assert.deepEqual([readdirSync(join(folder, 'work/names')), await status()], [[address], OK]);
});

test('the status is a failure while the connector has ended, or the proxy is unreachable', async (context) => {
  const proxy = await listen(context);
  const { supervisor, status } = await start(context, proxy, undefined);
  process.kill(readRecords(folder)[0]!.pid, 'SIGTERM');
  await until('the connector has ended', () => readRecords(folder).length === 0);
  assert.equal(await status(), `${FAILURE} the connector does not answer`);
  assert.deepEqual(
    readdirSync(join(folder, 'work')).filter((name) => name.endsWith('.sock')),
    [],
  );
  await supervisor.tick();
  assert.match(await status(), /^warning: the connector to the upstream proxy ended unexpectedly/);
  assert.deepEqual(gaps, ['connector to the upstream proxy']);
  proxy.close();
  assert.equal(await status(true), `${FAILURE} the upstream proxy PROXY cannot be reached (ECONNREFUSED)`);
});

test('the addresses of hosts, of their containers and of local bridges are reached without the proxy', async (context) => {
  const { resolve } = await start(context, await listen(context), undefined);
  const { ipcache, overlay, uplinks } = datapath;
  const sources = { ...ipcache.sources, host: ['12.0.0.1'] };
  context.mock.getter(ipcache, 'sources', () => sources);
  context.mock.method(overlay, 'list', () => new Map([['12.0.0.2', {}]]));
  context.mock.method(uplinks, 'leadsInside', (address: string) => address === '12.0.0.3');
  for (const last of [1, 2, 3]) assert.equal(await resolve(`at-12-0-0-${last}.example`), `12.0.0.${last}`);
});
