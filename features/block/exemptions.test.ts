import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { HostView } from '../../network/datapath/index.ts';
import { type Circumstances, Exemptions } from './exemptions.ts';
import { entriesOf, ETH0, ownAddress, prefixOf, route, textsOf, VIEW } from './host.test-support.ts';

const OF_THE_LINK = ['0.0.0.0', '169.254.0.0/16', '::', 'fe80::/10'];

function exemptionsOf(view: Partial<HostView>, circumstances: Partial<Circumstances> = {}): Exemptions {
  return new Exemptions({ ...VIEW, ...view }, [ETH0], {
    cluster: { hosts: new Map(), ranges: ['10.210.0.0/16'] },
    needs: { exempt: [], servers: [], networks: [] },
    ...circumstances,
  });
}

const ALL = exemptionsOf(
  { routes: [...VIEW.routes, route('172.20.0.0/24'), route('172.21.0.9/32')] },
  {
    cluster: { hosts: new Map([['host2', ['198.51.100.9']]]), ranges: ['10.210.0.0/16'] },
    needs: {
      exempt: [prefixOf('203.0.113.0/25')],
      servers: [
        ['9.9.9.9', 'a DNS server'],
        ['etcd.example', 'a name'],
      ],
      networks: [['100.64.0.0/10', 'admitted']],
    },
  },
);

test('only gateways, subnets and routes of the devices to the outside are exempt', () => {
  const addresses = [
    ...[ownAddress('10.1.0.1/24'), ownAddress('10.2.0.1/24', { scope: 'link' })],
    ownAddress('172.17.0.1/16', { ifindex: 3 }),
    ownAddress('10.4.0.1/24'),
  ];
  const routes = [
    ...VIEW.routes,
    ...['11.0.0.0/8', '12.0.0.0/7', 'fc00::/7', '2000::/6', '10.1.0.0/23', '10.1.0.0/25'].map((each) =>
      route(each),
    ),
    route('169.254.169.254/32'),
    route('172.18.0.0/16', { ifindex: 3, gateway: '172.17.0.2' }),
    route('172.19.0.0/16', { type: 'local' }),
    route('10.3.0.0/24'),
  ];
  assert.deepEqual(exemptionsOf({ addresses, routes }).saved, {
    sources: ['10.1.0.254', ...OF_THE_LINK].toSorted(),
    subnets: ['10.1.0.0/24', '10.4.0.0/24'],
    spared: ['10.1.0.0/23', '10.1.0.0/25', '10.3.0.0/24', '11.0.0.0/8', 'fc00::/7'],
  });
});

test('of more than a thousand routes, only those to private ranges are spared', () => {
  const spared = (length: number): readonly string[] | undefined => {
    const routes = Array.from({ length }, (_, at) => route(`20.${at >> 8}.${at & 255}.0/24`));
    return exemptionsOf({ routes: [...routes, route('192.168.0.0/24')] }).saved.spared;
  };
  assert.equal(spared(999)?.length, 1000);
  assert.deepEqual(spared(1000), ['192.168.0.0/24']);
});

test('before the host has a network, the exemptions of the last boot count', () => {
  const atBoot = exemptionsOf({ addresses: [], routes: [] }, { former: ALL.saved });
  assert.deepEqual(atBoot.saved, ALL.saved);
  assert.deepEqual(textsOf(atBoot.sources), textsOf(ALL.sources));
});

test('an entry without effect has its reason', () => {
  const reasons = {
    '10.0.0.0/8': 'covers the subnet 10.1.0.0/24 of eth0',
    '10.1.0.254': 'is a gateway of this host',
    '198.51.100.9': 'is host host2 of the cluster',
    '10.210.0.0/16': "is a range of the cluster's containers",
    '10.210.0.5': "is in a range of the cluster's containers",
    '169.254.0.1': 'is link-local',
    '203.0.113.1': 'is in an exemption of weir block exempt',
    '9.9.9.9': 'is a DNS server',
    '100.64.0.0/10': 'is admitted',
    '172.20.0.0/24': 'is a network behind eth0',
  };
  for (const [entry, reason] of Object.entries(reasons)) {
    assert.equal(ALL.ofEntry(prefixOf(entry)), reason);
    assert.deepEqual(textsOf(ALL.effective(entriesOf(entry))), [], entry);
  }
  for (const entry of ['10.1.0.0/25', '10.1.0.9', '100.64.0.0/11', '172.21.0.9', '9.9.9.0/24']) {
    assert.equal(ALL.ofEntry(prefixOf(entry)), undefined, entry);
    assert.deepEqual(textsOf(ALL.effective(entriesOf(entry))), [entry]);
  }
});

test('a wide entry goes around the networks that it spares, and explains that', () => {
  assert.deepEqual(textsOf(ALL.effective(entriesOf('172.20.0.0/23'))), ['172.20.1.0/24']);
  for (const [entry, part, expected] of [
    ['172.20.0.0/23', '172.20.0.1', '172.20.0.0/23 spares 172.20.0.0/24, a network behind eth0'],
    ['172.20.0.0/23', '172.20.1.1', undefined],
    ['172.20.0.0/25', '172.20.0.1', undefined],
    ['9.0.0.0/8', '9.9.9.9', '9.9.9.9 is a DNS server'],
    ['10.0.0.0/8', '10.9.9.9', '10.0.0.0/8 covers the subnet 10.1.0.0/24 of eth0'],
  ] as const)
    assert.equal(ALL.reasonFor(prefixOf(entry), prefixOf(part)), expected);
});

test('a list gets a warning for each server and network that it contains in vain', () => {
  assert.deepEqual(ALL.warnings(entriesOf('9.0.0.0/8', '172.20.0.0/16', '172.21.0.9', '169.254.0.0/16')), [
    '9.9.9.9 is a DNS server, and is not blocked',
    '172.20.0.0/24 is a network behind eth0, and is not blocked',
  ]);
});
