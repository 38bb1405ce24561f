/** Tests `weir firewall`, the protection against lock-out and rollbacks on one host, with the real sshd and ssh. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { IMAGE, importLabImage, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import { until } from './run.ts';
import { listens, sshdCommand, SshSession, startSshd } from './ssh-lab.ts';

const [HOST, HOST6, ADMIN, ADMIN6] = ['192.168.91.1', 'fd91::1', '192.168.91.2', 'fd91::2'];
const AGENT = ['--node-name', 'edge'];

const segment = await Lan.start('fwc-lan');
const admin = await segment.neighbour('fwc-admin', `${ADMIN}/24`, `${ADMIN6}/64`);
const { test } = lab(
  () =>
    LabHost.start({
      name: 'fwc',
      lan: { segment, address: `${HOST}/24`, address6: `${HOST6}/64`, gateway: ADMIN },
      dockerdFlags: ['--userland-proxy=false'],
    }),
  async (host) => {
    await Promise.all([importLabImage(host), host.agent(AGENT), startSshd(host, 22, 2222)]);
    await host.docker('network', 'create', ...DRIVERS, 'shop');
    await start(host, 'web', { network: 'shop', flags: ['-p', '8080:80', '-p', '5300:53/udp'] });
    await start(host, 'api', { network: 'shop', labels: ['weir.service=api:80', 'weir.publish=8081:80'] });
    await host.docker(
      'run',
      '-d',
      '--name',
      'db',
      '-p',
      '5432:80',
      '-p',
      '127.0.0.1:5433:81',
      IMAGE,
      'httpd',
      '-f',
    );
    await host.docker('run', '-d', '--name', 'node', '--network', 'host', IMAGE, 'httpd', '-f', '-p', '9100');
    await listens(host, 9100);
  },
);
after(() => segment[Symbol.asyncDispose]());

async function isOpen(port: number): Promise<boolean> {
  return (
    (
      await admin.attempt([
        'curl',
        '-s',
        '--noproxy',
        '*',
        '--connect-timeout',
        '1.5',
        `http://${HOST}:${port}`,
      ])
    ).code === 0
  );
}

async function portsOf(host: LabHost): Promise<string[]> {
  const ports = await host.weirJson<api.FirewallPort[]>('firewall', 'status');
  return ports
    .filter(({ port, addresses }) => port < 10_000 && !addresses.some((each) => each.startsWith('172.')))
    .map(
      ({ port, protocol, kind, owner, openTo }) =>
        `${port}/${protocol} ${kind} ${owner}: ${openTo.join(' ')}`,
    );
}

async function refuses(host: LabHost, command: string[], message: RegExp): Promise<void> {
  const before = await host.weir('policy', 'get');
  const { code, stderr } = await host.attemptWeir(...command);
  assert.match(stderr, message);
  assert.deepEqual([code, await host.weir('policy', 'get')], [1, before]);
}

test('status lists each port with its owner before any rule exists', async (host, context) => {
  context.diagnostic(await host.weir('firewall', 'status'));
  assert.deepEqual(await portsOf(host), [
    '22/TCP process sshd: all',
    '2222/TCP process sshd: all',
    '5300/UDP published web: all',
    '5432/TCP docker db: all',
    '5433/TCP docker db: host',
    '8080/TCP published web: all',
    '8081/TCP service api: all',
    '9100/TCP host-network node: all',
  ]);
});

test('set says what it closes, status agrees with the wire, and unset opens the ports again', async (host, context) => {
  const printed = await host.weir('firewall', 'set', 'all:8080/tcp,', `${ADMIN}:9100`, '10.0.0.0/8:8081');
  context.diagnostic(printed);
  assert.match(
    printed,
    /Closed now:[^]*5432\/tcp .* container db \(Docker\) +nobody[^]*Changed now:[^]*9100\/tcp/,
  );
  assert.match(printed, /SSH \(port 22\) stays open to all\.\nSSH \(port 2222\) is closed\./);
  const ports = await portsOf(host);
  for (const line of [
    '5432/TCP docker db: ',
    `9100/TCP host-network node: ${ADMIN}/32`,
    '8081/TCP service api: 10.0.0.0/8',
  ])
    assert.ok(ports.includes(line), ports.join('\n'));
  assert.deepEqual(await Promise.all([8080, 9100, 5432, 8081].map(isOpen)), [true, true, false, false]);
  await host.weir('firewall', 'unset');
  assert.deepEqual(await Promise.all([5432, 8081].map(isOpen)), [true, true]);
});

test('each change that would cut an SSH session is refused, and names it', async (host) => {
  await using session = await SshSession.open(admin, host, HOST6, 2222);
  const cut = /would cut the SSH connection from \[fd91::2\]:\d+ to \[fd91::1\]:2222/;
  const file = join(host.machine.folder, 'closed.json');
  writeFileSync(
    file,
    JSON.stringify([{ labels: ['name=closed'], nodeSelector: {}, ingress: [{ fromCIDR: ['10.0.0.0/8'] }] }]),
  );
  await refuses(host, ['firewall', 'set', `${ADMIN}:2222`], cut);
  await refuses(host, ['policy', 'import', file, '--rollback', '60s'], cut);
  await host.weir('firewall', 'set', `[${ADMIN6}]:2222`);
  await host.weir('policy', 'import', file);
  await host.weir('policy', 'import', file, '--replace-all');
  assert.match(await host.weir('policy', 'get'), /weir:firewall=edge/, 'a deployment keeps the list');
  await refuses(host, ['policy', 'delete', 'weir:firewall=edge'], cut);
  await host.weir('firewall', 'mode', 'audit');
  await host.weir('firewall', 'unset');
  assert.match(await host.weir('firewall', 'status'), /IF ENFORCED[^]*2222\/tcp .* all +10\.0\.0\.0\/8/);
  await refuses(host, ['firewall', 'mode', 'enforce'], cut);
  await session.answers();
  await host.weir('firewall', 'mode', 'enforce', '--force');
  await host.weir('firewall', 'set', 'all:8080'); // it cuts nothing new
  await host.weir('policy', 'delete', '--all');
  await session.answers();
});

test('a session of a socket-activated sshd, with an IPv4-mapped address, is protected too', async (host) => {
  host.machine.background(['busybox', 'nc', '-ll', '-p', '2200', '-e', ...(await sshdCommand(host, '-i'))]);
  await listens(host, 2200);
  await using session = await SshSession.open(admin, host, HOST, 2200);
  await refuses(host, ['firewall', 'set', 'all:443'], /from 192\.168\.91\.2:\d+ to 192\.168\.91\.1:2200/);
  await session.answers();
});

test('a forced lock-out ends with its rollback, although the agent is killed meanwhile', async (host) => {
  await using session = await SshSession.open(admin, host, HOST);
  await host.weir('firewall', 'set', '10.0.0.0/8:22', '--force', '--rollback', '8s');
  await host.killAgent();
  assert.equal(await isOpen(8080), false);
  await host.agent(AGENT);
  await session.answers();
  assert.deepEqual((await host.weirJson<api.Policy>('policy', 'get')).rules, []);
  assert.match(host.agentLog(), /rolled back an unconfirmed change/);
  const log = readFileSync(join(host.machine.folder, 'var/lib/weir/audit.log'), 'utf8');
  assert.match(
    log,
    /"event":"firewall\.mode".*"mode":"audit"[^]*"event":"policy\.rollback","origin":"agent".*"undone":\d+/,
  );
  await refuses(host, ['policy', 'confirm'], /has been rolled back/);
});

test('status shows a pending change, which blocks others until it is confirmed', async (host) => {
  await host.weir('firewall', 'set', 'all:8080', '--rollback', '1h');
  assert.match(
    (await host.attemptWeir('status')).stdout,
    /Warning +.*pending rollback .*weir policy confirm/i,
  );
  assert.match(await host.weir('firewall', 'status'), /Revision \d+ is pending/);
  await refuses(host, ['firewall', 'unset'], /is not confirmed yet/);
  await host.weir('policy', 'confirm');
  assert.equal((await host.weirJson<api.Status>('status')).components['policy']?.state, 'ok');
});

test('a change is rolled back after a reboot', async (host) => {
  await host.weir('firewall', 'set', 'all:443', '--rollback', '8s');
  await host.reboot();
  await host.agent(AGENT);
  await until(
    'the former rule is back',
    async () => (await host.weir('policy', 'get')).includes('"8080"'),
    60_000,
  );
  assert.match(await host.weir('firewall', 'status'), /Note: ports of Docker's bridges may be missing/);
});
