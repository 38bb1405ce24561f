/** Which rules of the host lead traffic through its stack, and the accept rule that the stack needs. */
import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { after, before, test } from 'node:test';
import { silentLog } from '../../base/index.ts';
import { ConfigFlag } from '../../bpf/index.ts';
import { datapathChecks, tearDownHost } from '../../datapath/index.ts';
import type { Datapath } from '../../datapath/index.ts';
import { lockFolder, Netlink } from '../../kernel/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import * as rig from './datapath-rig.ts';
import { scratchBpffs } from './scratch.ts';

enterOwnNamespace();

/** The rules of dockerd 28 for one bridge with a published port. */
const DOCKER = [
  '-P FORWARD DROP',
  '-N DOCKER-USER',
  '-N DOCKER-FORWARD',
  '-A FORWARD -j DOCKER-USER',
  '-A FORWARD -j DOCKER-FORWARD',
  '-A DOCKER-USER -j RETURN',
  '-A DOCKER-FORWARD ! -i docker0 -j DROP',
  '-t raw -A PREROUTING ! -i docker0 -p tcp -j DROP',
  '-t nat -A POSTROUTING ! -o docker0 -j MASQUERADE',
  '-t nat -A POSTROUTING -p tcp --dport 80 -j MASQUERADE',
];

/** The arguments that add a rule, and the chain that is reported for it. */
const RULES: [string, string | undefined][] = [
  ['-I DOCKER-USER -p tcp --dport 80 -j DROP', 'DOCKER-USER (FAMILY filter)'],
  ['-I FORWARD ! -o wg0 -j REJECT', 'FORWARD (FAMILY filter)'],
  ['-I DOCKER-USER -i br-+ -o eth0 -j REJECT', 'DOCKER-USER (FAMILY filter)'],
  ['-t mangle -I PREROUTING -j MARK --set-mark 7', 'PREROUTING (FAMILY mangle)'],
  ['-t nat -I PREROUTING -p tcp --dport 80 -j REDIRECT --to-ports 8080', 'PREROUTING (FAMILY nat)'],
  ['-t mangle -I FORWARD -p tcp --syn -j TCPMSS --clamp-mss-to-pmtu', 'FORWARD (FAMILY mangle)'],
  ['-t nat -I POSTROUTING -o wg0 -j MASQUERADE', 'POSTROUTING (FAMILY nat)'],
  ['-t raw -I PREROUTING -p udp -j DROP', 'PREROUTING (FAMILY raw)'],
  ['-I DOCKER-USER -i weir+ -j LOG', 'DOCKER-USER (FAMILY filter)'],
  ['-I FORWARD -o virbr0 -j REJECT', 'FORWARD (FAMILY filter)'],
  ['-I DOCKER-USER -i docker0 -j DROP', undefined],
  ['-I DOCKER-USER -j ACCEPT', undefined],
  ['-A FORWARD -j REJECT', undefined],
  ['-I INPUT -j DROP', undefined],
];

const COMMANDS = ['iptables-nft', 'ip6tables-nft', 'iptables-legacy', 'ip6tables-legacy'];
const bpffs = scratchBpffs();
let datapath: Datapath;
const logged: string[] = [];
const log = { ...silentLog, warn: (line: string) => void logged.push(line) };
const sh = (command: string) => execSync(command, { stdio: 'pipe', encoding: 'utf8' });
const status = async () => datapathChecks(datapath)['firewall']?.();
function check() {
  datapath.hostRouting.noteChange();
  return datapath.hostRouting.update();
}
const reasons = () => check().reasons;
const usesStack = () =>
  ((datapath.object.maps.config.get(0)?.flags ?? 0) & ConfigFlag.CONFIG_HOST_STACK) !== 0;

before(async () => {
  sh(
    'ip link add docker0 type bridge; ip link add virbr0 type bridge; ip link add nic0 up type veth peer far0',
  );
  sh('ip link set far0 up; ip address add 192.0.2.7/24 dev nic0; ip route add default via 192.0.2.1');
  sh('sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=0');
  datapath = await rig.startDatapath(bpffs.path, { log });
});
after(async () => {
  await datapath.close();
  bpffs[Symbol.dispose]();
});

