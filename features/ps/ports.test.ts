import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Sketch, sketchOf } from '../../base/core/sketch.test-support.ts';
import type { EndpointView } from '../../network/endpoint/index.ts';
import { listPorts, type PortFacts, portsWithHiddenClients } from './ports.ts';
import type { Workload } from './workloads.ts';

const [IPV4, IPV6] = ['10.0.0.2', 'fd00::2'];
const ON_BRIDGE = { port: { name: 'veth1234567' } };

/** A container whose only network has rules. `published` has the addresses at which Docker publishes its port 80. */
function web(endpoint: Sketch<EndpointView> = {}, published: string[] = []): Workload {
  return sketchOf<Workload>({
    networks: [{}],
    endpoints: [{ ipv4: IPV4, ipv6: IPV6, ports: [], ...endpoint }],
    ports: published.map((address) => ({ address, hostPort: 8080, port: 80, protocol: 'tcp' })),
  });
}

function factsOf(byRules: string[], byFirewall = ['all'], more: Sketch<PortFacts> = {}): PortFacts {
  return sketchOf<PortFacts>({
    verdicts: { clientsOf: () => ({ openTo: byRules, except: [] }), admitsHidden: () => false },
    firewall: () => ({ openTo: byFirewall, except: [] }),
    services: [],
    ...more,
  });
}

function linesOf(workload: Workload, facts: PortFacts): string[] {
  return listPorts(workload, facts).map(
    ({ address, hostPort, port, protocol, openTo }) =>
      `${address} ${hostPort}:${port}/${protocol} ${openTo.join()}`,
  );
}

function clientsAt(hostAddress: string, facts: PortFacts): string[] {
  const ports = [{ hostAddress, hostPort: 8080, address: IPV4, port: 80, protocol: 'tcp' as const }];
  return listPorts(web({ ports }), facts)[0]!.openTo;
}

test("a backend has the ports of its services, and the host's firewall does not narrow a floating one", () => {
  const floating = [{ address: '192.0.2.9', port: 443 }];
  const services: Sketch<PortFacts['services']> = [
    { protocol: 'tcp', hostPorts: [], floating, backends: [{ address: IPV6, port: 8443 }] },
    {
      protocol: 'udp',
      hostPorts: [53],
      backends: [
        { address: '10.0.0.3', port: 1 },
        { address: IPV4, port: 5353 },
      ],
    },
    { protocol: 'tcp', hostPorts: [22], backends: [{ address: '10.0.0.3', port: 22 }] },
  ];
  assert.deepEqual(linesOf(web(), factsOf(['all'], [], { services })), [
    '0.0.0.0 53:5353/UDP host,containers',
    ':: 53:5353/UDP host,containers',
    '192.0.2.9 443:8443/TCP all',
  ]);
});

test('the clients of a port are the overlap of what the rules and the firewall admit', () => {
  for (const [byRules, byFirewall, expected] of [
    [['10.1.0.0/16'], ['10.0.0.0/8', '10.2.0.0/16'], ['10.1.0.0/16']],
    [['10.1.0.0/16'], ['192.0.2.0/24'], []],
    [['10.1.0.0/16', 'host'], [], ['host']],
    [['10.1.0.0/16'], ['world'], ['10.1.0.0/16']],
    [['10.1.0.0/16'], ['office'], ['office']],
    [['remote-node'], ['10.0.0.0/8', '192.0.2.0/24'], ['remote-node']],
  ] as [string[], string[], string[]][])
    assert.deepEqual(clientsAt('0.0.0.0', factsOf(byRules, byFirewall)), expected);
});

test('a port on loopback is open to the host if the rules admit it, and to nobody else', () => {
  assert.deepEqual(clientsAt('127.0.0.1', factsOf(['10.0.0.0/8', 'host'])), ['host']);
  assert.deepEqual(clientsAt('127.0.0.1', factsOf(['10.0.0.0/8'])), []);
});

test("the firewall does not narrow a port at the container's own address, and audited rules narrow none", () => {
  assert.deepEqual(clientsAt(IPV4, factsOf(['all'], [])), ['all']);
  assert.deepEqual(clientsAt('0.0.0.0', factsOf([], ['all'], { isAudited: true })), ['all']);
});

test('the rules do not count for a port of Docker if one network of the container has none', () => {
  const workload = web(ON_BRIDGE, ['0.0.0.0']);
  assert.deepEqual(linesOf(workload, factsOf([])), ['0.0.0.0 8080:80/TCP ']);
  const networks = [...workload.networks, { id: 'n2', name: 'lan' }];
  assert.deepEqual(linesOf({ ...workload, networks }, factsOf([])), ['0.0.0.0 8080:80/TCP all']);
});

test('on a bridge, clients whose address Docker replaces are hidden, unless the rules admit everyone', () => {
  const facts = factsOf(['192.0.2.0/24', '2001:db8::/32', 'host', 'containers']);
  const hidden = (address: string, ipv6 = IPV6, given = facts) =>
    portsWithHiddenClients(web({ ...ON_BRIDGE, ipv6 }, [address]), given).flatMap(({ clients }) => clients);
  assert.deepEqual(hidden('::'), ['host', 'containers']);
  assert.deepEqual(hidden('::', ''), ['2001:db8::/32', 'host', 'containers']);
  assert.deepEqual(
    [hidden('127.0.0.1'), hidden(IPV4), hidden('::', IPV6, factsOf(['all'], []))],
    [[], [], []],
  );
  assert.deepEqual(linesOf(web(ON_BRIDGE, ['::']), facts), [
    ':: 8080:80/TCP 192.0.2.0/24,2001:db8::/32,host',
  ]);
});
