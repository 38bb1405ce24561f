/** weir's tables and its accept rule, while other programs change the firewall. */
import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { after, before, mock, test } from 'node:test';
import { Drift, silentLog } from '../../base/core/index.ts';
import { ConfigFlag } from '../../bpf/index.ts';
import {
  bridgeRules,
  closedChains,
  hostRulesComparisons,
  closedPorts,
  datapathChecks,
  tearDownHost,
} from '../../network/datapath/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import { lockFolder, Netlink, NftTable, readChains } from '../../base/kernel/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { variants } from '../support/long.ts';
import * as rig from './datapath-rig.ts';
import { scratchBpffs } from './scratch.ts';

enterOwnNamespace();

const COMMANDS = ['nft', 'legacy'].flatMap((kind) => variants([`iptables-${kind}`, `ip6tables-${kind}`]));
const bpffs = scratchBpffs();
let datapath: Datapath;
const sh = (command: string) => execSync(command, { stdio: 'pipe', encoding: 'utf8' });
const status = async () => datapathChecks(datapath)['firewall']?.();
const check = () => datapath.hostRouting.update();
const usesStack = () =>
  ((datapath.object.maps.config.get(0)?.flags ?? 0) & ConfigFlag.CONFIG_HOST_STACK) !== 0;

before(async () => {
  sh(
    'ip link add docker0 type bridge; ip link add virbr0 type bridge; ip link add nic0 up type veth peer far0',
  );
  sh(
    'ip link set lo up; ip link set far0 up; ip address add 192.0.2.7/24 dev nic0; ip route add default via 192.0.2.1',
  );
  sh('sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=0');
  datapath = await rig.startDatapath(bpffs.path);
});
after(async () => {
  await datapath.close();
  bpffs[Symbol.dispose]();
});

const listed = (what: string) => sh(`nft list ${what}`);
const REQUEST = { protocol: 'tcp', hostAddress: '', hostPortEnd: 0 } as const;

test('the stack is the default, and the tables follow the published ports', async () => {
  assert.ok(usesStack());
  assert.deepEqual(await status(), {
    state: 'ok',
    message: "traffic to and from the world passes the host's stack",
    details: { hostRouting: 'kernel' },
  });
  await rig.populate(datapath, 2);
  datapath.ports.publish('endpoint-1', [
    { ...REQUEST, hostPort: 8080, port: 80 },
    { ...REQUEST, hostAddress: '192.0.2.7', protocol: 'udp', hostPort: 5353, port: 53 },
    { ...REQUEST, hostAddress: '127.0.0.1', hostPort: 5432, port: 5432 },
  ]);
  datapath.ports.publish('endpoint-2', [{ ...REQUEST, hostPort: 8081, port: 80 }]);
  assert.match(listed('map ip weir ports'), /tcp \. 8081 : 10\.210\.0\.11 \. 80/);
  datapath.ports.unpublish('endpoint-2');
  assert.match(listed('map ip weir ports'), /elements = \{ tcp \. 8080 : 10\.210\.0\.10 \. 80 \}/);
  assert.match(listed('map ip6 weir ports'), /elements = \{ tcp \. 8080 : fd00:210::10 \. 80 \}/);
  assert.match(
    listed('map ip weir ports-by-address'),
    /\{ 192\.0\.2\.7 \. udp \. 5353 : 10\.210\.0\.10 \. 53 \}/,
  );
  assert.doesNotMatch(listed('ruleset'), /5432/);
});

test("another program's change of its own table does not build weir's rules again", () => {
  const repair = mock.method(NftTable.prototype, 'repair');
  for (const verb of ['add', 'delete']) {
    sh(`nft ${verb} table ip other`);
    check();
  }
  repair.mock.restore();
  const contents = repair.mock.calls.map((call) => call.arguments[0]);
  assert.ok(contents.length > 0);
  assert.equal(new Set(contents).size, contents.length / 2);
});