test('takes the direct way on a host without rules, and the stack as soon as it has one', async () => {
  assert.ok(!usesStack());
  sh('iptables-nft -I FORWARD -j REJECT');
  await rig.until('the stack', usesStack);
  assert.match(
    (await status())?.message ?? '',
    /passes the host's stack because of chain FORWARD \(ip filter\)$/,
  );
  sh('iptables-nft -F');
  assert.ok(check().usesStack, 'the firewall may be reloading');
  await rig.until('the direct way', () => !usesStack());
});

for (const command of COMMANDS) {
  const family = command.startsWith('ip6') ? 'ip6' : 'ip';
  const iptables = (rule: string) => sh(`${command} -w ${rule}`);

  test(`${command}: reports the rules that would affect a bridge network, and not those of Docker`, () => {
    for (const rule of DOCKER) iptables(rule);
    assert.deepEqual(reasons(), []);
    for (const [rule, chain] of RULES) {
      iptables(rule);
      assert.deepEqual(reasons(), chain ? [`chain ${chain.replace('FAMILY', family)}`] : [], rule);
      iptables(rule.replace(/-[IA] /, '-D '));
    }
  });

  test(`${command}: reports a ban in a chain that DOCKER-USER jumps to`, () => {
    for (const rule of ['-N f2b-web', '-I DOCKER-USER -j f2b-web']) iptables(rule);
    assert.deepEqual(reasons(), []);
    iptables('-I f2b-web -p tcp -j REJECT');
    assert.deepEqual(reasons(), [`chain f2b-web (${family} filter)`]);
    iptables('-F f2b-web');
  });
}

for (const [hook, rule] of [
  ['forward', 'policy drop;'],
  ['forward', 'oifname != "wg0" reject;'],
  ['forward', 'ct state vmap { invalid : drop };'],
  ['forward', 'tcp flags syn tcp option maxseg size set 1200;'],
  ['prerouting', 'meta mark set 7;'],
  ['prerouting', 'ct mark set 7;'],
])
  test(`nft: reports "${rule}" in a chain for ${hook}`, (context) => {
    sh(`nft 'add table inet vpn; add chain inet vpn guard { type filter hook ${hook} priority 0; }'`);
    context.after(() => sh('nft delete table inet vpn'));
    sh('nft add rule inet vpn guard iif docker0 drop');
    sh('nft add rule inet vpn guard ct state new tcp dport { 80, 443 } counter accept');
    assert.deepEqual(reasons(), []);
    execSync('nft -f -', { input: `table inet vpn { chain guard { ${rule} }; }\n` });
    assert.deepEqual(reasons(), ['chain guard (inet vpn)']);
  });

test('reports routing rules on marks, but not on addresses', () => {
  sh('ip rule add from 10.210.0.0/16 table 100');
  assert.deepEqual(reasons(), []);
  sh('ip -6 rule add fwmark 7 table 100');
  assert.deepEqual(reasons(), ['routing rules on marks']);
  sh('ip -6 rule del fwmark 7 table 100');
});

test('reports IPsec policies', () => {
  sh('ip xfrm policy add src 10.210.0.0/16 dst 192.0.2.0/24 dir out action block');
  assert.deepEqual(reasons(), ['IPsec policies']);
});

