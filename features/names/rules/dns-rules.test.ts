import assert from 'node:assert/strict';
import test from 'node:test';
import { compile, DeclaredRules, parsePolicy, secretLabels } from '../../../policy/index.ts';
import type { NameRules } from '../proxy/name-rules.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { DeniedQuery } from './denied-query.ts';
import { DnsRules, type DnsRulesOptions } from './dns-rules.ts';

const [TCP, UDP] = [6, 17];
const [CLIENT, LOCAL, REMOTE, SERVICE] = ['10.0.0.1', '10.0.0.2', '10.0.0.3', '10.0.0.4'];
const [HOST, OUTSIDE] = ['192.0.2.1', '198.51.100.53'];
/** All addresses that lead to a container with the label app=dns. */
const SERVERS = [LOCAL, REMOTE, SERVICE, HOST, '127.0.0.1'];
const toPorts = [{ ports: [{ port: '53', protocol: 'ANY' }], rules: { dns: [{ matchPattern: '*' }] } }];
const LEARN = { enableDefaultDeny: { egress: false }, egress: [{ toPorts }] };

interface Setup {
  /** The rule for the client. */
  rule: object;
  /** The label weir.ingress of the servers. */
  ingress?: string;
  /** Whether the client is on an internal network. */
  noWorld?: boolean;
  /** Whether the server on this host is in audit mode. */
  audit?: true;
  hasSecret?: true;
}

function rig({ rule, ingress, noWorld, audit, hasSecret }: Setup) {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  const onNetwork = { network: 1, groups: [1] };
  const labels = ['container:app=dns', 'weir:network=n'];
  if (ingress !== undefined) labels.push(`container:weir.ingress=${ingress}`);
  const own = ['container:app=bot', 'weir:network=n', ...secretLabels(hasSecret ? ['key'] : [])];
  const client = { ...onNetwork, noWorld, identity: 300, labels: own };
  const server = { ...onNetwork, identity: 301, labels };
  const endpoints = [
    { endpointId: 1, addresses: [CLIENT], owner: client },
    { endpointId: 2, addresses: [LOCAL], owner: { ...server, audit } },
  ];
  const text = JSON.stringify([{ endpointSelector: { matchLabels: { app: 'bot' } }, ...rule }]);
  const parts = sketchOf<DnsRulesOptions>({
    datapath: {
      endpoints: { list: () => endpoints, get: () => undefined },
      overlay: { list: () => new Map([[REMOTE, { ...server, name: 'far', host: '192.0.2.2' }]]) },
      services: {
        list: () => [{ protocol: 'udp', hostAddress: '0.0.0.0', hostPort: 53, address: LOCAL, port: 5353 }],
      },
      balancer: {
        forDns: () => [
          {
            protocol: 'udp',
            addresses: [SERVICE],
            port: 53,
            hostPorts: [],
            backends: [{ address: LOCAL, port: 53 }],
          },
        ],
      },
      object: { maps: { endpoint: new Map([[LOCAL, {}]]), ipcache: new Map(), node: new Map() } },
      ipcache: { sources: { host: [HOST], nodes: [] } },
      uplinks: { leadsInside: () => false },
      enforcement: { ranges: [], context: { mode: 'default', groupOf: () => 1 } },
    },
    endpoints: { isMixed: () => false },
    runtime: { dnsServersOf: () => [...SERVERS, OUTSIDE] },
    files: { dnsServers: { movedServer: () => undefined } },
    policyLabels: { rulesOf: (each) => declared.of(each) },
  });
  Object.assign(parts.datapath.enforcement, {
    compiled: compile([...parsePolicy(text, 'test'), ...declared.of(own)]),
    hasNames: () => true,
  });
  const [denied, used]: [DeniedQuery[], string[]] = [[], []];
  const rules = new DnsRules({
    ...parts,
    onDenied: (query) => denied.push(query),
    onUsed: (from, { address, port }, protocol) =>
      used.push(`${from.endpointId} ${address} ${port} ${protocol}`),
  });
  const at = (address: string, protocol = UDP): NameRules => rules.ofForwarded(CLIENT, address, protocol)!;
  return { at, denied, used, rules };
}

