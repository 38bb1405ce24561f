/**
 * Runs the features under the restrictions of weir's units: the Debian package on two booted machines, whose LAN has a
 * third machine with HTTPS sites. The tests build on each other, so the later ones run with all earlier features on.
 */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import { peer } from '../support/peers.ts';
import { BootedMachine } from './booted-machine.ts';
import { CHECKOUT } from './host.ts';
import { BUNDLE, SITE, type Sites, startSites } from './https-lab.ts';
import { importImage } from './image.ts';
import type { LabNamespace } from './namespace.ts';
import { run } from './run.ts';
import { untilRelayed } from './sandbox-lab.ts';

const SLOW = { timeoutMs: 480_000 };
const [FIRST, SECOND, BLOCKED, FLOATING] = [
  '192.168.93.11',
  '192.168.93.12',
  '192.168.93.66',
  '203.0.113.10',
];
/** Not a mount at first, so a unit has to mount it where the host sees it. */
const BPFFS = '/run/own-bpf';
const SETTINGS = `bpffs: ${BPFFS}
upstream-ca: /etc/weir/upstream.crt
floating-hook: /etc/weir/hook
notify-file: /etc/weir/webhooks
page-listen: 127.0.0.1:8900
`;
const CURL = "curl -sS -m 5 --noproxy '*'";
const SERVER = `lab sh -c 'echo hello >/www/public; trap exit TERM; httpd -f -p 80 -h /www & wait'`;
const IDLE = `lab sh -c 'trap exit TERM; sleep 3600 & wait'`;
/** Like `sudo`, /usr/local/bin/setuid-cat reads what only root may. */
const USER = `useradd -m alice; chmod 700 /home/alice; su alice -c 'echo of-alice >~/token'
  echo of-root >/root/token; chmod 600 /root/token; install -m 4755 /bin/cat /usr/local/bin/setuid-cat`;
/** It leaves files in /tmp, /home and /etc, and changes a route. */
const HOOK = `#!/bin/sh -e
ip route replace blackhole 198.51.100.77
runuser -u alice -- touch /home/alice/hook
echo "$@" | tee /tmp/hook >/etc/hook
`;
const WEBHOOK = `require('http').createServer((request, response) => request.on('data', (text) =>
  fs.appendFileSync('/notified', text)).on('end', () => response.end())).listen(8901, '127.0.0.1')`;

const started = new AsyncDisposableStack();
let sites: Sites;
let first: BootedMachine;
let second: BootedMachine;
let stranger: LabNamespace;
let uplinks = 0;

function sh(script: string, machine = first): Promise<string> {
  return machine.run(['sh', '-ec', script], SLOW);
}

function write(machine: BootedMachine, path: string, text: string, mode = 0o600): void {
  writeFileSync(`/proc/${machine.init}/root${path}`, text, { mode });
}

async function addUplink(machine: BootedMachine, address: string): Promise<void> {
  const owner = await sites.lan.segment.neighbour(`unit-uplink${uplinks++}`);
  await owner.run(['ip', 'link', 'set', 'eth0', 'netns', String(machine.init)]);
  await sh(
    `ip link set eth0 up; ip address add ${address}/24 dev eth0; ip route add default via ${SITE}`,
    machine,
  );
}

async function install(machine: BootedMachine, file: string, address: string): Promise<void> {
  await addUplink(machine, address);
  await run(['cp', '-rT', peer('package-depends'), `/proc/${machine.init}/root/depends`]);
  await run(['cp', file, `/proc/${machine.init}/root/weir.deb`]);
  await sh(
    `mkdir /etc/weir; rm -f /etc/resolv.conf; echo 'nameserver ${SITE}' >/etc/resolv.conf; ${USER}`,
    machine,
  );
  write(machine, '/etc/weir/weir.yaml', `${SETTINGS}node-name: host${address.slice(-1)}\n`);
  write(machine, '/etc/weir/upstream.crt', readFileSync(sites.outside.authority.cert, 'utf8'));
  write(machine, '/etc/weir/webhooks', 'json http://127.0.0.1:8901/\n');
  write(machine, '/etc/weir/hook', HOOK, 0o700);
  await sh(
    `find /depends -name "*.deb" | xargs -r dpkg --install --refuse-downgrade --skip-same-version
    systemctl disable --now etcd haproxy || true; dpkg --install --force-confold /weir.deb`,
    machine,
  );
  machine.linkDockerSocket();
  await importImage(machine.folder, 'lab', []);
}

function start(name: string, options: string, machine = first): Promise<string> {
  return sh(`docker run -d --restart always --name ${name} ${options}`, machine);
}