/** Arguments of iptables, and the warning about the rule with `-p 8080:80 -p 443:443`. HOST is the host's address. */
const PORT_RULES: [string, RegExp | undefined][] = [
  [
    '-I DOCKER-USER -p tcp -m conntrack --ctorigdstport 8080 -j DROP',
    /DOCKER-USER .* 8080\/tcp: .* port 80 /,
  ],
  ['-I DOCKER-USER -p tcp -m conntrack --ctorigdstport 8000:9000 -j REJECT', /8080\/tcp/],
  ['-I DOCKER-USER -m conntrack --ctorigdst HOST --ctorigdstport 443 -j DROP', /443\/tcp: .* address/],
  ['-I DOCKER-USER -m conntrack --ctstate DNAT -j DROP', /DNAT/],
  ['-t raw -I PREROUTING -p tcp --dport 8080 -j DROP', /PREROUTING \(ip6? raw\) .* 8080\/tcp/],
  ['-t raw -I PREROUTING -d HOST -p tcp --dport 443 -j DROP', /443\/tcp/],
  ['-t mangle -I PREROUTING -p tcp -m multiport --dports 22,8000:8100 -j DROP', /8080\/tcp/],
  ['-t nat -I PREROUTING -p tcp --dport 81:82 -j REDIRECT --to-ports 8080', /redirect to .* 8080\/tcp/],
  ['-t nat -I PREROUTING -p tcp --dport 81 -j REDIRECT --to-ports 8080', undefined],
  ['-t raw -I PREROUTING ! -i nic0 -d HOST -j DROP', undefined],
  ['-t raw -I PREROUTING -p udp --dport 8080 -j DROP', undefined],
  ['-I DOCKER-USER -p tcp -m conntrack --ctorigdstport 443 -j DROP', undefined],
  ['-I DOCKER-USER -p tcp -m conntrack --ctorigdstport 9090 -j DROP', undefined],
  ['-I DOCKER-USER -p tcp --dport 8080 -j DROP', undefined],
  ['-I DOCKER-USER -m conntrack --ctstate INVALID -j DROP', undefined],
];

async function assertPortWarning(rule: string, expected: RegExp | undefined): Promise<void> {
  check();
  const found = await status();
  assert.equal(found?.state, expected ? 'warning' : 'ok', `${rule}: ${found?.message}`);
  if (expected) assert.match(found.message, expected, rule);
}

test('warns about rules that miss a published port for clients on a bridge', async (context) => {
  sh('ip address add 2001:db8::7/64 dev nic0 nodad');
  await rig.populate(datapath, 1);
  const ban = 'DOCKER-USER -p tcp -m conntrack --ctorigdstport 8080 -j DROP';
  sh(`iptables-nft -I ${ban}`);
  await assertPortWarning('before the port is published', undefined);
  const request = { protocol: 'tcp', hostAddress: '', hostPortEnd: 0 } as const;
  datapath.services.publish('endpoint-1', [
    { ...request, hostPort: 8080, port: 80 },
    { ...request, hostPort: 443, port: 443 },
  ]);
  context.after(() => datapath.services.unpublish('endpoint-1'));
  await assertPortWarning('netfilter translates the port', undefined);
  assert.match(sh('nft list map inet weir targets4'), /7700:[0-9a-f]+ : 10\.\S+ \. 80\b/);
  context.after(() => sh('ip link del virbr1'));
  sh('ip link add virbr1 up type bridge; ip link add vnet0 master virbr1 up type veth peer vm0');
  sh('ip link set vm0 up; ip address add 192.168.122.1/24 dev virbr1');
  await rig.until('the log', () => logged.some((line) => line.includes('misses published port 8080/tcp')));
  sh(`iptables-nft -D ${ban}`);
  for (const command of COMMANDS)
    for (const [text, expected] of PORT_RULES) {
      const rule = text.replace('HOST', command.startsWith('ip6') ? '2001:db8::7' : '192.0.2.7');
      sh(`${command} -w ${rule}`);
      await assertPortWarning(`${command} ${rule}`, expected);
      sh(`${command} -w ${rule.replace('-I ', '-D ')}`);
    }
  for (const [hook, rule, expected] of [
    ['filter hook forward priority 0', 'meta l4proto tcp ct original proto-dst 8080 drop', /8080\/tcp/],
    ['filter hook forward priority 0', 'ct original ip daddr 192.0.2.0/25 drop', /address/],
    ['filter hook forward priority 0', 'ct original ip daddr 192.0.2.128/25 drop', undefined],
    ['filter hook forward priority 0', 'ct status dnat drop', /DNAT/],
    ['filter hook forward priority 0', 'ct status snat drop', undefined],
    ['filter hook forward priority 0', 'ct status dnat accept; drop', /DNAT/],
    ['filter hook forward priority 0', 'ct status dnat accept; oifname "weir*" accept; drop', undefined],
    ['filter hook prerouting priority raw', 'tcp dport { 22, 8080 } drop', /8080\/tcp/],
    ['filter hook prerouting priority raw', 'tcp dport { 22, 8000-8100 } drop', /8080\/tcp/],
    ['filter hook prerouting priority raw', 'tcp dport { 22, 8000-8079 } drop', undefined],
    ['filter hook prerouting priority raw', 'tcp dport 8000-8100 drop', /8080\/tcp/],
    ['filter hook prerouting priority raw', 'tcp dport 80-8100 drop', undefined],
    ['filter hook prerouting priority 0', 'tcp dport 8080 drop', undefined],
    [
      'nat hook prerouting priority dstnat',
      'ip saddr 192.0.2.9 tcp dport 81 dnat ip to 192.0.2.7:8080',
      /redirect/,
    ],
    [
      'nat hook prerouting priority dstnat',
      'ip saddr 192.0.2.9 tcp dport 81 dnat ip to 192.0.2.8:8080',
      undefined,
    ],
  ] as const) {
    execSync('nft -f -', { input: `table inet own { chain ports { type ${hook}; ${rule}; }; }\n` });
    await assertPortWarning(rule, expected);
    sh('nft delete table inet own');
  }
});

