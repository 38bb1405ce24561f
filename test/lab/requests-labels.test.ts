/** Tests server names and Kafka rules from labels with real clients, and a host without HAProxy. */
import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { join } from 'node:path';
import { after } from 'node:test';
import { connect, createServer as createTlsServer } from 'node:tls';
import { createServer } from 'node:net';
import type { api } from '../../base/core/index.ts';
import { openServer } from '../../base/kernel/index.ts';
import { callApi, setPolicy } from './api.ts';
import { IMAGE, remove, start } from './containers.ts';
import { DRIVERS, PLUGIN_FOLDER } from './driver.ts';
import type { LabHost } from './host.ts';
import { WEIR } from './host.ts';
import { Lan } from './lan.ts';
import { run, until } from './run.ts';
import { plugIn, scene } from './scene.ts';
import { dial, inside, type Place, placeOf } from './sockets.ts';

/** All names have this address. */
const SITE = '192.168.78.2';
const BANNER = 'SSH-2.0-test\r\n';
const SOURCE = new URL('../../../test/lab/kafka-mock.c', import.meta.url).pathname;

let segment: Lan;
const servers: { close(): unknown }[] = [];
let datagrams = 0;

/** Answers a query for an IPv4 address. */
function answerOf(query: Buffer): Buffer {
  const question = query.subarray(12, query.indexOf(0, 12) + 5);
  const header = [...query.subarray(0, 2), 0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0];
  const record = [0xc0, 12, 0, 1, 0, 1, 0, 0, 1, 0, 0, 4, ...SITE.split('.').map(Number)];
  return Buffer.from([...header, ...question, ...record]);
}

/** Serves DNS, TLS and SSH's first line on port 443, the host of a request on port 80, and counts datagrams to port 443. */
async function serveSite(place: Place, folder: string): Promise<void> {
  const pem = join(folder, 'site.pem');
  await run([
    'openssl',
    'req',
    '-x509',
    '-newkey',
    'ed25519',
    '-nodes',
    '-subj',
    '/CN=site',
    '-keyout',
    pem,
    '-out',
    pem,
  ]);
  const tls = createTlsServer({ key: readFileSync(pem), cert: readFileSync(pem) }, (socket) =>
    socket.end('tls'),
  );
  const front = createServer((socket) =>
    socket
      .on('error', () => {})
      .once('readable', () => {
        const first = socket.read();
        if (String(first) === BANNER) return void socket.end(BANNER);
        socket.unshift(first);
        tls.emit('connection', socket);
      }),
  );
  const [names, quic] = [53, 443].map((port) =>
    createSocket('udp4').bind({ fd: inside(place, () => openServer(SITE, port, 'UDP')) }),
  );
  names!.on('message', (query, { address, port }) => names!.send(answerOf(query), port, address));
  quic!.on('message', () => datagrams++);
  const web = createHttpServer((request, response) => response.end(request.headers.host));
  servers.push(web.listen({ fd: inside(place, () => openServer(SITE, 80, 'TCP')) }));
  servers.push(names!, quic!, front.listen({ fd: inside(place, () => openServer(SITE, 443, 'TCP')) }));
}

const labels = scene('l7', async (host) => {
  segment = await Lan.start('request-labels-lan');
  const outside = await segment.neighbour('request-labels-out', `${SITE}/24`);
  await serveSite(outside, outside.folder);
  await plugIn(host, { segment, address: '192.168.78.1/24', gateway: SITE });
  await host.docker('network', 'create', ...DRIVERS, 'shop');
});
after(async () => {
  for (const server of servers) server.close();
  await segment[Symbol.asyncDispose]();
});

async function startSandbox(host: LabHost): Promise<Place> {
  await start(host, 'sandbox', {
    network: 'shop',
    labels: ['weir.egress=api.example:443'],
    flags: ['--dns', SITE],
  });
  return placeOf(host, 'sandbox');
}

async function handshake(place: Place, servername: string): Promise<string> {
  const socket = connect({ socket: dial(place, SITE, 443), servername, rejectUnauthorized: false });
  return String(await socket.toArray().catch(() => [])) || 'refused';
}

labels.test('a name in weir.egress allows only that server name on port 443, and no QUIC', async (host) => {
  const sandbox = await startSandbox(host);
  assert.equal(await host.runIn('sandbox', 'curl', '-sk', '-4', '--http0.9', 'https://api.example'), 'tls');
  const drops = await callApi<api.BpfMetric[]>(host, '/v1/bpf/metrics');
  assert.ok(!drops.some(({ reason }) => reason.includes('proxy')), 'the answer has waited for the proxy');
  const monitor = host.machine.background([WEIR, 'monitor']);
  let lines = '';
  monitor.stdout!.on('data', (chunk) => (lines += chunk));
  await until('the monitor reports the other name', async () => {
    assert.equal(await handshake(sandbox, 'other.example'), 'refused');
    return /sandbox.*other\.example/.test(lines);
  });
  assert.deepEqual(
    [await handshake(sandbox, 'API.example'), await handshake(sandbox, '')],
    ['tls', 'refused'],
  );
  const ssh = dial(sandbox, SITE, 443);
  ssh.write(BANNER);
  assert.equal(String(await ssh.toArray()), BANNER);
  await host.run(['nsenter', '-t', String(sandbox.pid), '-n', 'bash', '-c', `echo >/dev/udp/${SITE}/443`]);
  await until('the monitor reports the datagram', async () => /Policy denied.*:443 udp/.test(lines));
  assert.equal(datagrams, 0);
  monitor.kill();
  await remove(host);
});