test('a saved rule set loads before any device exists, with every kind of rule', async () => {
  await datapath.close();
  const subnets = () => [
    { cidr: '10.211.1.0/24', outside: { source: '192.0.2.8' } },
    { cidr: '10.211.2.0/24', isRouted: true as const },
    { cidr: 'fd00:211::/64', outside: { source: '2001:db8::8' } },
  ];
  datapath = await rig.startDatapath(bpffs.path, {
    subnets,
    uplinks: ['nic0'],
    nativeCidrs: ['198.18.0.0/15'],
  });
  await rig.populate(datapath, 1);
  datapath.ports.publish('endpoint-1', [{ ...REQUEST, hostPort: 8080, port: 80 }]);
  const backends = ['10.210.0.10', '10.210.0.11', 'fd00:210::10'].map((address) => ({
    address,
    port: 80,
    weight: 2,
  }));
  const service = { protocol: 'tcp', addresses: ['10.210.0.200'], affinitySeconds: 60 } as const;
  datapath.balancer.set({ ...service, key: 'web', port: 80, hostPorts: [8090], backends });
  datapath.balancer.set({ ...service, key: 'empty', port: 81, hostPorts: [8091], backends: [] });
  sh('nft add table ip docker-bridges; nft add chain ip docker-bridges raw-PREROUTING');
  check();
  const saved = listed('ruleset');
  sh('nft delete table ip docker-bridges');
  check();
  for (const part of [
    /fib daddr oifname "br-\*" ip6 daddr set/,
    /update @clients-/,
    /snat to 192\.0\.2\.8:/,
    /oifname "nic0" iifname "weir\*"/,
    /dup to ::1/,
    /dup to ip6 daddr device iif/, // nft 1.1 loads only a device that has the type of one
  ])
    assert.match(saved, part);
  const again = execSync(`unshare --net sh -c 'nft -f - && nft list ruleset'`, {
    input: saved,
    encoding: 'utf8',
  });
  assert.deepEqual(again.split('\n').toSorted(), saved.split('\n').toSorted());
});

test('repairs tables that were flushed, changed, or replaced by an older copy', async () => {
  const older = listed('ruleset');
  datapath.ports.unpublish('endpoint-1');
  datapath.ports.publish('endpoint-1', [{ ...REQUEST, hostPort: 8080, port: 81 }]);
  datapath.balancer.remove('web');
  const lines = () => listed('ruleset').split('\n').toSorted().join('\n');
  const expected = lines();
  for (const input of variants([
    'flush ruleset',
    `flush ruleset\n${older}`,
    'flush map ip weir ports',
    'flush chain ip6 weir leaving',
    'insert rule ip weir forward drop',
    'delete table ip weir; table ip weir { set ports { type mark; }; }',
  ])) {
    execSync('nft -f -', { input: `${input}\n` });
    await rig.until(`repaired after ${input.slice(0, 40)}`, () => lines() === expected);
  }
  assert.equal((await status())?.state, 'ok');
});

/** The rules of dockerd 20.10 for one bridge. */
const OLD_DOCKER = [
  '-A FORWARD -j DOCKER-USER',
  '-A FORWARD -j DOCKER-ISOLATION-STAGE-1',
  '-A FORWARD -o docker0 -j DOCKER',
  '-A FORWARD -i docker0 ! -o docker0 -j ACCEPT',
];
const JUMP = '-A FORWARD -j WEIR-FORWARD';

