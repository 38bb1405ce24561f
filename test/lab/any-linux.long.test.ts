/** Tests the archive and the RPM on a booted machine that has only systemd and Docker. */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { peer } from '../support/peers.ts';
import { assertRemovalRefused } from './adopt-lab.ts';
import { BootedMachine } from './booted-machine.ts';
import { CHECKOUT } from './host.ts';
import { differences, hostSnapshot } from './host-snapshot.ts';
import { importImage } from './image.ts';
import { run } from './run.ts';

const SLOW = { timeoutMs: 900_000 };
const PATH = 'export PATH=$PATH:/usr/local/bin:/opt/bin';
const UPLINK = `ip link add eth0 up type veth peer name lan0; ip link set lan0 up
  ip address add 192.168.2.2/24 dev eth0; ip route add default via 192.168.2.1`;
/** The answer to /cgi-bin/slow has one line at once, and another when /tmp/go exists. */
const SITE = String.raw`mkdir -p /www/cgi-bin; echo hello >/www/public
  printf '#!/bin/sh\necho; echo first; until rm /tmp/go; do sleep 0.1; done 2>/dev/null; echo last\n' >/www/cgi-bin/slow
  chmod +x /www/cgi-bin/slow; trap exit TERM; httpd -f -p 80 -h /www & wait`;

const FORMS = [
  {
    name: 'archive',
    file: /linux-\w+\.tar\.gz$/,
    install: '/form/weir-*/install',
    remove: '/opt/weir/uninstall',
  },
  // the database of rpm does not have /bin/sh here
  {
    name: 'rpm',
    file: /\.rpm$/,
    install: 'rpm -U --replacepkgs --nodeps /form/*.rpm',
    remove: 'rpm -e weir',
  },
] as const;
type Form = (typeof FORMS)[number];

const release = temporaryFolder();
let machine: BootedMachine;

before(async () => {
  for (const { name } of FORMS) await run([join(CHECKOUT, 'scripts/package'), `--${name}`, release], SLOW);
});

function sh(text: string): Promise<string> {
  return machine.run(['sh', '-ec', `${PATH}; ${text}`], SLOW);
}

/** Resolves to the errors of a command that must fail. */
async function refusal(text: string): Promise<string> {
  const { code, stderr } = await machine.attempt(['sh', '-ec', `${PATH}; ${text}`], SLOW);
  assert.notEqual(code, 0, text);
  return stderr;
}

async function copyIn(from: string, to: string): Promise<void> {
  await run(['cp', '-a', '--no-target-directory', from, `/proc/${machine.init}/root${to}`], SLOW);
}

function addUplink(): Promise<string> {
  return run(['nsenter', '-t', String(machine.init), '--net', 'sh', '-ec', UPLINK]);
}

async function reboot(): Promise<void> {
  await machine.powerOff();
  await machine.boot();
  await addUplink();
}

async function startMachine({ name, file }: Form): Promise<void> {
  machine = await BootedMachine.start(name, peer('debian-trixie'));
  const isNative = (each: string): boolean => /arm64|aarch64/.test(each) === (process.arch === 'arm64');
  const found = readdirSync(release).find((each) => file.test(each) && isNative(each)) ?? name;
  await sh('mkdir /form; rm /usr/bin/setpriv');
  await copyIn(join(release, found), `/form/${found}`);
  if (name === 'archive') await sh('cd /form; umask 077; tar -x --no-same-permissions -f *.tar.gz');
  else {
    await copyIn(peer('rpm'), '/rpm');
    await sh('cp -a --update=none /rpm/usr/. /usr');
  }
  await addUplink();
  machine.linkDockerSocket();
  await importImage(machine.folder, 'lab', []);
}

async function startSite(): Promise<void> {
  const start = ['docker', 'run', '-d', '--init', '--restart', 'always', '--network', 'shop', '--name'];
  await sh('docker network create --driver weir --ipam-driver weir shop');
  await machine.run([...start, 'client', 'lab', 'sleep', '3600']);
  const label = 'weir.ingress=client:80 GET /(public|cgi-bin/slow)';
  await machine.run([...start, 'site', '-l', label, 'lab', 'sh', '-c', SITE]);
  await machine.run([...start, 'peer', 'lab', 'sleep', '3600']);
}

async function expectRules(): Promise<void> {
  const get = (path: string): Promise<string> => sh(`docker exec client curl -sm 5 http://site/${path}`);
  await eventually(async () => assert.equal(await get('public'), 'hello'));
  assert.match(await get('private'), /Access denied/);
}