labels.test('a name in weir.egress allows only that host on port 80', async (host) => {
  const rules = ['weir.egress=deb.example:80, api.example:80 POST /v1/messages'];
  await start(host, 'sandbox', { network: 'shop', labels: rules, flags: ['--dns', SITE] });
  const curl = (...flags: string[]) => host.runIn('sandbox', 'curl', '-s4', '--path-as-is', ...flags);
  assert.equal(await curl('http://deb.example/./Packages'), 'deb.example');
  assert.equal(await curl('-dx', 'http://api.example/v1/messages?beta=true'), 'api.example');
  for (const name of ['other.example', 'api.example'])
    assert.match(await curl('-H', `Host: ${name}`, 'http://deb.example/'), /^Access denied\r\nweir: /);
  assert.match(
    await curl('-dx', '-H', 'Host: other.example', 'http://api.example/v1/messages'),
    /^Access denied\r\nweir: .* POST other\.example:80\/v1\/messages$/,
  );
  await remove(host);
});

labels.test.long('serverNames in a policy file allows only TLS', async (host) => {
  await start(host, 'client', { network: 'shop' });
  const toPorts = [{ ports: [{ port: '443', protocol: 'TCP' }], serverNames: ['api.example'] }];
  await setPolicy(host, [{ endpointSelector: {}, egress: [{ toEntities: ['world'], toPorts }] }]);
  const client = await placeOf(host, 'client');
  assert.equal(await handshake(client, 'api.example'), 'tls');
  const ssh = dial(client, SITE, 443);
  ssh.write(BANNER);
  assert.equal(String(await ssh.toArray().catch(() => [])), '');
  await setPolicy(host, []);
  await remove(host);
});

labels.test.long(
  'one service produces to a Kafka topic, another consumes from it, and nothing else',
  async (host) => {
    const label = 'weir.ingress=service1:9092 produce topic1, service2:9092 consume topic1';
    const address = await start(host, 'kafka', { network: 'shop', labels: [label] });
    for (const name of ['service1', 'service2']) await start(host, name, { network: 'shop' });
    const within = async (name: string): Promise<string[]> => [
      'nsenter',
      '-t',
      String((await placeOf(host, name)).pid),
      '-n',
    ];
    const library = join(host.machine.folder, 'kafka-mock.so');
    await run(['gcc', '-shared', '-fPIC', '-o', library, SOURCE]);
    const mock = 'kcat -P -b unused -t unused -X test.mock.num.brokers=1'.split(' ');
    const broker = host.machine.background([
      ...(await within('kafka')),
      'env',
      `LD_PRELOAD=${library}`,
      `BROKER_ADDRESS=${address}`,
      ...mock,
    ]);
    const kcat = async (from: string, words: string): Promise<string> => {
      const command = [...(await within(from)), 'kcat', '-b', address, ...words.split(' ')];
      const { code, stdout, stderr } = await host.attempt(command, { input: 'hello\n' });
      return code === 0 ? stdout : stderr;
    };
    await until('the broker listens', async () =>
      (await host.run([...(await within('kafka')), 'ss', '-ltn'])).includes(':9092'),
    );
    assert.equal(await kcat('service1', '-P -t topic1 -p 0'), '');
    assert.equal(await kcat('service2', '-C -t topic1 -p 0 -c 1'), 'hello\n');
    assert.match(await kcat('service2', '-P -t topic1 -p 0'), /authorization failed/);
    assert.match(await kcat('service1', '-P -t topic2 -p 0'), /authorization failed/);
    broker.kill('SIGKILL');
    await once(broker, 'exit');
    await remove(host);
  },
);

labels.test.long(
  'without HAProxy, rules on HTTP are refused, and names work with a warning',
  async (host, context) => {
    if (PLUGIN_FOLDER !== '') return context.skip('the plugin has its own HAProxy');
    await host.killAgent();
    await host.run(['sh', '-c', 'mount --bind /dev/null "$(realpath "$(command -v haproxy)")"']);
    await host.agent();
    const toPorts = [{ ports: [{ port: '80' }], rules: { http: [{}] } }];
    await assert.rejects(
      setPolicy(host, [{ endpointSelector: {}, ingress: [{ toPorts }] }]),
      /apt-get install haproxy/,
    );
    const refused = await host.attemptDocker(
      'run',
      '--rm',
      '--network',
      'shop',
      '-l',
      'weir.ingress=web:80 GET /',
      IMAGE,
      'true',
    );
    assert.match(refused.stderr, /apt-get install haproxy/);
    const sandbox = await startSandbox(host);
    await host.docker('exec', 'sandbox', 'nslookup', '-type=A', 'api.example');
    assert.equal(await handshake(sandbox, 'other.example'), 'tls');
    const { components } = await callApi<api.Status>(host, '/v1/status');
    assert.match(components['requests']!.message, /also allows other sites.*apt-get install haproxy/);
  },
);
