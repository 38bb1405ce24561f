import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { type HostClient, namedBy, type SeenConnection } from '../../observe/index.ts';
import { decideHost, compileHostPolicy, parsePolicy } from '../../policy/index.ts';
import { hostSuggestionFor } from './host.ts';

const CLUSTER_HOST = '192.168.1.2';

function suggest(clients: HostClient[], seen: SeenConnection[] = []): api.PolicySuggestion {
  return hostSuggestionFor({
    name: 'one',
    clients,
    seen,
    running: [],
    isClusterHost: (address) => address === CLUSTER_HOST,
    isKeptOpen: ({ port }) => port === 2480,
    ruleOf: (ingress) => ({ nodeSelector: {}, ingress }),
  });
}

const at = (port: number, addresses: string[], protocol = 6): HostClient[] =>
  addresses.map((address) => ({ address, protocol, port, lastSeen: 1 }));
const many = (length: number, addressOf: (number: number) => string): string[] =>
  Array.from({ length }, (_, number) => addressOf(number));

test("few clients of the host keep their addresses and protocols, and weir's ports get no item", () => {
  const clients = [
    ...at(22, ['203.0.113.9', '2001:db8::1']),
    ...at(53, ['10.0.0.1'], 17),
    ...at(2480, ['10.0.0.1']),
  ];
  const { ingress, notes } = suggest(clients);
  assert.deepEqual(
    [ingress, notes],
    [['[2001:db8::1]:22/tcp', '203.0.113.9:22/tcp', '10.0.0.1:53/udp'], undefined],
  );
});

test('the clients of a DHCP server can renew their leases', () => {
  const { ingress, notes } = suggest(at(67, ['0.0.0.0'], 17));
  assert.deepEqual(ingress, [
    '0.0.0.0:67/udp',
    '10.0.0.0/8:67/udp',
    '172.16.0.0/12:67/udp',
    '192.168.0.0/16:67/udp',
  ]);
  assert.match(String(notes), /renewals/);
});

test('many clients from the internet open only their port to the world, and a host of the cluster keeps its item', () => {
  const crowd = many(256, (number) => `198.18.${number}.1`);
  const { ingress, notes } = suggest([
    ...at(443, [...crowd, '10.0.0.1', CLUSTER_HOST]),
    ...at(5432, ['198.18.0.1']),
  ]);
  assert.deepEqual(ingress, [`${CLUSTER_HOST}:443/tcp`, 'world:443/tcp', '198.18.0.1:5432/tcp']);
  assert.deepEqual(notes, ['443/tcp is opened to the world, because it had 256 or more clients there']);
});

test('many private clients get their subnets or their range, never the world', () => {
  const office = [...many(30, (number) => `192.168.5.${number}`), '192.168.9.9'];
  assert.deepEqual(suggest(at(445, office)).ingress, ['192.168.5.0/24:445/tcp', '192.168.9.9:445/tcp']);
  assert.deepEqual(
    suggest(
      at(
        445,
        many(200, (number) => `10.${number}.0.1`),
      ),
    ).ingress,
    ['10.0.0.0/8:445/tcp'],
  );
});

test('the suggested rule of the host allows an answered ping, and names the protocols that it leaves out', () => {
  const {
    rule,
    ingress,
    notes = [],
  } = suggest([...at(8, ['203.0.113.9'], 1), ...at(0, ['203.0.113.9'], 50)]);
  const policy = compileHostPolicy(parsePolicy(JSON.stringify([rule]), 'test'), { name: 'one', labels: [] });
  const allows = (source: string, protocol: number): boolean =>
    decideHost(policy, { source, protocol, port: 8 }).allowed;
  assert.deepEqual(
    [allows('203.0.113.9', 1), allows('203.0.113.8', 1), allows('203.0.113.9', 50)],
    [true, false, false],
  );
  assert.deepEqual(ingress, []);
  assert.match(notes.join('\n'), /ping.*\n.*protocol 50 from 203.0.113.9/);
});

test('a container that has connected to the host is a peer by its service, and its other connections add nothing', () => {
  const web = namedBy('shop-web-1', [
    'container:com.docker.compose.service=web',
    'container:com.docker.compose.project=shop',
    'weir:network=shop',
  ]);
  const to = (peer: string): SeenConnection => ({
    ...web,
    peer,
    direction: 'egress',
    protocol: 6,
    port: 5432,
    lastSeen: 1,
  });
  assert.deepEqual(suggest([], [to('host'), to('host'), to('db')]).ingress, ['web@shop:5432/tcp']);
});
