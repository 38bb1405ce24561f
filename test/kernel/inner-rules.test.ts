/** Which rules of the host's firewall `weir adopt` takes for restrictions between the containers of one bridge. */
import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { test } from 'node:test';
import { parseCidr } from '../../base/core/index.ts';
import { findBridgeFilters } from '../../base/kernel/index.ts';
import { innerRules } from '../../features/adopt/feature.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';

enterOwnNamespace();
// The sets are empty: a rule counts whatever its set contains, because that can change at any time.
execSync('ipset create peers hash:net && ipset create peers6 hash:net family inet6');

const [NET, NET6] = ['172.18.0.0/16', 'fd00:18::/64'];
const found = (): string[] => innerRules('br-shop', [parseCidr(NET), parseCidr(NET6)], [8080]);

/** The rules of DOCKER-USER, and the number of the one that restricts. */
const IPV4: [string[], number?][] = [
  [[]],
  [[`-s ${NET} -d ${NET} -j DROP`], 1],
  [['-s 172.16.0.0/12 -j REJECT'], 1],
  [['-s 172.18.0.2 -j RETURN', '-d 172.18.0.9 -p tcp --dport 5432 -j DROP'], 2],
  [['-s 172.18.0.2 -j ACCEPT', '-p udp -j RETURN', '-j DROP'], 3],
  [['-m iprange --src-range 172.18.0.5-172.18.0.7 -j DROP'], 1],
  [['-m physdev --physdev-is-bridged -j DROP'], 1],
  [['-m mac --mac-source 02:00:00:00:00:01 -j RETURN', '-m mac --mac-source 02:00:00:00:00:02 -j DROP'], 2],
  [['-m conntrack --ctorigsrc 10.0.0.0/8 -j DROP', '-m conntrack --ctorigsrc 172.18.0.7 -j DROP'], 2],
  [[`-m conntrack ! --ctorigdst ${NET} -j DROP`, '-m conntrack --ctreplsrc 172.18.4.0/24 -j DROP'], 2],
  [['8080', '8080:8081'].map((ports) => `-p tcp -m conntrack --ctorigdstport ${ports} -j DROP`), 2],
  [['-p tcp -m conntrack ! --ctorigdstport 8080 -j DROP'], 1],
  [['-m mark --mark 7 -j DROP'], 1],
  [['-m connmark --mark 7 -j DROP'], 1],
  [['-i eth0 -m set --match-set peers src -j DROP', '-m set --match-set peers dst -j DROP'], 2],
  [['-m set ! --match-set peers src -j DROP'], 1],
  [['-m set --match-set peers src -j RETURN', `-d ${NET} -j DROP`], 2],
  [['INVALID', 'NEW'].map((state) => `-m state --state ${state} -j DROP`), 2],
  [['-m conntrack ! --ctstate ESTABLISHED,RELATED -j DROP'], 1],
  [['-i br-+ ! -o eth0 -j DROP'], 1],
  [['-s 172.16.0.0/12 -m comment --comment ufw-docker -j RETURN', '-d 172.16.0.0/12 -p tcp -j DROP']],
  [
    [
      `-s ${NET} ! -d ${NET} -j DROP`,
      `! -s ${NET} -j DROP`,
      '-s 172.19.0.0/16 -j DROP',
      '-d 172.18.0.1 -j DROP',
    ],
  ],
  [
    [
      `-i eth0 -d ${NET} -j DROP`,
      '! -o br-shop -j DROP',
      `-s ${NET} -j LOG`,
      '-m conntrack --ctstate INVALID -j DROP',
    ],
  ],
];
const IPV6: typeof IPV4 = [
  [['-m set --match-set peers6 src -j DROP'], 1],
  [['fd00:19::7', 'fd00:18::7'].map((address) => `-m conntrack --ctorigsrc ${address} -j DROP`), 2],
  [[`-s ${NET6} -d fd00:18::4/126 -j DROP`], 1],
  [[`-s ${NET6} ! -d fc00::/7 -j DROP`]],
];