/** The rules of dockerd 20.10 for one bridge. */
const OLD_DOCKER = [
  '-A FORWARD -j DOCKER-USER',
  '-A FORWARD -j DOCKER-ISOLATION-STAGE-1',
  '-A FORWARD -o docker0 -j DOCKER',
  '-A FORWARD -i docker0 ! -o docker0 -j ACCEPT',
];
const JUMP = '-A FORWARD -j WEIR-FORWARD';

// from here on, the IPsec policy keeps the stack in use
for (const command of COMMANDS) {
  const iptables = (rule: string) => sh(`${command} -w ${rule}`);
  const rulesOf = (chain: string) => iptables(`-S ${chain}`).trim().split('\n').slice(1);

  test(`${command}: restores the accept rule after a flush, and keeps it behind the host's rules`, async () => {
    iptables('-F');
    await rig.until('the accept rule', () => rulesOf('FORWARD').includes(JUMP));
    assert.deepEqual(rulesOf('WEIR-FORWARD').slice(0, 3), [
      '-A WEIR-FORWARD -o weir+ -j MARK --set-xmark 0x40000000/0x40000000',
      '-A WEIR-FORWARD -o weir+ -j ACCEPT',
      '-A WEIR-FORWARD -i weir+ -o nic0 -j ACCEPT',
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
    assert.deepEqual(reasons(), ['IPsec policies']);
    assert.deepEqual(rulesOf('FORWARD'), [...OLD_DOCKER, JUMP, ...last]);
    assert.equal(saved(), former);
    iptables('-D FORWARD -j WEIR-FORWARD');
    iptables(`-I FORWARD ${OLD_DOCKER.length + 1} -m comment --comment kept -j WEIR-FORWARD`);
    check();
    assert.match(sh(`${command}-save -c`), /kept -j WEIR/, 'a rule in place is not written again');
  });
}

test('keeps the stack and reports a failure while the accept rule cannot be added', async () => {
  sh('iptables-legacy -w -F FORWARD');
  const lock = lockFolder('/run/xtables.lock');
  check();
  const found = await status();
  lock?.[Symbol.dispose]();
  assert.equal(found?.state, 'failure');
  assert.match(found.message, /cannot add weir's firewall rules: lock/);
  assert.ok(usesStack());
  await rig.until('the accept rule', () => sh('iptables-legacy -w -S FORWARD').includes(JUMP));
});

test('restores the guard after `nft flush ruleset`', async () => {
  sh('nft flush ruleset');
  await rig.until('the guard', () => sh('nft list ruleset').includes('fib daddr'));
  assert.match(
    sh('nft list table inet weir'),
    /iifname "weir\*" oifname "nic0" .*accept[^]*iifname "weir\*" counter .*drop/,
  );
  assert.match(
    sh('nft list chain inet weir prerouting'),
    /fib daddr oifname "weir\*" .*dnat ip6 to ip6 daddr/,
  );
  sh('nft list table inet weir | unshare --net nft -f -'); // a saved rule set loads before any device exists
  for (const command of COMMANDS) sh(`${command} -w -P FORWARD DROP`);
});

test('enables IPv6 forwarding only for containers, until the host enables it itself', async () => {
  await datapath.close();
  datapath = await rig.startDatapath(bpffs.path, { subnets: () => [{ cidr: 'fd00:210::/64' }] });
  const settings = ['all.forwarding', 'default.forwarding', 'nic0.forwarding', 'nic0.accept_ra'];
  assert.equal(sh(`sysctl -n ${settings.map((name) => `net.ipv6.conf.${name}`).join(' ')}`), '2\n0\n0\n1\n');
  const isClosed = () => /meta nfproto ipv6 counter .*drop/.test(sh('nft list table inet weir'));
  assert.ok(isClosed());
  sh('sysctl -w net.ipv6.conf.all.forwarding=1');
  await rig.until('forwarding of the host', () => !isClosed());
  sh('sysctl -w net.ipv6.conf.all.forwarding=0');
  await rig.until('forwarding for containers', isClosed);
});

test('follows IPsec policies for the host’s address with the options of each network, also a thousand', async () => {
  await datapath.close();
  const subnets = () => [
    { cidr: '10.211.1.0/24', outside: { source: '192.0.2.8' } },
    { cidr: '10.211.2.0/24', isRouted: true as const },
    { cidr: '10.211.3.0/24', outside: { mode: 'routed' as const } },
  ];
  datapath = await rig.startDatapath(bpffs.path, { subnets });
  const policies = [
    ...Array.from({ length: 1000 }, (_, at) => `dst 198.18.${at >> 8}.${at & 255} dir out`),
    'dst 198.51.100.0/25 proto udp dport 1701 dir out mark 4 mask 6',
    'dst 203.0.113.0/24 dir out if_id 7',
  ];
  const input = policies.map((each) => `xfrm policy add src 192.0.2.7 ${each} action block\n`).join('');
  execSync('ip -batch -', { input });
  assert.equal(check().problem, undefined);
  const listed = (chain: string) => sh(`nft list chain inet weir ${chain}`);
  const [jumps, translations] = [listed('postrouting'), listed('ipsec-masquerade')];
  assert.deepEqual(jumps.match(/10\.211\.\d/g), ['10.211.1']);
  assert.match(listed('leaving'), /10\.211\.2\.0\/24 ct direction original .*accept/);
  assert.match(
    translations,
    /100\.0\/25 udp dport 1701 meta mark & 0x0+6 == 0x0+4 .*snat ip to 192\.0\.2\.8/,
  );
  assert.equal(translations.match(/ masquerade$/gm)?.length, 1001);
  sh('nft flush chain inet weir ipsec-drop');
  check();
  assert.equal(listed('ipsec-drop').match(/ drop$/gm)?.length, 1001);
  sh('ip xfrm policy deleteall src 192.0.2.7');
  check();
  assert.doesNotMatch(listed('leaving'), /jump/);
});

test('the setting direct warns about the rules that it bypasses', async () => {
  await datapath.close();
  datapath = await rig.startDatapath(bpffs.path, { hostRouting: 'direct' });
  assert.ok(!usesStack());
  assert.equal(sh('sysctl -n net.ipv6.conf.all.forwarding'), '0\n');
  assert.doesNotMatch(sh('nft list tables'), /weir/);
  assert.match((await status())?.message ?? '', /bypasses the host's IPsec policies/);
});

test('the setting kernel uses the stack without a reason, and the cleanup removes the accept rule', async () => {
  await datapath.close();
  sh('ip xfrm policy flush');
  datapath = await rig.startDatapath(bpffs.path, { hostRouting: 'kernel' });
  await datapath.close();
  for (const command of COMMANDS) assert.ok(sh(`${command} -w -S`).includes(JUMP), command);
  const netlink = Netlink.open();
  await tearDownHost(netlink);
  netlink.close();
  for (const command of COMMANDS) assert.doesNotMatch(sh(`${command} -w -S`), /WEIR/);
});