/** Resolves to the programs and libraries of the running agent, HAProxy and etcd. */
async function mappedFiles(): Promise<string[]> {
  const pids = '$(systemctl show -P MainPID weir) $(pidof haproxy) $(pidof etcd)';
  const files = await sh(
    `for pid in ${pids}; do awk '$2 ~ /x/ && $6 ~ "^/" { print $6 }' /proc/$pid/maps; done`,
  );
  return [...new Set(files.split('\n'))];
}

async function expectOwnFiles(): Promise<void> {
  const files = await mappedFiles();
  for (const name of ['bin/node', 'lib/libbpf.so.1', 'lib/libc.so.6', 'libexec/haproxy', 'libexec/etcd'])
    assert.ok(files.includes(`/opt/weir/${name}`), `${name} in ${files.join(' ')}`);
  assert.deepEqual(
    files.filter((path) => !path.startsWith('/opt/weir/')),
    [],
  );
}

async function addressesByName(): Promise<Map<string, string>> {
  const endpoints = JSON.parse(await sh('weir endpoint list -o json')) as {
    containerName: string;
    ipv4: string;
  }[];
  return new Map(endpoints.map(({ containerName, ipv4 }) => [containerName, ipv4]));
}

async function expectSeamless(upgrade: string): Promise<void> {
  const agent = await sh('systemctl show -P MainPID weir');
  const addresses = await addressesByName();
  await sh('docker exec client rm -f /tmp/got');
  const pinging = sh('docker exec client ping -q -i 0.02 peer');
  const download = sh(
    'docker exec client sh -c "curl -sSN http://site/cgi-bin/slow >/tmp/got; cat /tmp/got"',
  );
  await eventually(() => sh('docker exec client grep first /tmp/got'));
  await sh(upgrade);
  await expectRules();
  await sh('docker exec client killall -INT ping; docker exec site touch /tmp/go');
  const [, sent = '', received = ''] = /(\d+) packets transmitted, (\d+)/.exec(await pinging) ?? [];
  assert.ok(Number(sent) > 0 && Number(sent) - Number(received) <= 1, `${received} of ${sent}`); // one may be on its way
  assert.equal(await download, 'first\nlast');
  assert.notEqual(await sh('systemctl show -P MainPID weir'), agent);
  assert.deepEqual(await addressesByName(), addresses);
}

function testUse({ name, install }: Form): void {
  test(`${name}: rules on requests and a cluster work with no program or library of the host`, async () => {
    await sh(
      'for program in haproxy etcd wg setpriv node ip nft; do if command -v $program; then exit 1; fi; done',
    );
    await sh(install);
    assert.equal(await sh('systemctl is-enabled weir weir-firewall'), 'enabled\nenabled');
    await sh(
      'test -x /etc/systemd/system-generators/weir || test -x /usr/lib/systemd/system-generators/weir',
    );
    assert.match(await sh('weir version'), /^Bundled: .*etcd 3\.\d+.*haproxy \d/m);
    await sh(
      'cd /opt/weir/LICENSES; ls common-licenses/LGPL-2.1 common-licenses/GPL-3 debian/etcd-server.txt',
    );
    await startSite();
    await sh('weir cluster init; weir cluster encryption on; weir cluster encryption off');
    await expectRules();
    await expectOwnFiles();
  });

  test(`${name}: an upgrade keeps settings, addresses, packets and a request in progress`, async () => {
    await sh("echo 'log-level: debug' >>/etc/weir/weir.yaml; echo former >/opt/weir/dist/commit");
    await expectSeamless(install);
    assert.match(await sh('weir config'), /log-level +debug/);
    assert.doesNotMatch(await sh('weir version'), /former/);
    await eventually(() => sh('weir status'));
  });

  test(`${name}: after a reboot the agent is ready before dockerd, and the rules apply`, async () => {
    await reboot();
    const times = await sh(
      'for unit in weir docker; do systemctl show -P ActiveEnterTimestampMonotonic $unit; done',
    );
    const [weir = 0, docker = 0] = times.split('\n').map(Number);
    assert.ok(weir > 0 && weir < docker, times);
    assert.equal(await sh('systemctl is-active weir-firewall'), 'active');
    await expectRules();
  });
}

