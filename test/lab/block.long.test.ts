/** Block lists on a host with real traffic: to a process, to a container of weir, and to one on Docker's bridge. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { componentOf } from './api.ts';
import { compile } from './compile.ts';
import { HOST, ROUTER, sh, SIDES, StackLab, WORLD } from './host-stack-lab.ts';
import { WEIR } from './host.ts';
import { until } from './run.ts';

const FAMILIES = [4, 6] as const;
const PORTS = [7, ...SIDES.map(({ port }) => port)];
const stack = new StackLab('block');
const { test } = stack.lab;

/** Makes the router connect to the host from the world's addresses, which are not those of a gateway. */
function connectFrom(sources: Record<4 | 6, string>): Promise<string> {
  return sh(
    stack.router,
    ...FAMILIES.map((family) => `ip route replace ${HOST[family]} dev eth0 src ${sources[family]}`),
  );
}

/** Asserts whether the router reaches all servers, and whether containers reach the world. */
async function expectAll(isOpen: boolean): Promise<void> {
  const attempts = FAMILIES.flatMap((family) => [
    ...PORTS.map((port) => () => stack.seen(stack.router, HOST[family], port)),
    ...SIDES.map(
      ({ name }) =>
        () =>
          stack.seen(name, WORLD[family]),
    ),
  ]);
  if (isOpen)
    for (const attempt of attempts)
      await until('a request is answered', async () => (await attempt()) !== '');
  else
    assert.deepEqual(
      await Promise.all(attempts.map((attempt) => attempt())),
      attempts.map(() => ''),
    );
}

/** Opens a connection from the router that sends all the time. Resolves to a function that returns its bytes so far. */
async function talk(port: number): Promise<{ received: () => number } & Disposable> {
  const script = `const s = net.connect(${port}, '${HOST[4]}'); s.pipe(process.stdout); setInterval(() => s.write('x'), 20)`;
  const client = stack.router.background([process.execPath, '-e', script]);
  let received = 0;
  client.stdout?.on('data', (chunk: Buffer) => (received += chunk.length));
  await until(`port ${port} answers`, async () => received > 0);
  return { received: () => received, [Symbol.dispose]: () => void client.kill() };
}

test('a host without entries has no status line and no pins', async (host) => {
  host.machine.background([stack.probe, 'mirror', '7']);
  await connectFrom(WORLD);
  await expectAll(true);
  assert.equal(await componentOf(host, 'block'), undefined);
  assert.doesNotMatch(await host.run(['ls', '/sys/fs/bpf/weir']), /block/);
});

for (const flags of [[], ['--host-routing', 'direct'], ['--xdp', 'on']])
  test(`a source is dropped for the host and all containers, also without the agent (${flags.join(' ') || 'defaults'})`, async (host) => {
    // the peer of a veth with XDP cannot leave checksums to the card
    await stack.router.run(['ethtool', '-K', 'eth0', 'tx', 'off']);
    await stack.restart(...flags);
    await host.weir('block', 'add', WORLD[4], `${WORLD[6]}/64`);
    await expectAll(false);
    await host.killAgent();
    await expectAll(false);
    await connectFrom(ROUTER);
    for (const port of PORTS) await stack.sees(ROUTER[4], stack.router, HOST[4], port);
    await connectFrom(WORLD);
    await host.agent(flags);
    assert.match(
      (await componentOf(host, 'block'))?.message ?? '',
      flags[0] === '--xdp' ? /XDP on eth0$/ : /^2 entries in 1 list$/,
    );
    await host.weir('block', 'delete', WORLD[4], `${WORLD[6]}/64`);
    await expectAll(true);
  });

test('an open SSH connection needs --force, which then cuts it', async (host) => {
  await stack.restart();
  assert.doesNotMatch(await host.run(['ip', 'link', 'show', 'eth0']), /xdp/);
  host.machine.background([
    process.execPath,
    '-e',
    'net.createServer((s) => s.on("error", () => {}).pipe(s)).listen(22)',
  ]);
  await until('port 22 listens', async () => (await host.run(['ss', '-ltn'])).includes(':22 '));
  using connection = await talk(22);
  const refused = await host.attemptWeir('block', 'add', '198.51.100.0/24');
  assert.equal(refused.code, 1);
  assert.match(refused.stderr, /blocking 198.51.100.0\/24 would cut the SSH connection from 198.51.100.1:/);
  const imported = await host.attempt([WEIR, 'block', 'import', '-', '--list', 'a'], { input: WORLD[4] });
  assert.match(imported.stderr, /would cut the SSH connection/);
  await host.weir('block', 'add', '--force', WORLD[4]);
  await expectSilence(connection.received);
  await host.weir('block', 'delete', '--all');
  connection[Symbol.dispose]();
  const open = ['ss', '-Htn', 'state', 'established', 'sport', '22'];
  await until('the connection has ended', async () => (await host.run(open)) === '');
});

/** A request that gets no answer takes as long as many round trips. */
async function expectSilence(received: () => number): Promise<void> {
  await stack.sees('', stack.router, HOST[4]);
  const before = received();
  await stack.sees('', stack.router, HOST[4]);
  assert.equal(received(), before);
}