for (const backend of ['nft', 'legacy'])
  test(`a drop between the containers of a bridge is found in iptables-${backend}, and no other drop`, () => {
    for (const [family, cases] of [
      ['ip', IPV4],
      ['ip6', IPV6],
    ] as const)
      for (const [rules, number] of cases) {
        const docker = ['-j DOCKER-USER', '-i br-shop -o br-shop -j DROP'].map(
          (rule) => `-A FORWARD ${rule}`,
        );
        const lines = [
          '*filter',
          ':DOCKER-USER -',
          ...docker,
          ...rules.map((rule) => `-A DOCKER-USER ${rule}`),
          'COMMIT\n',
        ];
        execSync(`${family}tables-${backend}-restore`, { input: lines.join('\n') });
        assert.deepEqual(
          found(),
          number ? [`rule ${number} of chain DOCKER-USER (${family} filter)`] : [],
          rules.join(),
        );
      }
  });

test('a drop between the containers of a bridge is found in nftables, also by a set, a jump or the policy', () => {
  const cases = {
    'ip daddr { 10.0.0.1, 172.18.3.0/24 } drop': 'rule 1 of chain pass',
    'ip saddr 172.18.0.4-172.18.0.9 reject': 'rule 1 of chain pass',
    'meta mark 7 drop': 'rule 1 of chain pass',
    'ct state { invalid, untracked } drop; ct state new drop': 'rule 2 of chain pass',
    'ct state != { established, related } drop': 'rule 1 of chain pass',
    'ether saddr 02:00:00:00:00:01 drop': 'rule 1 of chain pass',
    'ct state invalid drop; ct original ip saddr 172.18.0.7 drop': 'rule 2 of chain pass',
    [`ip6 saddr ${NET6} goto deny`]: 'rule 1 of chain deny',
    [`policy drop; ip saddr ${NET} accept`]: 'the policy of chain pass',
    [`policy drop; ip saddr ${NET} accept; meta nfproto ipv6 accept`]: '',
    'policy drop; iifname "br-*" accept': '',
    [`ip saddr != { 10.0.0.1, ${NET} } jump deny`]: '',
  };
  for (const [rules, expected] of Object.entries(cases)) {
    execSync(
      `nft 'flush ruleset; table inet own { chain deny { drop; }; chain pass { type filter hook forward priority 0; ${rules}; }; }'`,
    );
    assert.equal(found().join(), expected && `${expected} (inet own)`, rules);
  }
});

test("a drop of a policy of firewalld is found, but none of firewalld's own", () => {
  execSync(`nft 'flush ruleset; table inet firewalld {
    chain filter_FWD_policy_inner_deny { ip daddr 172.18.0.9 drop; }
    chain filter_FWD_docker { jump filter_FWD_policy_inner_deny; accept; }
    chain filter_FWD_public { reject; }
    chain filter_FORWARD {
      type filter hook forward priority 10; tcp flags syn,fin / syn,fin drop
      iifname "br-shop" goto filter_FWD_docker; goto filter_FWD_public
    }; }'`);
  assert.deepEqual(found(), ['rule 1 of chain filter_FWD_policy_inner_deny (inet firewalld)']);
});

test('each drop in the family bridge counts, also without br_netfilter, and so does a table of ebtables-legacy', () => {
  for (const rules of ['policy drop', 'ip saddr 172.18.0.7 drop', 'counter accept']) {
    execSync(
      `nft 'flush ruleset; table bridge own { chain pass { type filter hook forward priority 0; ${rules}; }; }'`,
    );
    assert.deepEqual(innerRules('br-shop', []), rules.endsWith('drop') ? ['chain pass (bridge own)'] : []);
  }
  const modules = 'ebtables 45056 1 ebtable_filter, Live\nebtable_filter 12288 0 - Live\n';
  assert.deepEqual(findBridgeFilters(modules), ['table filter of ebtables-legacy']);
});