function testRemoval({ name, install, remove }: Form): void {
  test(`${name}: a removal under a Compose project is refused, and the agent keeps running`, () =>
    assertRemovalRefused(sh, remove, ...(name === 'archive' ? [`${remove} --keep-state`] : [])));

  test(`${name}: a removal that cannot read the settings keeps the command, and can be repeated`, async () => {
    await sh("echo 'no-such-setting: 1' >>/etc/weir/weir.yaml");
    assert.match(await refusal(remove), /no-such-setting[^]*weir stays installed/);
    await sh("sed -i '$d' /etc/weir/weir.yaml");
    assert.match(await sh(remove), /Docker network shop removed/);
    await sh('test ! -e /opt/weir; test ! -e /var/lib/weir; docker rm -f client site peer');
  });

  test(`${name}: the host is after the removal as before the installation`, async () => {
    await sh('apt-get install -y --no-install-recommends nftables iproute2; rm -rf /etc/weir');
    await reboot();
    const fresh = await hostSnapshot(machine);
    await sh(install);
    await startSite();
    await sh('weir cluster init; weir cni install shop; weir block add 203.0.113.9');
    await expectRules();
    await sh(`${remove}; docker rm -f client site peer`);
    await eventually(async () => assert.deepEqual(differences(fresh, await hostSnapshot(machine)), []));
  });
}

describe('the archive', () => {
  const [form] = FORMS;
  before(() => startMachine(form));
  after(() => machine[Symbol.asyncDispose]());

  test('install refuses a damaged archive, a package and an unusable /opt, and changes nothing', async () => {
    const cases = [
      ['mv /form/*/weir/bin/node /node', 'mv /node /form/*/weir/bin', /missing or damaged/],
      [
        'touch /usr/lib/systemd/system/weir.service',
        'rm /usr/lib/systemd/system/weir.service',
        /as a package/,
      ],
      ['mkdir /opt/weir', 'rmdir /opt/weir', /is not from this archive/],
      ['mount -t tmpfs -o size=1m full /opt', 'test -z "$(ls /opt)"; umount /opt', /No space left/],
      ['mount -t tmpfs -o noexec data /opt', 'test -z "$(ls /opt)"; umount /opt', /without noexec/],
    ] as const;
    for (const [prepare, undo, message] of cases) {
      await sh(prepare);
      assert.match(await refusal(form.install), message);
      await sh(`${undo}; test ! -e /opt/weir; test ! -e /etc/weir`);
    }
  });

  testUse(form);

  test('an upgrade leaves unchanged programs running, and deletes the files of the former version', async () => {
    // After the reboot, the agent is ready before etcd has started.
    await eventually(() => sh('pidof etcd && weir status'));
    const programs = await sh('pidof haproxy etcd');
    await sh('cd /opt/weir; mkdir old; touch old/file; sha256sum ./old/file >>SHA256SUMS; rm LICENSE');
    await expectSeamless(form.install);
    assert.equal(await sh('test ! -e /opt/weir/old -a -e /opt/weir/LICENSE; pidof haproxy etcd'), programs);
  });

  test('uninstall --keep-state keeps the traffic, and the next installation the networks', async () => {
    await sh(
      '/opt/weir/uninstall --keep-state; test ! -e /opt/weir; docker exec client ping -c 1 -w 10 peer',
    );
    await sh(form.install);
    assert.match(await sh('weir config'), /log-level +debug/);
    await sh('docker restart site');
    await expectRules();
  });

  test('the agent, HAProxy and etcd work in a root that has only glibc 2.28', async () => {
    await copyIn(join(peer('glibc-2.28'), 'x86_64-conda-linux-gnu/sysroot'), '/rhel8');
    const shared = '/opt/weir /run /sys /proc /dev /var/lib /etc/weir';
    await sh(`systemctl stop weir weir.socket; kill -KILL $(pidof haproxy etcd); mount --make-rshared /run
      for folder in ${shared}; do mkdir -p /rhel8$folder; mount --rbind $folder /rhel8$folder; done
      ln -s ../run /rhel8/var/run; mkdir /run/systemd/system/weir.service.d
      printf '[Service]\\nExecStart=\\nExecStart=chroot /rhel8 /opt/weir/bin/weir agent\\n' >/run/systemd/system/weir.service.d/root.conf
      systemctl daemon-reload; systemctl start weir; docker restart site`);
    assert.equal(await sh('chroot /rhel8 getconf GNU_LIBC_VERSION'), 'glibc 2.28');
    await expectRules();
    await eventually(() => sh('chroot /rhel8 /opt/weir/bin/weir status'));
    assert.deepEqual(
      (await mappedFiles()).filter((path) => !path.startsWith('/rhel8/opt/weir/')),
      [],
    );
    await reboot();
  });

  testRemoval(form);

  test('with a read-only /usr, the command is in /opt/bin', async () => {
    await sh(`mount --bind -o ro /usr /usr; ${form.install}`);
    assert.equal(await sh('command -v weir'), '/opt/bin/weir');
    await startSite();
    await expectRules();
    await sh(`${form.remove}; test ! -e /opt/bin`);
  });
});

describe('the RPM', () => {
  const [, form] = FORMS;
  before(() => startMachine(form));
  after(() => machine[Symbol.asyncDispose]());
  testUse(form);
  testRemoval(form);
});