test('commands, metrics and the audit log show an imported list and its drops', async (host) => {
  const file = join(host.machine.folder, 'drop.txt');
  writeFileSync(
    file,
    '\uFEFF; Spamhaus\r\n198.51.100.0/24 ; SBL1\r\n192.168.0.0/16 ; SBL2\r\n2001:db8:100::1\r\n',
  );
  const { stdout, stderr } = await host.attemptWeir('block', 'import', file, '--list', 'drop');
  assert.match(stdout, /^List drop: 2 entries \(2 added, 0 removed\)/, stderr);
  assert.match(stderr, /^Warning: skipped 192.168.0.0\/16: it covers the subnet 192.168.77.0\/24 of eth0/);
  await expectAll(false);
  assert.match(await host.weir('block', 'list'), /drop +1 +1$/);
  assert.match(await host.weir('block', 'check', WORLD[4]), /is blocked\n.*\n198.51.100.0\/24 +drop +never/);
  assert.equal((await host.attemptWeir('block', 'check', '192.0.2.1')).code, 1);
  const metrics = await host.weir('metrics', 'list');
  assert.match(metrics, /weir_block_entries .*drop.* 2\n/);
  assert.match(metrics, /weir_drop_count_total .*Source is on a block list/);
  assert.match(await host.run(['cat', '/var/lib/weir/audit.log']), /"event":"block.import".*"list":"drop"/);
  writeFileSync(file, `<html>\n${'x'.repeat(30).concat('\n').repeat(200_000)}`);
  assert.match(
    (await host.attemptWeir('block', 'import', file, '--list', 'drop')).stderr,
    /line 1: .*web page/,
  );
});

test('a list stays in force through a migration of the maps, and its drops are still counted', async (host) => {
  await stack.restart('--host-routing', 'direct', '--bpf-map-size', 'ipcache=4096');
  assert.match(host.agentLog(100), /migrating maps/);
  const drops = async (): Promise<number> =>
    (await host.weirJson<api.BpfMetric[]>('bpf', 'metrics', 'list')).find(
      ({ reasonCode }) => reasonCode === 244,
    )?.packets ?? 0;
  const before = await drops();
  await expectAll(false);
  assert.ok((await drops()) > before);
});

test('a tunnel that appears later is covered, although another device is the named uplink', async (host) => {
  await stack.restart('--uplink', 'eth0', '--xdp', 'on');
  const ends = [host.machine, stack.router];
  const carrier = host.machine.background([
    await compile(host, 'tunnel'),
    'vpn',
    ...ends.map(({ pid }) => `/proc/${pid}/ns/net`),
  ]);
  await once(carrier.stdout!, 'data');
  for (const [index, end] of ends.entries())
    await sh(end, `ip address add 10.99.0.${index + 1}/24 dev vpn`, 'ip link set vpn up');
  await until('the tunnel has the program', async () =>
    /XDP on eth0; tc instead of XDP on vpn: the driver has no/.test(
      (await componentOf(host, 'block'))?.message ?? '',
    ),
  );
  await stack.sees('10.99.0.2', stack.router, '10.99.0.1');
  await host.weir('block', 'add', '10.99.0.2');
  await stack.sees('', stack.router, '10.99.0.1');
  carrier.kill();
});

test('a detached program is a failure in the status, and is attached again', async (host) => {
  await stack.restart();
  await sh(host, 'rm /sys/fs/bpf/weir/block/tc/*');
  await until('the program is back', async () => (await componentOf(host, 'block'))?.state === 'ok');
  await expectAll(false);
});

test('after a reboot, lists are in force before the network and the agent start', async (host) => {
  for (const list of ['manual', 'drop']) await host.weir('block', 'delete', '--all', '--list', list);
  await host.weir('block', 'add', `${WORLD[4]}/24`, `${ROUTER[4]}/31`);
  await host.reboot();
  await sh(host, 'ip address flush dev eth0');
  assert.match(await host.weir('firewall-table', 'load'), /block lists loaded on eth0/);
  await sh(host, `ip address add ${HOST[4]}/24 dev eth0`, `ip route add default via ${ROUTER[4]}`);
  host.machine.background([stack.probe, 'mirror', '7']);
  await connectFrom(ROUTER);
  await until('the gateway is answered', async () => (await stack.seen(stack.router, HOST[4])) === ROUTER[4]);
  await connectFrom(WORLD);
  await stack.sees('', stack.router, HOST[4]);
  await host.agent();
  await stack.sees('', stack.router, HOST[4]);
  assert.equal((await componentOf(host, 'block'))?.state, 'ok');
  await host.weir('block', 'delete', `${WORLD[4]}/24`);
  await stack.sees(WORLD[4], stack.router, HOST[4]);
  await host.weir('block', 'add', WORLD[4]);
});

test('after a reboot, lists are in force before Docker starts, with their time left, also on a bridge', async (host) => {
  await host.weir('block', 'add', '192.0.2.7', '--for', '1h');
  await host.reboot();
  await sh(
    host,
    'ip link add br0 up type bridge',
    'ip address flush dev eth0',
    'ip link set eth0 master br0',
    `ip address add ${HOST[4]}/24 dev br0`,
    `ip route add default via ${ROUTER[4]}`,
  );
  await sh(stack.router, 'ip neighbour flush all');
  host.machine.background([stack.probe, 'mirror', '7']);
  await until('the host answers', async () => (await stack.seen(stack.router, HOST[4])) === WORLD[4]);
  await host.agent(['--xdp', 'on']);
  await stack.sees('', stack.router, HOST[4]);
  assert.match(await host.weir('block', 'check', '192.0.2.7'), /manual +in (1h|[45]\dm)/);
});

test('weir cleanup removes lists and programs', async (host) => {
  await sh(host, 'ip link add eth1 up type veth peer name eth1p', 'ip address add 10.98.0.1/24 dev eth1');
  await until('the new device has XDP', async () =>
    /xdp/.test(await host.run(['ip', 'link', 'show', 'eth1'])),
  );
  await host.killAgent();
  await host.weir('cleanup');
  await until('XDP is gone', async () => !/xdp/.test(await host.run(['ip', 'link'])));
  await stack.sees(WORLD[4], stack.router, HOST[4]);
  assert.doesNotMatch(await host.run(['ls', '/var/lib/weir']), /block/);
});
