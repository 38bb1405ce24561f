import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import {
  inNetworkNamespace,
  listeningSockets,
  lockoutError,
  sessionConnections,
  sshConnections,
} from '../../base/kernel/index.ts';
import { Sandbox } from './sandbox.ts';

const [SERVER, CLIENT, SERVER6, CLIENT6] = ['192.0.2.1', '192.0.2.7', '2001:db8::1', '2001:db8::7'];

async function openHost(): Promise<Sandbox> {
  const host = await Sandbox.open();
  for (const address of [SERVER, CLIENT, SERVER6, CLIENT6]) host.ip('address', 'add', address, 'dev', 'lo');
  return host;
}

/** Starts a process called `name` that greets on a port of both families, and then runs `more`. */
async function serve(host: Sandbox, name: string, port: number, more = ''): Promise<void> {
  const script = `process.title = '${name}';
    const server = net.createServer((socket) => { socket.write('hello'); ${more} });
    server.listen(${port}, () => console.log('ready'));`;
  await once(host.start([process.execPath, '-e', script], ['ignore', 'pipe', 'inherit']).stdout!, 'data');
}

/** Opens a connection from inside the namespace, and returns when the server has accepted it. */
async function open(host: Sandbox, from: string, to: string, port: number): Promise<void> {
  const script = `net.connect({ host: '${to}', port: ${port}, localAddress: '${from}' }).pipe(process.stdout)`;
  await once(host.start([process.execPath, '-e', script], ['ignore', 'pipe', 'inherit']).stdout!, 'data');
}

function found(host: Sandbox): string[] {
  const connections = inNetworkNamespace(host.namespace, sshConnections);
  return connections.map(({ client, server, port }) => `${client} ${server} ${port}`).toSorted();
}

test('finds connections to port 22 and to SSH servers on other ports, but no others', async () => {
  await using host = await openHost();
  await Promise.all([serve(host, 'other', 22), serve(host, 'dropbear', 40_000), serve(host, 'nginx', 80)]);
  await Promise.all([
    open(host, CLIENT, SERVER, 22),
    open(host, CLIENT6, SERVER6, 40_000),
    open(host, CLIENT, SERVER, 80),
    open(host, '127.0.0.1', '127.0.0.1', 22),
  ]);
  assert.deepEqual(found(host), [`${CLIENT} ${SERVER} 22`, `${CLIENT6} ${SERVER6} 40000`]);
  const listening = inNetworkNamespace(host.namespace, () => listeningSockets('tcp'));
  assert.deepEqual(
    listening.map(({ local }) => local.port).toSorted((a, b) => a - b),
    [22, 80, 40_000],
  );
});

test('finds a session whose server no longer listens, but not the connections that it forwards', async () => {
  await using host = await openHost();
  const forward = `net.connect({ host: '${SERVER}', port: 80, localAddress: '${CLIENT}' }); server.close();`;
  await Promise.all([serve(host, 'sshd-session', 2222, forward), serve(host, 'nginx', 80)]);
  await open(host, CLIENT, SERVER, 2222);
  assert.deepEqual(found(host), [`${CLIENT} ${SERVER} 2222`]);
});

test('HOST_LOCKOUT names the first connections, and counts the others', () => {
  const one = { client: CLIENT6, clientPort: 50_000, server: SERVER6, port: 22, protocol: 6 };
  assert.equal(
    lockoutError('the import', [{ ...one, host: 'host2' }]).message,
    'the import would cut the SSH connection from [2001:db8::7]:50000 to [2001:db8::1]:22 on host2',
  );
  assert.match(lockoutError('the import', [one, one, one, one, one]).message, /connections .* and 2 more$/);
});

test('a session needs the connections of the relay that leads it to the loopback address', async () => {
  await using host = await openHost();
  const relay = `socket.pipe(net.connect(22, '127.0.0.1', () => socket.write('!')));`;
  await Promise.all([serve(host, 'sshd', 22), serve(host, 'sslh', 443, relay), serve(host, 'nginx', 80)]);
  await Promise.all([open(host, CLIENT, SERVER, 443), open(host, CLIENT, SERVER, 80)]);
  await eventually(() => {
    const needed = inNetworkNamespace(host.namespace, sessionConnections);
    assert.deepEqual(
      needed.map(({ client, port, carrier }) => `${client} ${port} ${carrier}`),
      [`${CLIENT} 443 sslh`],
    );
  });
});

test('a server with a terminal has sessions without SSH', async () => {
  await using host = await openHost();
  await serve(host, 'ttyd', 7681, `fs.openSync('/dev/ptmx', 'r+');`);
  await open(host, CLIENT, SERVER, 7681);
  await eventually(() => {
    const needed = inNetworkNamespace(host.namespace, sessionConnections);
    assert.match(
      lockoutError('the change', needed).message,
      /an SSH session: .* to 192.0.2.1:7681, which ttyd needs$/,
    );
  });
});
