/** The agent's sockets in a container take the place of Docker's DNS server, which is a simple server here. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { attachSockets, DatapathObject } from '../../bpf/index.ts';
import {
  admitToDockerDns,
  connectToDockerDns,
  DOCKER_DNS,
  openDockerDatagrams,
  protectDockerDns,
  replaceDockerDns,
} from '../../datapath/index.ts';
import { hasFeature, KernelError, testRun } from '../../kernel/index.ts';
import { Packet } from '../support/packet.ts';
import { Sandbox } from './sandbox.ts';
import { scratchBpffs } from './scratch.ts';

const SERVER = `
  require('dgram').createSocket('udp4', function (query, from) { this.send(String(query).replace('query', 'docker'), from.port, from.address); })
    .bind(53, '${DOCKER_DNS}', () => {
      require('net').createServer((socket) => socket.end('docker')).listen(53, '${DOCKER_DNS}', () => console.log('ready'));
    });`;
/** Prints the answers to all kinds of sockets, and the addresses from which they seem to come. */
const CLIENT = `
  const print = (kind, text, address, port) => console.log(kind, String(text), address, port);
  for (const [family, server] of [[4, '${DOCKER_DNS}'], [6, '::ffff:${DOCKER_DNS}']]) {
    require('net').connect(53, server, function () {
      this.once('data', (text) => print('TCP' + family, text, this.remoteAddress, this.remotePort));
    });
    for (const isConnected of [false, true]) {
      const socket = require('dgram').createSocket('udp' + family).once('message', (text, { address, port }) => {
        print((isConnected ? 'connected' : 'UDP') + family, text, address, port);
        socket.close();
      });
      if (isConnected) socket.connect(53, server, () => socket.send('query'));
      else socket.send('query', 53, server);
    }
  }`;

const bpffs = scratchBpffs();
const object = new DatapathObject({ bpffs: bpffs.path, tcx: hasFeature('tcx') });
let container: Sandbox;

before(async () => {
  attachSockets(bpffs.path, () => {});
  container = await Sandbox.open();
  const server = container.start([process.execPath, '-e', SERVER], ['ignore', 'pipe', 'inherit']);
  await once(server.stdout!, 'data');
});
after(async () => {
  await container[Symbol.asyncDispose]();
  object.close();
  bpffs[Symbol.dispose]();
});

/** Answers as the agent. */
function serve(): { close: () => void } {
  const { datagrams, server } = replaceDockerDns(container.namespace, object.maps.agentSocket);
  datagrams.on('message', (_query, { address, port }) => datagrams.send('agent', port, address));
  server.on('connection', (socket) => socket.end('agent'));
  return {
    close: () => {
      datagrams.close();
      server.close();
    },
  };
}

async function answers(): Promise<string[]> {
  const client = container.start([process.execPath, '-e', CLIENT], ['ignore', 'pipe', 'inherit']);
  return (await text(client.stdout!)).trim().split('\n').toSorted();
}

function all(from: string): string[] {
  return [4, 6]
    .flatMap((family) =>
      ['TCP', 'UDP', 'connected'].map(
        (kind) => `${kind}${family} ${from} ${family === 6 ? '::ffff:' : ''}${DOCKER_DNS} 53`,
      ),
    )
    .toSorted();
}

test('a process in the container cannot take over its DNS', async () => {
  const script = `require('dgram').createSocket('udp4').bind(253, () => console.log('ready'));`;
  const other = container.start([process.execPath, '-e', script], ['ignore', 'pipe', 'inherit']);
  await once(other.stdout!, 'data');
  assert.deepEqual(await answers(), all('docker'));
  other.kill();
  await once(other, 'exit');
});

test('closes the socket if the container has no route to Docker', () => {
  const route = ['unreachable', DOCKER_DNS, 'table', 'local'];
  container.ip('route', 'add', ...route);
  const before = readdirSync('/proc/self/fd').length;
  assert.throws(() => connectToDockerDns(container.namespace, object.maps.agentSocket), KernelError);
  assert.equal(readdirSync('/proc/self/fd').length, before);
  container.ip('route', 'delete', ...route);
});

test('queries to Docker reach the agent only while its sockets are open, and the container sees the same server', async () => {
  assert.deepEqual(await answers(), all('docker'));
  const agent = serve();
  assert.deepEqual(await answers(), all('agent'));
  const own = openDockerDatagrams(container.namespace, object.maps.agentSocket);
  own.send('query', 53, DOCKER_DNS);
  assert.equal(
    String(((await once(own, 'message')) as [Buffer])[0]),
    'docker',
    'the agent itself reaches Docker',
  );
  assert.equal(await text(connectToDockerDns(container.namespace, object.maps.agentSocket)), 'docker');
  own.close();
  agent.close();
  assert.deepEqual(await answers(), all('docker'));
  serve().close(); // connections that the former agent has closed keep its port for a minute
});

test('only the agent reaches Docker if the container has DNS rules', async () => {
  const client = `
    const socket = require('dgram').createSocket('udp4').on('message', (text) => console.log(String(text)));
    socket.connect(53, '${DOCKER_DNS}', () => socket.send('query1'));
    process.stdin.on('data', (text) => socket.send('query' + text, () => console.log('sent')));`;
  const early = container.start([process.execPath, '-e', client], ['pipe', 'pipe', 'inherit']);
  const lines = createInterface(early.stdout!)[Symbol.asyncIterator]();
  const next = async (): Promise<unknown> => (await lines.next()).value;
  assert.equal(await next(), 'docker1');
  protectDockerDns(container.namespace, object);
  early.stdin!.write('2');
  assert.equal(await next(), 'sent');
  const own = openDockerDatagrams(container.namespace, object.maps.agentSocket);
  own.send('query', 53, DOCKER_DNS);
  await once(own, 'message');
  own.close();
  assert.equal(await text(connectToDockerDns(container.namespace, object.maps.agentSocket)), 'docker');
  admitToDockerDns(container.namespace);
  early.stdin!.write('3');
  const rest = new Set([await next(), await next()]);
  assert.deepEqual(rest, new Set(['sent', 'docker3']));
});

test('drops raw packets to Docker that bypass the egress program', () => {
  const run = (destination: string): number => {
    const data = new Packet().ip({ source: '127.0.0.1', destination }).udp({ destinationPort: 53 });
    return testRun(object.program('from_docker_dns'), { data: data.bytes() }).retval;
  };
  assert.deepEqual([run(DOCKER_DNS), run('127.0.0.1')], [2, 2 ** 32 - 1]); // SHOT, UNSPEC
});