function fetchIn(container: string, url: string): Promise<string> {
  return sh(`docker exec ${container} ${CURL} ${url}`);
}

function fetchFrom(place: LabNamespace, url: string): Promise<string> {
  return place.run(['sh', '-c', `${CURL} ${url}`]);
}

async function expectHello(fetch: () => Promise<string>): Promise<void> {
  await eventually(async () => assert.equal(await fetch(), 'hello'));
}

async function expectSecret(value: string): Promise<void> {
  await eventually(async () => assert.equal(await fetchIn('agent', 'https://api.example/'), 'ok'));
  assert.equal(sites.outside.server.take()?.headers['authorization'], `Bearer ${value}`);
}

async function expectRules(): Promise<void> {
  await expectHello(() => fetchFrom(sites.outside.place, `${FIRST}:8080/public`));
  await expectHello(() => fetchIn('client', 'site/public'));
  assert.match(await fetchIn('client', 'site/private'), /Access denied/);
  await expectSecret('of-alice');
  await eventually(async () => assert.equal(await fetchIn('bridged', '-k https://api.example/'), 'ok'));
  await assert.rejects(fetchIn('bridged', '-k https://other.example/'), /Could not resolve/);
  await assert.rejects(fetchFrom(stranger, `${FIRST}:8080/public`), /timed out|Timeout/);
  await eventually(() => sh('weir status'));
}

async function expectPage(): Promise<void> {
  const login = `-H 'content-type: application/json' -H 'weir-page: 1' -d '{"password":"the admin password"}'`;
  await eventually(() => sh(`${CURL} -f -c /cookies ${login} 127.0.0.1:8900/login`));
  assert.match(await sh(`${CURL} -b /cookies 127.0.0.1:8900/v1/containers`), /"client"/);
}

async function expectLocalhost(): Promise<void> {
  await sh('docker run -d --network host -v /www:/www lab httpd -f -p 127.0.0.1:82 -h /www');
  await expectHello(() => sh(`${CURL} 127.0.0.1:82/public`));
  assert.equal(
    await sh(
      `weir run --allow localhost:82 -- --rm lab sh -c "${untilRelayed(82)}; ${CURL} 127.0.0.1:82/public"`,
    ),
    'hello',
  );
}

before(
  async () => {
    sites = started.use(await startSites('unit'));
    stranger = await sites.lan.segment.neighbour('unit-stranger', `${BLOCKED}/24`);
    first = started.use(await BootedMachine.start('unit1', '/', { hasRootCgroup: true }));
    second = started.use(await BootedMachine.start('unit2', '/'));
    const env = { DPKG_DEB_COMPRESSOR_LEVEL: '1' };
    const output = await run([join(CHECKOUT, 'scripts/package'), first.folder], { ...SLOW, env });
    const file = output.split('\n').at(-1) ?? '';
    await Promise.all([install(first, file, FIRST), install(second, file, SECOND)]);
  },
  { timeout: 900_000 },
);
after(() => started.disposeAsync());

test('the agent runs with the restrictions, and the host sees the file system that it has mounted', async () => {
  const status = await sh('cat /proc/$(systemctl show -P MainPID weir)/status');
  assert.match(status, /^Seccomp:\s+2$/m);
  assert.equal(await sh(`stat -f -c %T ${BPFFS}/weir`), 'bpf_fs');
});

test('two hosts form a cluster with etcd, and encrypt the traffic of their containers', async () => {
  const [command = ''] = /weir cluster join \S+/.exec(await sh('weir cluster init')) ?? [];
  await sh(command, second);
  await sh('weir cluster encryption on; weir network create --span cluster shop');
  await eventually(() => sh('docker network inspect shop', second));
  await start('far', `--network shop ${SERVER}`, second);
  await start('client', `--network shop ${IDLE}`);
  await expectHello(() => fetchIn('client', 'far/public'));
  assert.match(await sh('wg show all transfer'), /\t[1-9]\d*\t[1-9]\d*$/m);
});

test('a published port answers another machine and the host', async () => {
  await start('web', `--network shop -p 8080:80 ${SERVER}`);
  await expectHello(() => fetchFrom(sites.outside.place, `${FIRST}:8080/public`));
  await expectHello(() => sh(`${CURL} 127.0.0.1:8080/public`));
});

