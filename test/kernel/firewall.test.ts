/** Which rules of the host's firewall the datapath reports as bypassed. */
import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { after, before, test } from 'node:test';
import type { Datapath } from '../../datapath/index.ts';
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
];

/** The arguments that add a rule, and the chain that is reported for it. */
const RULES: [string, string | undefined][] = [
  ['-I DOCKER-USER -p tcp --dport 80 -j DROP', 'DOCKER-USER (FAMILY filter)'],
  ['-I FORWARD ! -o wg0 -j REJECT', 'FORWARD (FAMILY filter)'],
  ['-I DOCKER-USER -i br-+ -o eth0 -j REJECT', 'DOCKER-USER (FAMILY filter)'],
  ['-t mangle -I PREROUTING -j MARK --set-mark 7', 'PREROUTING (FAMILY mangle)'],
  ['-t nat -I PREROUTING -p tcp --dport 80 -j REDIRECT --to-ports 8080', 'PREROUTING (FAMILY nat)'],
  ['-I DOCKER-USER -i docker0 -j DROP', undefined],
  ['-I DOCKER-USER -j ACCEPT', undefined],
  ['-A FORWARD -j REJECT', undefined],
  ['-I INPUT -j DROP', undefined],
];

const bpffs = scratchBpffs();
let datapath: Datapath;
const sh = (command: string) => execSync(command, { stdio: 'pipe' });
const bypassed = () => datapath.uplinks.bypassedRules();

before(async () => {
  sh('ip link add docker0 type bridge');
  datapath = await rig.startDatapath(bpffs.path);
});
after(async () => {
  await datapath.close();
  bpffs[Symbol.dispose]();
});

for (const command of ['iptables-nft', 'ip6tables-nft', 'iptables-legacy', 'ip6tables-legacy']) {
  const family = command.startsWith('ip6') ? 'ip6' : 'ip';
  const iptables = (rule: string) => sh(`${command} -w ${rule}`);

  test(`${command}: reports the rules that would affect a bridge network, and not those of Docker`, () => {
    for (const rule of DOCKER) iptables(rule);
    assert.deepEqual(bypassed(), []);
    for (const [rule, chain] of RULES) {
      iptables(rule);
      assert.deepEqual(bypassed(), chain ? [`chain ${chain.replace('FAMILY', family)}`] : [], rule);
      iptables(rule.replace(/-[IA] /, '-D '));
    }
  });

  test(`${command}: reports a ban in a chain that DOCKER-USER jumps to`, () => {
    for (const rule of ['-N f2b-web', '-I DOCKER-USER -j f2b-web']) iptables(rule);
    assert.deepEqual(bypassed(), []);
    iptables('-I f2b-web -p tcp -j REJECT');
    assert.deepEqual(bypassed(), [`chain f2b-web (${family} filter)`]);
    iptables('-F f2b-web');
  });
}

for (const [hook, rule] of [
  ['forward', 'policy drop;'],
  ['forward', 'oifname != "wg0" reject;'],
  ['forward', 'ct state vmap { invalid : drop };'],
  ['prerouting', 'meta mark set 7;'],
])
  test(`nft: reports "${rule}" in a chain for ${hook}`, (context) => {
    sh(`nft 'add table inet vpn; add chain inet vpn guard { type filter hook ${hook} priority 0; }'`);
    context.after(() => sh('nft delete table inet vpn'));
    sh('nft add rule inet vpn guard iif docker0 drop');
    assert.deepEqual(bypassed(), []);
    execSync('nft -f -', { input: `table inet vpn { chain guard { ${rule} }; }\n` });
    assert.deepEqual(bypassed(), ['chain guard (inet vpn)']);
  });

test('reports IPsec policies', () => {
  sh('ip xfrm policy add src 10.210.0.0/16 dst 192.0.2.0/24 dir out action block');
  assert.deepEqual(bypassed(), ['IPsec policies']);
});
