import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type api, DROP_NOT_ROUTABLE, DROP_POLICY_DENIED, isSensitivePath } from '../../base/core/index.ts';
import { downHost, questionsTo } from '../../cluster/questions.test-support.ts';
import type { ConnectedContainer, Privileges } from '../../driver/index.ts';
import type { EndpointView } from '../../network/endpoint/index.ts';
import type { Rule } from '../../policy/index.ts';
import { listText } from './cli.ts';
import type { Facts } from './describe.ts';
import { Ps, type PsSources } from './ps.ts';
import { verdictsFor } from './verdicts.test-support.ts';

/** How a host differs from one with the restricted container `web`. */
interface Case {
  labels?: string[];
  rule?: Partial<Rule>;
  container?: Partial<ConnectedContainer>;
  guests?: Partial<ConnectedContainer>[];
  endpoint?: Partial<EndpointView>;
  privileges?: Privileges;
  reasonCode?: number;
  /** Whether it has denied a client that Docker hides. */
  isHidden?: boolean;
  facts?: Partial<Facts>;
  sources?: Partial<PsSources>;
}

const SHOP = { id: 'n1', name: 'shop' };
const BRIDGE = { id: 'n2', name: 'bridge' };
const WEB: ConnectedContainer = {
  id: 'c1',
  name: 'web',
  labels: {},
  networkMode: 'shop',
  networks: [SHOP],
  mounts: [],
  ports: [],
};
const PORT = {
  id: 1,
  protocol: 'tcp',
  hostAddress: '0.0.0.0',
  hostPort: 8080,
  address: '10.0.0.2',
  port: 80,
} as const;
const OUTSIDE = { endpoints: { list: () => [] } };
const DENY_ALL: Partial<Rule> = {
  ingressDeny: [{ fromEntities: ['all'] }],
  egressDeny: [{ toEntities: ['all'] }],
};

function list({
  labels: own = ['ingress=host:80', 'egress=host:80'],
  guests = [],
  reasonCode = DROP_POLICY_DENIED,
  ...given
}: Case): Promise<api.ContainerList> {
  const labels = ['weir:network=shop', ...own.map((label) => `container:weir.${label}`)];
  const endpoint = {
    containerId: 'c1',
    containerName: 'web',
    networkId: 'n1',
    identity: 256,
    state: 'ready',
    labels,
  };
  return new Ps({
    questions: questionsTo(),
    docker: {
      connectedContainers: async () => [given.container, ...guests].map((each) => ({ ...WEB, ...each })),
    },
    hasDocker: () => true,
    files: { privilegesOf: () => given.privileges ?? {} },
    endpoints: { list: () => [{ ...endpoint, ports: [PORT], ...given.endpoint } as EndpointView] },
    history: {
      deniedCounts: async () => [
        { client: 'container\nweb', server: 'host\na', reasonCode, isHidden: false, count: 2 },
        {
          client: 'host\na',
          server: 'container\nweb',
          reasonCode: 0,
          isHidden: given.isHidden === true,
          count: 0,
        },
      ],
    },
    readFacts: () => ({
      node: 'a',
      mode: 'default',
      isAudited: false,
      isWeirNetwork: (id) => id === SHOP.id,
      areBridgesOn: false,
      cutOff: new Map(),
      hasPrograms: () => true,
      isMixed: () => false,
      isSensitive: isSensitivePath,
      verdicts: verdictsFor(labels, given.rule),
      services: [],
      firewall: () => ({ openTo: ['all'], except: [] }),
      startTime: () => '2026-03-01T00:00:00Z',
      cuts: [],
      stateOf: () => 'off',
      ...given.facts,
    }),
    ...given.sources,
  }).list();
}

const ON_BRIDGE = {
  container: { networks: [{ ...BRIDGE, isBridge: true }], ports: [{ ...PORT, address: '::' }] },
  endpoint: { port: { name: 'veth1234567', ifindex: 9, gatewayMac: '', mtu: 1500 }, ports: [] },
  facts: { areBridgesOn: true },
} satisfies Case;
const WITH_MACVLAN = { networks: [...ON_BRIDGE.container.networks, { id: 'n3', name: 'lan' }] };
const CUT_OFF: Case = {
  ...ON_BRIDGE,
  sources: OUTSIDE,
  facts: { areBridgesOn: true, cutOff: new Map([['c1', 'a typo']]) },
};