test('rules on requests and on DNS names allow and deny', async () => {
  await start('site', `--network shop -l 'weir.ingress=client:80 GET /public' ${SERVER}`);
  await expectHello(() => fetchIn('client', 'site/public'));
  assert.match(await fetchIn('client', 'site/private'), /Access denied/);
  await start('named', `--network shop -l weir.egress=api.example:443 ${IDLE}`);
  await eventually(async () => assert.equal(await fetchIn('named', '-k https://api.example/'), 'ok'));
  await assert.rejects(fetchIn('named', '-k https://other.example/'), /Could not resolve/);
});

test("a secret's command reads home folders, changes its user, and uses setuid programs and namespaces", async () => {
  const set = (command: string): Promise<string> =>
    first.run([
      ...['weir', 'secret', 'set', 'api', '--for', 'api.example', '--header', 'Authorization: Bearer {}'],
      ...['--every', '1h', '--from-command', command],
    ]);
  await set('echo first');
  await start(
    'agent',
    `--network shop -v ${BUNDLE} -l weir.secrets=api -l weir.egress=api.example:443 ${IDLE}`,
  );
  await expectSecret('first');
  for (const [command, value] of [
    ['cat ~/token', 'of-root'],
    ['runuser -u alice -- cat /home/alice/token', 'of-alice'],
    ['runuser -u alice -- setuid-cat /root/token', 'of-root'],
    ["su - alice -c 'cat token'", 'of-alice'],
    ['docker run --rm --network none -v /root:/root lab cat /root/token', 'of-root'],
    [
      "unshare --mount --pid --fork sh -c 'mount --bind /home/alice /mnt; chroot / cat /mnt/token'",
      'of-alice',
    ],
  ] as const) {
    await set(command);
    await eventually(() => expectSecret(value));
  }
});

test("the hook of a floating address changes the host's files and routes", async () => {
  await sh(`weir floating add public ${FLOATING} --announce hook --hosts host1`);
  await start('floating', `--network shop -l weir.service=float:80 -l weir.publish=public:80:80 ${SERVER}`);
  await eventually(async () =>
    assert.equal(await sh('cat /tmp/hook /etc/hook'), `add ${FLOATING}\nadd ${FLOATING}`),
  );
  assert.match(await sh('test -e /home/alice/hook; ip route'), /blackhole 198\.51\.100\.77/);
  await sites.outside.place.run(['ip', 'route', 'add', FLOATING, 'via', FIRST]);
  await expectHello(() => fetchFrom(sites.outside.place, `${FLOATING}/public`));
});

test('a notification reaches its webhook', async () => {
  for (const machine of [first, second])
    await machine.run(['systemd-run', '/usr/lib/weir/bin/node', '-e', WEBHOOK]);
  await eventually(() => sh('weir notify test --local'));
  assert.match(await sh('cat /notified'), /"host1"/);
});

test('the host firewall closes a port, and a block list drops an address', async () => {
  await sh(
    'mkdir /www; echo hello >/www/public; docker run -d --network host -v /www:/www lab httpd -f -p 81 -h /www',
  );
  for (const port of [81, 8080]) await expectHello(() => fetchFrom(stranger, `${FIRST}:${port}/public`));
  await sh('weir firewall set all:8080,all:80,all:82');
  await assert.rejects(fetchFrom(stranger, `${FIRST}:81/public`), /timed out|Timeout/);
  await expectHello(() => fetchFrom(stranger, `${FIRST}:8080/public`));
  await sh(`weir block add ${BLOCKED}`);
  await assert.rejects(fetchFrom(stranger, `${FIRST}:8080/public`), /timed out|Timeout/);
});

test("rules hold on Docker's bridge", async () => {
  await sh('weir bridges on --yes; docker network create plain');
  await start('bridged', `--network plain -l weir.egress=api.example:443 ${IDLE}`);
  await eventually(async () => assert.equal(await fetchIn('bridged', '-k https://api.example/'), 'ok'));
  await assert.rejects(fetchIn('bridged', '-k https://other.example/'), /Could not resolve/);
});

test('the permanent page accepts a login, and lists the containers', async () => {
  await sh('echo the admin password | weir ui password');
  await expectPage();
});

test("a sandbox of weir run reaches a port of the host's localhost", expectLocalhost);

test('an allow expires while the service is stopped, and weir.socket then starts the agent', async () => {
  await sh('weir allow named web:80 --for 1h');
  const web = await sh("docker inspect -f '{{.NetworkSettings.Networks.shop.IPAddress}}' web");
  await expectHello(() => fetchIn('named', `${web}/public`));
  await sh('weir allow named web:80 --for 5s; systemctl stop weir');
  await eventually(() => sh('test -s /var/lib/weir/deadline.log -a ! -e /var/lib/weir/deadline'));
  await eventually(() => sh('test ! -S /run/weir/weir.sock'));
  await assert.rejects(fetchIn('named', `${web}/public`), /timed out|Timeout/);
  assert.equal(await sh('systemctl show -P ActiveState weir'), 'inactive');
  await expectHello(() => sh(`docker run --rm --network shop lab ${CURL} ${web}/public`));
  await eventually(() => sh('systemctl is-active weir'));
});

