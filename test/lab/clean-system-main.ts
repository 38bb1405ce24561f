/**
 * clean-system-main SUITE: types the two commands of the README in a clean Debian (bookworm, trixie or testing), as an
 * ordinary user with a fresh clone of the last commit. The system has no Node.js, and gets its own compiler and Docker.
 * It reaches the package registries through slirp4netns, so this machine's network stays as it is.
 */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { peer } from '../support/peers.ts';
import { BootedMachine } from './booted-machine.ts';
import { CHECKOUT } from './host.ts';
import { background, exitCode, run, until } from './run.ts';

/** The authorities that this machine trusts in addition, as for a company's proxy. */
const AUTHORITIES = '/usr/local/share/ca-certificates';
const PREPARE = `
  rm -f /etc/resolv.conf /etc/systemd/system/multi-user.target.wants/docker.service
  echo nameserver 10.0.2.3 >/etc/resolv.conf
  printf '127.0.0.1 localhost %s\\n::1 localhost\\n' "$(uname -n)" >/etc/hosts
  update-ca-certificates
  echo cafile=/etc/ssl/certs/ca-certificates.crt >/root/.npmrc
  useradd --create-home user && chmod 700 /home/user
  echo 'user ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/user
  runuser -l user -c 'git clone --quiet /weir.bundle weir'
  for program in node npm clang docker; do if command -v $program; then exit 1; fi; done`;
const SERVICES = 'find /etc/systemd/system -path "*.wants/*" -printf "%f\\n" | sort -u';
const PACKAGES = 'dpkg --get-selections | grep -w install | cut -f 1';
/** What Docker's packages enable, and the periodic check of e2fsprogs, which any real system has. */
const EXPECTED = /^(docker|containerd|cgroupfs-mount|e2scrub_\w+)\./;

const suite = process.argv[2] ?? '';
await using machine = await BootedMachine.start(`clean-${suite}`, peer(`clean-${suite}`));

async function lines(script: string): Promise<string[]> {
  return (await machine.run(['sh', '-ec', script])).split('\n').filter(Boolean);
}

/** Returns the words that run a command with this machine's cgroups. The lab needs their root, which a booted machine hides. */
async function withRootCgroup(command: string[]): Promise<string[]> {
  const mounts = await run(['findmnt', '-Rrn', '-o', 'TARGET,FSTYPE,FS-OPTIONS', '/sys/fs/cgroup']);
  const script = `umount /sys/fs/cgroup
    echo "$0" | while read -r path type options; do mkdir -p $path; mount -t $type -o $options,rw $type $path; done
    exec "$@"`;
  return machine
    .enter(['unshare', '--mount', 'sh', '-ec', script, mounts, ...command])
    .flatMap((word) => (word === '--all' ? ['--mount', '--net', '--pid', '--uts', '--ipc'] : word));
}

async function type(command: string, needsRootCgroup = false): Promise<void> {
  console.log(`\n${suite}$ ${command}`);
  const login = ['runuser', '-l', 'user', '-c', `cd weir && ${command}`];
  const shell = needsRootCgroup ? await withRootCgroup(login) : machine.enter(login);
  assert.equal(
    await exitCode(background(shell, ['ignore', 'inherit', 'inherit'])),
    0,
    `${suite}: ${command}`,
  );
}

async function connect(): Promise<void> {
  background(
    ['slirp4netns', '--configure', '--disable-host-loopback', `${machine.init}`, 'eth0'],
    'ignore',
  ).unref();
  await until('the machine has a route', async () =>
    (await lines('cat /proc/net/route')).some((line) => /^eth0\s+0{8}/.test(line)),
  );
}

const files = `/proc/${machine.init}/root`;
await run([
  'git',
  '-c',
  'safe.directory=*',
  '-C',
  CHECKOUT,
  'bundle',
  'create',
  `${files}/weir.bundle`,
  'HEAD',
]);
if (existsSync(AUTHORITIES)) await run(['cp', '-rT', AUTHORITIES, `${files}${AUTHORITIES}`]);
await lines(PREPARE);
await connect();
const [services, packages] = [await lines(SERVICES), await lines(PACKAGES)];

await type('sudo scripts/quickstart');
await type('sudo CI=true scripts/test', true);
await machine.powerOff();
await machine.boot();
await connect();
await type('sudo weir endpoint list');
await type('sudo scripts/quickstart');
await type('sudo scripts/quickstart --down');

const installed = await lines(PACKAGES);
assert.deepEqual(
  {
    removedPackages: packages.filter((name) => !installed.includes(name)),
    newServices: (await lines(SERVICES)).filter((name) => !services.includes(name) && !EXPECTED.test(name)),
    listeners: await lines('ss -Hlntup | grep -v containerd || true'),
    commands: await lines('command -v node || true; find /usr/sbin /usr/local/bin -name weir'),
    containers: await lines('docker ps -aq'),
    filesOfRoot: await lines('find /home/user -user root -prune'),
  },
  { removedPackages: [], newServices: [], listeners: [], commands: [], containers: [], filesOfRoot: [] },
);
console.log(`both commands work on a clean Debian ${suite}`);