test('a public port on a bridge names the remedy for the clients that Docker hides, once one was denied', async () => {
  const given = { ...ON_BRIDGE, labels: ['ingress=host:80, [2001:db8::]/32:80'] };
  assert.equal((await list(given)).containers[0]!.advice, undefined);
  const found = await list({ ...given, isHidden: true });
  assert.deepEqual(found.containers[0]!.ports[0]!.openTo, ['host']);
  assert.match(
    listText(found, false),
    /^web: the rules of port 8080 allow .*2001:db8::\/32, host.*127.0.0.1, or run `weir adopt`$/m,
  );
  assert.equal(
    (await list({ ...ON_BRIDGE, isHidden: true, labels: ['ingress=host:80, world:80'] })).containers[0]!
      .advice,
    undefined,
  );
});

test('a port that admits hidden clients says so, and that it is open to all of IPv6', async () => {
  const [container] = (await list({ ...ON_BRIDGE, labels: ['ingress=hidden:80'] })).containers;
  assert.deepEqual([container!.ports[0]!.openTo, container!.advice], [['::/0', 'hidden'], undefined]);
});

test('a container has its start, and on a bridge advice after drops at a router', async () => {
  const dropped = { labels: [], reasonCode: DROP_NOT_ROUTABLE };
  const [bridged] = (await list({ ...ON_BRIDGE, ...dropped })).containers;
  assert.match(`${bridged?.startedAt} ${bridged?.advice?.join()}`, /^2026.* router container.*weir adopt/);
  const [native] = (await list(dropped)).containers;
  assert.deepEqual([native?.startedAt, native?.advice], [bridged?.startedAt, undefined]);
});

const STATES: [condition: string, given: Case, expected: string][] = [
  ['with rules', {}, 'restricted restricted'],
  ['without rules', { labels: [] }, 'open open'],
  [
    'that learns beside a label',
    { labels: ['egress=host'], facts: { stateOf: () => 'learning' } },
    'learning restricted',
  ],
  ['also on a bridge', { container: { networks: [SHOP, BRIDGE] } }, 'bypassable bypassable other-network'],
  ['on a bridge with rules', ON_BRIDGE, 'restricted restricted'],
  [
    'on a bridge and a macvlan',
    { ...ON_BRIDGE, container: WITH_MACVLAN },
    'bypassable bypassable other-network',
  ],
  [
    'whose port has no programs',
    { ...ON_BRIDGE, facts: { areBridgesOn: true, hasPrograms: () => false } },
    'unknown unknown unknown',
  ],
  ['behind the gate', CUT_OFF, 'cut cut'],
  [
    'behind the gate and on a macvlan',
    { ...CUT_OFF, container: WITH_MACVLAN },
    'bypassable bypassable other-network',
  ],
  ['with a foreign interface', { facts: { isMixed: () => true } }, 'bypassable bypassable other-network'],
  ['only on a bridge', { container: { networks: [BRIDGE] }, sources: OUTSIDE }, 'open open other-network'],
  [
    'on the host',
    { container: { networks: [{ id: 'h', name: 'host' }] }, sources: OUTSIDE },
    'open open host-network',
  ],
  [
    'without a network',
    { container: { networks: [{ id: '', name: 'none' }] }, sources: OUTSIDE },
    'none none',
  ],
  ['whose endpoint is missing', { sources: OUTSIDE }, 'unknown unknown unknown'],
  ['that is a guest', { container: { networkMode: 'container:x' }, sources: OUTSIDE }, 'shared shared guest'],
  [
    'with a guest that mounts /',
    { guests: [{ id: 'c2', name: 'x', networkMode: 'container:c1', mounts: ['/'] }] },
    'bypassable bypassable privileged',
  ],
  ['in audit mode', { endpoint: { audit: true } }, 'open open audit'],
  ['on a host in audit mode', { facts: { isAudited: true } }, 'open open audit'],
  ['under policy-mode never', { facts: { mode: 'never' } }, 'open open policy-mode'],
  ['that is privileged', { privileges: { Privileged: true } }, 'bypassable bypassable privileged'],
  ["among the host's processes", { privileges: { PidMode: 'host' } }, 'bypassable bypassable privileged'],
  ['with SYS_ADMIN', { privileges: { CapAdd: ['CAP_SYS_ADMIN'] } }, 'bypassable bypassable privileged'],
  ['with NET_ADMIN', { privileges: { CapAdd: ['net_admin'] } }, 'restricted bypassable net-admin'],
  [
    "with Docker's socket",
    { container: { mounts: ['/run/docker.sock'] } },
    'bypassable bypassable privileged',
  ],
  [
    'whose Docker fails',
    { sources: { docker: { connectedContainers: () => Promise.reject(new Error('down')) } } },
    'unknown unknown unknown',
  ],
  ['that allows all', { labels: ['ingress=all', 'egress=world'] }, 'open open'],
  [
    'that allows all in parts',
    { labels: ['ingress=all:1-65535', 'egress=0.0.0.0/1, 128.0.0.0/1'] },
    'open open',
  ],
  ['that allows all names', { rule: { egress: [{ toFQDNs: [{ matchPattern: '*' }] }] } }, 'restricted open'],
  [
    'that allows a port and a name',
    { labels: ['ingress=all:80', 'egress=example.com'] },
    'restricted restricted',
  ],
  [
    'that may not reach the LAN',
    { rule: { egress: [{ toCIDRSet: [{ cidr: '0.0.0.0/0', except: ['192.168.0.0/16'] }] }] } },
    'restricted restricted',
  ],
  ['that is cut', { rule: DENY_ALL, facts: { cuts: ['web'] } }, 'cut cut'],
  ['whose cut is not in force', { labels: [], facts: { cuts: ['web'] } }, 'open open'],
];