for (const command of variants(COMMANDS)) {
  const iptables = (rule: string) => sh(`${command} -w ${rule}`);
  const rulesOf = (chain: string) => iptables(`-S ${chain}`).trim().split('\n').slice(1);

  test(`${command}: restores the accept rule after a flush, and keeps it behind the host's rules`, async () => {
    for (const rule of ['-N DOCKER-USER', '-P FORWARD DROP', '-F']) iptables(rule);
    await rig.until('the accept rule', () => rulesOf('FORWARD').includes(JUMP));
    assert.deepEqual(rulesOf('WEIR-FORWARD'), [
      '-A WEIR-FORWARD -o weir+ -j CLASSIFY --set-class 7700:0010',
      '-A WEIR-FORWARD -o weir+ -j ACCEPT',
      '-A WEIR-FORWARD -i weir+ -j ACCEPT',
    ]);
    iptables('-A FORWARD -j REJECT');
    check();
    assert.equal(rulesOf('FORWARD').indexOf(JUMP), 1);
  });

  test(`${command}: moves the accept rule behind Docker's, and changes no other rule or counter`, () => {
    iptables('-F');
    for (const name of ['', '-ISOLATION-STAGE-1']) iptables(`-N DOCKER${name}`);
    const last = ['-A FORWARD -j ZONE', '-A FORWARD -p udp', '-A FORWARD -j DROP'];
    for (const rule of [
      '-N ZONE',
      '-A ZONE -p tcp -c 7 700 -j RETURN',
      '-A OUTPUT -p tcp -c 5 500 -j ZONE', // only TCP: the kernel sends IPv6 packets of its own
      ...OLD_DOCKER,
      ...last,
    ])
      iptables(rule);
    const saved = () => sh(`${command}-save -c -t filter`).replaceAll(/^(?:#|:|.*WEIR).*\n/gm, '');
    const former = saved();
    check();
    assert.deepEqual(rulesOf('FORWARD'), [...OLD_DOCKER, JUMP, ...last]);
    assert.equal(saved(), former);
    iptables('-D FORWARD -j WEIR-FORWARD');
    iptables(`-I FORWARD ${OLD_DOCKER.length + 1} -m comment --comment kept -j WEIR-FORWARD`);
    check();
    assert.match(sh(`${command}-save -c`), /kept -j WEIR/, 'a rule in place is not written again');
  });
}

test("finds the host's rules for Docker's bridges, and forward chains that drop, until weir's devices have them too", () => {
  const lines = (): string[] => [
    ...bridgeRules(readChains(), [4]),
    ...closedChains(readChains(), [4]).map(({ line }) => line),
  ];
  assert.deepEqual(lines(), [], "Docker's own rules");
  const steps = [
    ['iptables-nft -I DOCKER-USER -i br-+ -d 169.254.169.254 -j DROP', /DOCKER-USER .* br-\+ .* weir\+/],
    ['iptables-legacy -w -I FORWARD -i docker0 -d 10.0.0.0/8 -j REJECT', /FORWARD .* docker0 .* weir\+/],
  ] as const;
  for (const [command, line] of steps) {
    sh(command);
    assert.match(lines().join(), line);
    const own = command.replace(/br-\+|docker0/, 'weir+');
    for (const other of [own.replace(/-d \d+/, '-d 11'), own.replace('-i ', '-o ')]) {
      sh(other);
      assert.match(lines().join(), line, other);
    }
    const bare = own.replace(/ -d .*/, '');
    sh(bare);
    assert.deepEqual(lines(), [], 'a rule without a target');
    sh(bare.replace('-I', '-D'));
    sh(`${own} -m comment --comment copy`);
    assert.deepEqual(lines(), []);
  }
  const load = (input: string) => execSync('nft -f -', { input: `${input}\n` });
  load(`table inet own { chain forward { type filter hook forward priority 0; policy drop
    iifname { "docker0", "br-*" } accept; }; }`);
  assert.match(lines().join(), /forward \(inet own\) has rules for "br-\*".*drops by default/);
  load('add rule inet own forward iifname { "weir*", "wg0" } accept');
  assert.match(lines().join(), /no rule for packets to weir's containers/);
  assert.deepEqual(closedChains(readChains(), [4], false), []);
  load('add rule inet own forward oifname "weir*" meta mark set meta mark | 0x40000000 accept');
  assert.deepEqual(lines(), []);
  const ban = 'insert rule inet own forward iifname "br-*" ip daddr { 10.0.0.1, 10.0.0.9 } counter drop';
  load(ban);
  assert.match(lines().join(), /has rules for "br-\*"/);
  load(ban.replace('br-', 'weir'));
  assert.deepEqual(lines(), []);
  load(`delete table inet own
    table inet own { chain forward { type filter hook forward priority 0; counter reject; }; }`);
  assert.match(lines().join(), /no rule for packets from and to weir's containers/);
  load('delete table inet own');
});

test('the advice for a closed port puts its rule after the bans, and before the one that rejects the rest', () => {
  const frontend = {
    address: '0.0.0.0',
    protocol: 6,
    port: 8080,
    targets: [{ address: '10.210.0.10', port: 80, weight: 1 }],
  };
  const lines = () => closedPorts(readChains(), [{ frontend, asksInput: true, asksForward: false }]);
  const iptables = ['iptables-nft', 'iptables-legacy'];
  for (const program of iptables) sh(`${program} -w -A INPUT -s 192.0.2.9 -j DROP`);
  assert.deepEqual(lines(), []);
  for (const program of iptables) sh(`${program} -w -A INPUT -j REJECT`);
  sh(
    `nft 'table inet own { chain input { type filter hook input priority 0; ip saddr 192.0.2.9 drop; counter reject; }; }'`,
  );
  for (const program of iptables) sh(`${program} -w -I INPUT -p udp --dport 8080 -j ACCEPT`);
  sh('nft insert rule inet own input udp dport 8080 accept');
  for (const program of iptables) sh(`${program} -w -A INPUT -p tcp --dport 8080 -j ACCEPT`);
  assert.equal(lines().length, 3, 'neither a rule for UDP nor one behind the end counts');
  for (const line of lines()) sh(/`(.*?)`/.exec(line)![1]!.replace(/^iptables /, 'iptables-nft '));
  assert.deepEqual(lines(), []);
  for (const listing of [
    ...iptables.map((program) => sh(`${program} -w -S INPUT`)),
    listed('table inet own'),
  ])
    assert.match(listing, /192\.0\.2\.9.*\n.*8080.*accept\n.*reject/i);
  sh('iptables-nft -F INPUT; iptables-legacy -w -F INPUT; nft delete table inet own');
});

test('reads the ports that rules name, in each form', () => {
  sh(
    `nft 'add table ip own; add chain ip own PORTS; add rule ip own PORTS tcp dport 80; add rule ip own PORTS udp dport 90-99'`,
  );
  sh(`nft 'add rule ip own PORTS tcp dport { 1, 500-511 }; add rule ip own PORTS tcp sport 7'`);
  for (const program of ['iptables-nft', 'iptables-legacy'])
    for (const rule of [
      '-N PORTS',
      ...['--dport 80', '--dport 90:99', '-m multiport --dports 1,500:511', '--sport 7'].map(
        (each) => `-A PORTS -p tcp ${each}`,
      ),
    ])
      sh(`${program} -w ${rule}`);
  const chains = readChains().filter(({ name }) => name === 'PORTS');
  assert.equal(chains.length, 3);
  for (const { rules } of chains)
    assert.deepEqual(
      rules.map(({ ports }) =>
        [1, 2, 7, 80, 99, 100, 511, 512].filter((port) =>
          ports.some(({ first, last }) => first <= port && port <= last),
        ),
      ),
      [[80], [99], [1, 511], []],
    );
  sh('nft delete table ip own');
});

test('keeps the stack and reports a failure while the accept rule cannot be added', async () => {
  sh('iptables-legacy -w -F FORWARD');
  const lock = lockFolder('/run/xtables.lock');
  check();
  const found = await status();
  lock?.[Symbol.dispose]();
  assert.equal(found?.state, 'failure');
  assert.match(found.message, /cannot add weir's accept rule: lock/);
  assert.ok(usesStack());
  await rig.until('the accept rule', () => sh('iptables-legacy -w -S FORWARD').includes(JUMP));
});

test('enables IPv6 forwarding only for containers, until the host enables it itself', async () => {
  await datapath.close();
  datapath = await rig.startDatapath(bpffs.path, { subnets: () => [{ cidr: 'fd00:210::/64' }] });
  const settings = ['all.forwarding', 'default.forwarding', 'nic0.forwarding', 'nic0.accept_ra'];
  assert.equal(sh(`sysctl -n ${settings.map((name) => `net.ipv6.conf.${name}`).join(' ')}`), '2\n0\n0\n1\n');
  const isClosed = () => /^\s*drop$/m.test(listed('chain ip6 weir forward'));
  assert.ok(isClosed());
  sh('sysctl -w net.ipv6.conf.all.forwarding=1');
  await rig.until('forwarding of the host', () => !isClosed());
  sh('sysctl -w net.ipv6.conf.all.forwarding=0');
  await rig.until('forwarding for containers', isClosed);
});

test('the setting direct says that the firewall does not apply, and netfilter gets no port', async () => {
  await datapath.close();
  datapath = await rig.startDatapath(bpffs.path, { hostRouting: 'direct' });
  await rig.populate(datapath, 1);
  datapath.ports.publish('endpoint-1', [{ ...REQUEST, hostPort: 8080, port: 80 }]);
  assert.ok(!usesStack());
  assert.doesNotMatch(listed('map ip weir ports'), /8080/);
  assert.match((await status())?.message ?? '', /the host's firewall and IPsec policies do not apply/);
});

test('the setting kernel means the default, and the cleanup removes all rules', async () => {
  await datapath.close();
  sh(`nft 'add table inet weir; add chain inet weir forward'`);
  datapath = await rig.startDatapath(bpffs.path, { hostRouting: 'kernel' });
  assert.ok(usesStack());
  assert.doesNotMatch(listed('tables'), /inet weir/, 'the table from a rule set that was saved under 0.1.0');
  await datapath.close();
  for (const command of COMMANDS) assert.match(sh(`${command} -w -S`), /-j WEIR-FORWARD/, command);
  const netlink = Netlink.open();
  await tearDownHost(netlink);
  netlink.close();
  for (const command of COMMANDS) assert.doesNotMatch(sh(`${command} -w -S`), /WEIR/);
  assert.doesNotMatch(listed('tables'), /weir/);
  assert.equal(sh('sysctl -n net.ipv6.conf.all.forwarding'), '0\n');
});

test('a forward chain that drops is a failure only if none of its rules can accept a container', async () => {
  const survey = () => ({
    chains: readChains().filter(({ table }) => table === 'closed'),
    families: [4 as const],
    asked: [],
    hasPorts: true,
  });
  const stateOf = async (rule: string, hasContainers = true): Promise<string> => {
    const input = `table inet closed { chain forward { type filter hook forward priority 0; policy drop; ${rule}\n}; }\n`;
    execSync('nft -f -', { input });
    const drift = new Drift(silentLog, { settleMs: 0, waitMs: 60_000, timeoutMs: 60_000 });
    drift.add(hostRulesComparisons({ survey, foreignClasses: () => [] }, () => hasContainers));
    await drift.compare();
    sh('nft delete table inet closed');
    const { state, details } = drift.status();
    return `${state} ${details?.['differences']}`;
  };
  for (const rule of [
    '',
    'ct state established,related accept',
    'ct state vmap { established : accept }',
    'iifname "wg0" accept',
  ])
    assert.equal(await stateOf(rule), 'failure 1', rule);
  for (const rule of [
    ...['ip saddr 10.0.0.0/8 accept', 'oifname "eth0" accept', 'ct state new tcp dport 443 accept'],
    ...['iifname != "eth0" accept', 'iifname != { "eth0", "eth1" } accept', 'iifname "weir*" accept'],
  ])
    assert.equal(await stateOf(rule), 'warning 1', rule);
  assert.equal(await stateOf('', false), 'warning 1');
});

test('a rule is decoded again only if it has changed or has a set', () => {
  sh(`nft 'table inet kept { set ports { type inet_service; elements = { 22 }; }; chain own {
    tcp dport 80 accept; tcp dport @ports accept; }; }'`);
  const read = () => readChains().find(({ table }) => table === 'kept')?.rules ?? [];
  const [first] = read();
  sh('nft add element inet kept ports { 23 }');
  const [same, withSet] = read();
  assert.deepEqual([same === first, withSet?.ports.length], [true, 2]);
  sh(`nft replace rule inet kept own handle ${first?.handle} tcp dport 81 accept`);
  assert.deepEqual(read()[0]?.ports, [{ first: 81, last: 81 }]);
  sh('nft delete table inet kept');
});