/** Freezes the service just before an allow ends. `ended` is a script that succeeds once the frozen agent is dealt with. */
async function expectExpiryWhileFrozen(ended: string): Promise<void> {
  await sh('weir allow named web:80 --for 1h');
  const web = await sh("docker inspect -f '{{.NetworkSettings.Networks.shop.IPAddress}}' web");
  await expectHello(() => fetchIn('named', `${web}/public`));
  await sh('rm -f /var/lib/weir/deadline.log; weir allow named web:80 --for 10s; systemctl freeze weir');
  try {
    await eventually(() => sh(ended));
    await eventually(() => sh('test ! -e /var/lib/weir/deadline'));
    await assert.rejects(fetchIn('named', `${web}/public`), /timed out|Timeout/);
  } finally {
    await sh('systemctl thaw weir');
  }
  await eventually(() => sh('weir status'));
  await expectRules();
}

test('an allow expires while the service is frozen, whose agent the watchdog kills', () =>
  expectExpiryWhileFrozen('journalctl | grep -E "weir.service: Watchdog timeout|killing the agent"'));

test('without the watchdog, the timer ends an allow of a frozen service, whose agent returns when it is thawed', async () => {
  const dropIn = '/run/systemd/system/weir.service.d';
  await sh(`mkdir -p ${dropIn}; printf '[Service]\\nWatchdogSec=0\\n' >${dropIn}/debug.conf`);
  await sh('systemctl daemon-reload; systemctl restart weir');
  await expectExpiryWhileFrozen(
    'journalctl -t weir | grep "killing the agent"; cat /var/lib/weir/deadline.log',
  );
  await sh(`rm ${dropIn}/debug.conf; systemctl daemon-reload`);
});

test('a restart keeps the proxy, etcd and the rules', async () => {
  await expectRules();
  const programs = await sh('pidof haproxy etcd');
  await sh('systemctl restart weir');
  await expectRules();
  await expectHello(() => fetchIn('client', 'far/public'));
  assert.equal(await sh('pidof haproxy etcd'), programs);
});

test('after a boot without the agent, weir-firewall.service alone loads the tables and the block list', async () => {
  await sh('systemctl mask weir.socket weir docker.socket docker');
  await first.powerOff();
  await first.boot();
  await addUplink(first, FIRST);
  assert.equal(await sh('systemctl is-active weir-firewall'), 'active');
  assert.match(await sh('journalctl -b -u weir-firewall'), /host firewall loaded[^]*wait for the agent/);
  assert.match(await sh(`ls -R ${BPFFS}/weir`), /gate/);
  // A real machine has its uplink at boot.
  await sh(`rm -rf ${BPFFS}/weir/block; systemctl reload weir-firewall`);
  await eventually(async () =>
    assert.match(await sh('journalctl -b -u weir-firewall'), /lists loaded on eth0/),
  );
  assert.match(await sh('nft list tables'), /inet weir-firewall$/m);
  await sites.outside.place.run(['ip', 'neighbour', 'flush', 'all']);
  await eventually(() => assert.rejects(fetchFrom(sites.outside.place, `${FIRST}:8080`), /connect to/));
  await assert.rejects(fetchFrom(stranger, `${FIRST}:8080`), /timed out|Timeout/);
});

test("the agent takes over from weir-firewall.service, also with the manual's tighter drop-in", async () => {
  const page = readFileSync(join(CHECKOUT, 'docs/reference/systemd.md'), 'utf8');
  const [, dropIn = ''] = /## Tighten[^]*?```ini\n([^`]+)/.exec(page) ?? [];
  await sh('mkdir /etc/systemd/system/weir.service.d');
  write(first, '/etc/systemd/system/weir.service.d/tight.conf', dropIn, 0o644);
  await sh('systemctl unmask weir.socket weir docker.socket docker; systemctl start weir docker');
  await expectRules();
  await expectHello(() => fetchIn('client', 'far/public'));
  await expectPage();
  await expectLocalhost();
  assert.match(await sh('cat /proc/$(systemctl show -P MainPID weir)/status'), /^NoNewPrivs:\s+1$/m);
});