for (const [condition, given, expected] of STATES)
  test(`ps shows a container ${condition} as "${expected}"`, async () => {
    const { ingress, egress, bypasses } = (await list(given)).containers[0]!;
    assert.equal([ingress.state, egress.state, ...bypasses.map(({ kind }) => kind)].join(' '), expected);
    assert.ok(bypasses.every(({ remedy }) => remedy));
  });

test('a port is open to the clients that both the rules and the firewall admit', async () => {
  const clients = async (given: Case): Promise<string> =>
    (await list(given)).containers[0]!.ports[0]!.openTo.join();
  const facts = { firewall: () => ({ openTo: ['10.1.0.0/16', '192.0.2.0/24'], except: [] }) };
  assert.equal(await clients({ labels: [] }), 'all');
  assert.equal(await clients({ labels: ['ingress=all:8080'] }), '');
  assert.equal(await clients({ labels: ['ingress=10.0.0.0/8:80', 'egress=10.2.0.0/16'] }), '10.0.0.0/8');
  assert.equal(await clients({ labels: ['ingress=10.0.0.0/8:80'], facts }), '10.1.0.0/16');
  assert.equal(await clients({ labels: [], facts }), '10.1.0.0/16,192.0.2.0/24,host,containers');
  assert.equal(
    await clients({ labels: [], endpoint: { ports: [{ ...PORT, hostAddress: '127.0.0.1' }] } }),
    'host',
  );
  assert.equal(await clients({ endpoint: { audit: true } }), 'all');
  assert.equal(
    await clients({ container: { ports: [{ ...PORT, address: '0.0.0.0', hostPort: 81 }] } }),
    'all',
  );
});

test('ps adds the denials of other hosts, and names those that do not answer', async () => {
  const answer = { containers: [], unavailable: [], denials: { 'egress container\nweb': 3 } };
  const { containers, unavailable } = await list({
    sources: { questions: questionsTo({ b: () => answer, c: downHost }) },
  });
  assert.deepEqual([containers[0]?.ingress.denials, containers[0]?.egress.denials], [0, 5]);
  assert.deepEqual(unavailable, [{ node: 'c', reason: 'no answer' }]);
});

test('a line of ps fits 100 columns, and keeps the end of the name and the public ports', async () => {
  const ports = Array.from({ length: 50 }, (_, at) => ({ ...PORT, address: '::', hostPort: 9000 + at }));
  const networks = [SHOP, { id: 'x', name: 'n'.repeat(90) }];
  const found = await list({ container: { name: `${'a'.repeat(90)}-db-1`, ports, networks } });
  const [, line = ''] = listText(found, false).split('\n');
  assert.equal(line.length, 100);
  assert.match(line, /^a+…a+-db-1 +bypassable +bypassable +0\/2 +all: 9000,.* also on n+…$/);
  assert.doesNotMatch(listText(found, true), /…/);
});

test("ps names the remedy for Docker's socket, the deny rules of an open container, and the internet as a port's clients", async () => {
  const text = async (given: Case): Promise<string> => listText(await list(given), false);
  assert.match(await text({ container: { mounts: ['/run/docker.sock'] } }), /^web: .*only a small proxy/m);
  assert.match(
    await text({
      labels: [],
      rule: { egressDeny: [{ toCIDR: ['192.0.2.0/24'] }], enableDefaultDeny: { egress: false } },
    }),
    /open +open .*has deny rules/,
  );
  assert.doesNotMatch(await text({ labels: [] }), /deny rules/);
  assert.match(await text({ rule: DENY_ALL, facts: { cuts: ['web'] } }), /^web: .*weir cut --undo '?web/m);
  assert.match(await text({ labels: ['ingress=internet'] }), / internet: 8080/);
});