/** Returns the servers that may answer the client. */
function answering(setup: Setup, servers = SERVERS): string[] {
  const { at } = rig(setup);
  return servers.filter((address) => at(address).isAllowed('api.example'));
}

for (const selector of [{}, { matchLabels: { app: 'dns' } }]) {
  const toEndpoints = [selector];
  test(`DNS rules for ${JSON.stringify(selector)} allow a container on any host, behind a port or a service`, () => {
    assert.deepEqual(
      answering({ rule: { egress: [{ toEndpoints, toPorts }] } }, [...SERVERS, OUTSIDE]),
      SERVERS,
    );
  });
  test(`a deny rule for ${JSON.stringify(selector)} covers a container on any host, behind a port or a service`, () => {
    const rule = { ...LEARN, egressDeny: [{ toEndpoints }] };
    assert.deepEqual(answering({ rule }, [...SERVERS, OUTSIDE]), [OUTSIDE]);
  });
}

test('a rule that requires authentication refuses a DNS server of another host in the clear', () => {
  const rule = { egress: [{ toEndpoints: [{}], toPorts, authentication: { mode: 'required' } }] };
  assert.deepEqual(answering({ rule }, [LOCAL, REMOTE, SERVICE]), [LOCAL, SERVICE]);
});

test('the label of a DNS server must allow the client, whichever way leads to it', () => {
  assert.deepEqual(answering({ rule: LEARN, ingress: 'host, remote-node' }), []);
  assert.deepEqual(answering({ rule: LEARN, ingress: 'app=bot' }), SERVERS);
  assert.deepEqual(answering({ rule: LEARN, ingress: 'app=bot:53' }), [LOCAL, REMOTE, SERVICE]);
});

test('a deny rule for TCP port 53 refuses only queries over TCP', () => {
  const { at } = rig({
    rule: { ...LEARN, egressDeny: [{ toPorts: [{ ports: [{ port: '53', protocol: 'TCP' }] }] }] },
  });
  assert.deepEqual(
    [UDP, TCP].map((protocol) => at(OUTSIDE, protocol).isAllowed('api.example')),
    [true, false],
  );
});

test('a client on an internal network uses only DNS servers on its network', () => {
  for (const rule of [LEARN, { egress: [{ toPorts }] }])
    assert.deepEqual(answering({ rule, noWorld: true }, [...SERVERS, OUTSIDE]), [LOCAL, REMOTE, SERVICE]);
});

test('a client with only a secret gets the answers that it would get from Docker, or through its device', () => {
  const rule = { egressDeny: [{ toEndpoints: [{}] }], enableDefaultDeny: { egress: false } };
  const setup = { rule, ingress: 'host', hasSecret: true } as const;
  assert.deepEqual(answering(setup, [HOST, '127.0.0.1', OUTSIDE]), [HOST, '127.0.0.1', OUTSIDE]);
  assert.deepEqual(answering({ ...setup, noWorld: true }, [HOST, OUTSIDE]), []);
  const { rules } = rig({ rule, hasSecret: true });
  const isAllowed = (server: string): boolean => rules.of(CLIENT, server, UDP)!.isAllowed('api.example');
  assert.deepEqual([LOCAL, OUTSIDE, '203.0.113.53'].map(isAllowed), [false, true, true]);
});

test('reports the server that a client uses, and a query that only audit mode of the server allows', () => {
  const audited = ['app=bot', 'host'].map((ingress) => {
    const { at, denied, used } = rig({ rule: LEARN, ingress, audit: true });
    at(HOST).onForwarded?.('api.example', { port: 40_000, protocol: UDP });
    assert.deepEqual(used, [`1 ${LOCAL} 5353 ${UDP}`]);
    return denied.map(({ direction, isAudited, server }) => `${direction} ${isAudited} ${server.address}`);
  });
  assert.deepEqual(audited, [[], [`ingress true ${LOCAL}`]]);
});
