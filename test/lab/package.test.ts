/**
 * Tests the Debian package on a booted machine: installation, upgrade, reboot, removal and purge. WEIR_TEST_ROOT is the
 * root folder of a clean system; by default, the machine uses a copy of this one.
 */
import assert from 'node:assert/strict';
import { lstatSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { join } from 'node:path';
import { eventually } from '../../base/core/wait.test-support.ts';
import { assertRemovalRefused } from './adopt-lab.ts';
import { peer } from '../support/peers.ts';
import { BootedMachine, NEEDS_SYSTEMD } from './booted-machine.ts';
import { CHECKOUT } from './host.ts';
import { differences, hostSnapshot } from './host-snapshot.ts';
import { importImage } from './image.ts';
import { isLong } from './lab-test.ts';
import { run, until } from './run.ts';

const ROOT = process.env['WEIR_TEST_ROOT'] ?? '/';
const NETWORK = 'harbour';
const INSTALL = ['apt-get', 'install', '-y', '--reinstall', '--no-install-recommends', '/weir.deb'];
/** Files of the development build in dist/ that a package must not contain. */
const TEST_CODE =
  /\/dist\/(test|bench)\/|test-support|\.test\.|fakes?\b|sample|golden|schema-check|assert-empty/;

const UPLINK = `ip link add eth0 up type veth peer name lan0; ip link set lan0 up
  ip address add 192.168.2.2/24 dev eth0; ip route add default via 192.168.2.1`;

const LONG = isLong ? NEEDS_SYSTEMD : { skip: 'runs with --long' };

let machine: BootedMachine;

before(
  async () => {
    if ('skip' in NEEDS_SYSTEMD) return;
    const env = { DPKG_DEB_COMPRESSOR_LEVEL: '1' };
    machine = await BootedMachine.start('package', ROOT);
    const output = await run([join(CHECKOUT, 'scripts/package'), machine.folder], {
      env,
      timeoutMs: 480_000,
    });
    await run(['mv', output.split('\n').at(-1) ?? '', `/proc/${machine.init}/root/weir.deb`]);
    // The machine has no network, and scripts/setup installs neither etcd nor HAProxy.
    if (ROOT !== '/') return;
    await run(['cp', '-rT', peer('package-depends'), `/proc/${machine.init}/root/depends`]);
    await sh('find /depends -name "*.deb" | xargs -r dpkg --install --refuse-downgrade --skip-same-version');
  },
  { timeout: 600_000 },
);
after(async () => {
  await machine?.[Symbol.asyncDispose]();
});

function sh(script: string): Promise<string> {
  return machine.run(['sh', '-ec', script], { timeoutMs: 240_000 });
}

function docker(...command: string[]): Promise<string> {
  return machine.run(['docker', ...command]);
}

async function startContainers(): Promise<void> {
  machine.linkDockerSocket();
  await importImage(machine.folder, 'lab', []);
  await docker('network', 'create', '--driver', 'weir', '--ipam-driver', 'weir', NETWORK);
  for (const name of ['server', 'client'])
    await docker(
      'run',
      '-d',
      '--restart',
      'always',
      '--name',
      name,
      '--network',
      NETWORK,
      'lab',
      'sleep',
      '3600',
    );
}

/** Waits for the HTTP proxy, and returns its process ID. */
function proxyPid(): Promise<string> {
  const find = 'cd /run/weir/proxy/haproxy && for f in *.pid; do cd /proc/${f%.pid} && echo ${f%.pid}; done';
  return until('the proxy runs', () => machine.run(['sh', '-c', find]).catch(() => undefined));
}

function ping(...flags: string[]): Promise<string> {
  return docker('exec', 'client', 'ping', ...flags, 'server');
}

/** Returns the time at which systemd had started the service, in microseconds since boot. */
async function startOf(service: string): Promise<number> {
  return Number(await machine.run(['systemctl', 'show', '-P', 'ActiveEnterTimestampMonotonic', service]));
}

test('the package contains no test code', NEEDS_SYSTEMD, async () => {
  const files = await machine.run(['dpkg-deb', '--contents', '/weir.deb']);
  const ours = files.split('\n').filter((line) => !line.includes('/node_modules/'));
  assert.ok(ours.some((line) => line.endsWith('/dist/bundle/agent.js')));
  assert.deepEqual(
    ours.filter((line) => TEST_CODE.test(line)),
    [],
  );
});

test(
  'apt installs the package; the agent runs and is enabled, with a manual page and completion',
  NEEDS_SYSTEMD,
  async () => {
    await machine.run(INSTALL, { timeoutMs: 480_000 });
    assert.equal(await machine.run(['systemctl', 'is-enabled', 'weir']), 'enabled');
    await eventually(async () => assert.match(await machine.run(['weir', 'status']), /docker: +Ok/));
    await machine.run(['test', '-s', '/usr/share/man/man1/weir.1.gz']);
    const zone = await machine.run(['cat', '/usr/lib/firewalld/zones/weir.xml']);
    assert.match(zone, /<interface name="weir\+"\/>/, 'firewalld accepts connections from containers');
    const etcd =
      'cd /usr/lib/weir; for file in dist/bundle/etcd-store-*.js; do bin/node $file || exit 1; done';
    await machine.run(['sh', '-c', etcd]); // loaded only in a cluster
    const complete = 'source /usr/share/bash-completion/completions/weir; complete -p weir';
    assert.match(await machine.run(['bash', '-c', complete]), /_weir/);
  },
);

test('systemd replaces a frozen agent, and the next one logs the gap', NEEDS_SYSTEMD, async () => {
  const show = (property: string): Promise<string> =>
    machine.run(['systemctl', 'show', '-P', property, 'weir']);
  await eventually(async () => assert.equal(await show('WatchdogUSec'), '5s'));
  await eventually(() => machine.run(['test', '-s', '/run/weir/heartbeat']));
  const frozen = await show('MainPID');
  await sh(`kill -STOP ${frozen}`);
  const gap = 'journalctl -u weir | grep -E "the agent did not answer for [0-9]+ s"';
  await until('the next agent has logged the gap', () => sh(gap).catch(() => undefined), 60_000);
  assert.notEqual(await show('MainPID'), frozen);
  await eventually(async () => assert.match(await machine.run(['weir', 'status']), /docker: +Ok/));
});

test('an upgrade restarts the agent, renews the CNI plugin and loses no packet', LONG, async () => {
  await startContainers();
  const label = 'weir.ingress=server:80 GET /public/.*';
  await docker('run', '-d', '--restart', 'always', '-l', label, '--network', NETWORK, 'lab', 'sleep', '3600');
  const proxy = await proxyPid();
  const pid = await machine.run(['systemctl', 'show', '-P', 'MainPID', 'weir']);
  const pinging = ping('-q', '-i', '0.02');
  await machine.run(['weir', 'cni', 'install', NETWORK]);
  await machine.run(['sh', '-c', 'echo older >>/opt/cni/bin/weir']);
  await machine.run(INSTALL, { timeoutMs: 480_000 });
  await docker('exec', 'client', 'killall', '-INT', 'ping');
  assert.match(await pinging, / 0% packet loss/);
  assert.notEqual(await machine.run(['systemctl', 'show', '-P', 'MainPID', 'weir']), pid);
  assert.match(await machine.run(['weir', 'endpoint', 'list']), /server/);
  assert.equal(await proxyPid(), proxy);
  await eventually(() => machine.run(['cmp', '/opt/cni/bin/weir', '/usr/libexec/netavark/weir']));
  assert.match(await machine.run(['/usr/libexec/netavark/weir', 'info']), /api_version/);
});

test(
  'after a reboot the agent is ready before dockerd starts, and containers have network access',
  LONG,
  async () => {
    const mount = ['-v', '/run/weir/ca/bundle.crt:/bundle:ro', '--network', 'none'];
    const reader = ['lab', 'sh', '-c', 'trap exit TERM; cp /bundle /read; sleep 3600 & wait'];
    await docker('run', '-d', '--restart', 'always', '--name', 'reader', ...mount, ...reader);
    const authority = await machine.run(['weir', 'ca', 'print']);
    await docker('exec', 'reader', 'rm', '/read');
    await machine.powerOff();
    await machine.boot();
    for (const runtime of ['containerd', 'docker'])
      assert.ok((await startOf('weir')) < (await startOf(runtime)), runtime);
    assert.doesNotMatch(await machine.run(['journalctl', '--boot', '_PID=1']), /ordering cycle/);
    await ping('-c', '1', '-w', '10');
    await until('a container has read the bundle at its start', async () =>
      (await machine.attempt(['docker', 'exec', 'reader', 'cat', '/read'])).stdout.includes(authority),
    );
  },
);

test('the host firewall is loaded before the network, also if the agent cannot start', LONG, async () => {
  await sh('command -v nft || apt-get install -y --no-install-recommends nftables');
  await sh(
    `echo '{nodeSelector: {}, ingress: [{fromEntities: [cluster]}]}' >/host.yaml; weir policy import /host.yaml`,
  );
  await sh('cp /etc/weir/weir.yaml /weir.kept; echo "no-such-setting: 1" >>/etc/weir/weir.yaml');
  await sh('systemctl enable nftables; systemctl mask weir.socket weir docker.socket docker');
  await machine.powerOff();
  await machine.boot();
  assert.ok((await startOf('nftables')) <= (await startOf('weir-firewall')));
  assert.ok((await startOf('weir-firewall')) <= (await startOf('network-pre.target')));
  for (const step of [
    'true',
    'systemctl reload nftables',
    'systemctl restart nftables',
    'systemctl stop nftables; systemctl start nftables',
  ]) {
    await sh(step);
    await eventually(async () => assert.match(await sh('nft list tables'), /inet weir-firewall$/m, step));
  }
  assert.match(await sh('systemctl stop nftables; nft list tables'), /inet weir-firewall-\d+/);
  await sh('mv /weir.kept /etc/weir/weir.yaml; systemctl unmask weir.socket weir docker.socket docker');
  await sh('systemctl start weir docker');
});

test('apt refuses to remove weir under a Compose project, and the agent keeps running', NEEDS_SYSTEMD, () =>
  assertRemovalRefused(sh, 'apt-get remove -y weir', ...(isLong ? ['apt-get purge -y weir'] : [])),
);

test('apt remove lifts the firewall and the block lists, says so, and keeps the traffic', LONG, async () => {
  await sh(`${UPLINK}; weir block add 203.0.113.9; test -d /sys/fs/bpf/weir/block`);
  const output = await sh('apt-get remove -y weir');
  assert.match(output, /host firewall lifted[^]*block lists lifted[^]*apt purge weir/);
  assert.notEqual((await machine.attempt(['systemctl', 'is-active', 'weir'])).code, 0);
  assert.doesNotMatch(await sh('nft list tables; ls /sys/fs/bpf/weir'), /weir-firewall|block/);
  await ping('-c', '1', '-w', '10');
});

test(
  'an installation after apt remove has the networks, the firewall and the block lists',
  LONG,
  async () => {
    await machine.run(INSTALL, { timeoutMs: 480_000 });
    await docker('run', '--rm', '--network', NETWORK, 'lab', 'ping', '-c', '1', '-w', '10', 'server');
    assert.match(await sh('nft list tables; ls /sys/fs/bpf/weir'), /weir-firewall[^]*block/);
    await sh('test ! -e /usr/lib/weir-removed; apt-get remove -y weir');
  },
);

test('apt purge after apt remove removes everything', LONG, async () => {
  const proxy = await proxyPid();
  // as after apt autoremove
  const libraries = await sh('ls -d /usr/lib/*-linux-gnu/* | grep -E "lib(atomic|bpf|elf)[.-]" | xargs');
  const purge = `tar -cf /libraries.tar ${libraries}; rm ${libraries}; apt-get purge -y weir; tar -C / -xf /libraries.tar`;
  assert.match(await sh(purge), new RegExp(`Docker network ${NETWORK} removed`));
  await until(
    'the proxy has ended',
    async () => (await machine.attempt(['test', '-e', `/proc/${proxy}`])).code !== 0,
  );
  assert.doesNotMatch(await machine.run(['ip', '-o', 'link']), /weir/);
  for (const family of ['-4', '-6'])
    assert.doesNotMatch(await machine.run(['ip', family, 'rule']), /^(?!0:|32766:|32767:)/m);
  assert.equal(await machine.run(['cat', '/proc/sys/net/ipv4/ip_local_reserved_ports']), '');
  assert.equal(await machine.run(['find', '/sys/fs/bpf', '-mindepth', '1', '-not', '-name', '*.debug']), '');
  const folders = ['/etc', '/opt', '/run', '/usr', '/var/lib'];
  const prune = ['-path', '/var/lib/docker', '-prune', '-o'];
  const found = await machine.run(['find', ...folders, ...prune, '-name', '*weir*', '-print']);
  // the machine also sees the files of this one, such as another checkout
  const isOwn = (path: string): boolean =>
    path.startsWith('/run/') ||
    lstatSync(join(machine.folder, 'changes', path), { throwIfNoEntry: false }) !== undefined;
  assert.deepEqual(
    found.split('\n').filter((path) => path !== '' && isOwn(path)),
    [],
  );
});

test('a host that has used many features is after apt purge as before the installation', LONG, async () => {
  await sh('docker rm -f $(docker ps -aq); systemctl disable etcd haproxy'); // services of dependencies
  await machine.powerOff();
  await machine.boot();
  await sh(`${UPLINK}; echo 30000-32767 >/proc/sys/net/ipv4/ip_local_reserved_ports`);
  const fresh = await hostSnapshot(machine);
  await machine.run(INSTALL, { timeoutMs: 480_000 });
  const create = 'docker network create --driver weir --ipam-driver weir';
  await sh(`systemctl stop weir; weir cleanup
    echo 'masquerade-ports: 2000-40000' >>/etc/weir/weir.yaml; systemctl start weir; weir cluster init
    ${create} --ipv6 one; ${create} two; weir network create three; weir cni install three
    docker run -d --restart always --name web --network one -p 8080:80 -l 'weir.ingress=world:80 GET /' lab sleep 3600
    docker run -d --name out --network two -l weir.egress=example.com:443 lab sleep 3600
    docker create --name idle --network two lab true
    weir firewall set all:22; weir firewall mode audit; weir block add 203.0.113.9
    weir floating add lan 192.168.2.100`);
  const used = differences(fresh, await hostSnapshot(machine)).join('\n');
  for (const name of ['weir-vxlan', 'weirsum', 'weir-clients', 'etcd', 'haproxy', '/opt/cni', '2000-40000'])
    assert.ok(used.includes(name), name);
  const output = await sh('apt-get purge -y weir 2>&1');
  assert.doesNotMatch(output, /weir cleanup:/);
  for (const line of [
    'container idle disconnected from two',
    'Docker network one removed',
    'ip6 weir-clients',
    'device weir-vxlan removed',
    'table ip weir removed',
  ])
    assert.ok(output.includes(line), `${line} in:\n${output}`);
  await sh('docker kill web out');
  await eventually(async () => assert.deepEqual(differences(fresh, await hostSnapshot(machine)), []));
  await sh('systemctl restart docker');
  assert.doesNotMatch(
    await sh('journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID docker)'),
    /locate plugin|connect to plugin/,
  );
  await machine.run(INSTALL, { timeoutMs: 480_000 });
  await sh(`${create} one; docker run --rm --network one lab true`);
});
