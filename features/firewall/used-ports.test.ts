import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hasIpv6, type SocketOwner } from '../../base/kernel/index.ts';
import { NOTHING_PUBLISHED } from './firewall.test-support.ts';
import { exemptTraffic, needsNoRule, publishedOn, type UsedPort, usedPorts } from './used-ports.ts';

const udp = (port: number, fields: Partial<UsedPort> = {}): UsedPort => ({
  ...{ port, protocol: 'UDP', addresses: ['0.0.0.0'], kind: 'process', owner: 'other', pid: 1 },
  ...fields,
});

test("a DHCP client and the agent's mDNS need no rule, but another program on port 5353 may", () => {
  const cases: [UsedPort, string | undefined, boolean][] = [
    [udp(68), 'dhcp', true],
    [udp(546, { addresses: ['fe80::1'] }), 'dhcp', true],
    [udp(546, { addresses: ['2001:db8::1'] }), undefined, false],
    [udp(5353, { pid: process.pid }), 'mdns', true],
    [udp(5353), 'mdns', false],
    [udp(5353, { addresses: ['192.0.2.1', '::'] }), 'mdns', false],
    [udp(68, { addresses: ['::', '0.0.0.0'] }), 'dhcp', true],
    [udp(68, { addresses: ['::'] }), undefined, false],
    [udp(68, { protocol: 'TCP' }), undefined, false],
    [udp(546, { addresses: ['::'] }), 'dhcp', true],
    [udp(547, { addresses: ['::'], pid: process.pid }), undefined, false],
    [udp(5353, { addresses: ['192.0.2.1'] }), undefined, false],
    [udp(5353, { kind: 'published' }), undefined, false],
  ];
  for (const [used, ...expected] of cases)
    assert.deepEqual([exemptTraffic(used), needsNoRule(used)], expected, JSON.stringify(used));
});

const lineOf = ({ port, protocol, addresses, kind, owner }: UsedPort): string =>
  `${port}/${protocol} ${addresses.join()} ${kind} ${owner}`;

test("the published ports are those of containers, of this host's services and of Docker's bridges", async () => {
  const port = { protocol: 'tcp', address: '10.210.0.2', hostAddress: '0.0.0.0', hostPort: 80 } as const;
  const service = (name: string) => ({ name, protocol: 'udp' as const, hostPorts: [53] });
  const { published, containers, notes } = await publishedOn({
    ...NOTHING_PUBLISHED,
    datapath: {
      ports: {
        list: () => [
          { ...port, key: 'a' },
          { ...port, key: 'b', hostAddress: port.address },
        ],
      },
    },
    endpoints: {
      list: () => [
        { key: 'a', containerName: 'web' },
        { key: 'b', containerName: 'routed' },
      ],
    },
    services: { list: () => [{ ...service('dns'), floating: [{ address: '192.0.2.50', port: 54 }] }] },
    extensions: {
      otherServices: [
        { list: () => [service('pods')] },
        { list: () => [service('far')], isOfOtherHosts: true },
      ],
    },
    docker: {
      runningContainers: async () => [
        { id: 'd', name: 'old', ports: [{ address: '::', port: 9, protocol: 'sctp' }] },
      ],
    },
  });
  const everywhere = hasIpv6() ? '0.0.0.0,::' : '0.0.0.0';
  assert.deepEqual(published.map(lineOf), [
    '80/TCP 0.0.0.0 published web',
    `53/UDP ${everywhere} service dns`,
    '54/UDP 192.0.2.50 service dns',
    `53/UDP ${everywhere} service pods`,
    '9/SCTP :: docker old',
  ]);
  assert.deepEqual([...containers], [['d', 'old']]);
  assert.match(notes.join(), /^ports on the own addresses of routed are no ports of the host/);
});

test('a Docker that does not answer gets a note, unless the host has none', async () => {
  const docker = { runningContainers: () => Promise.reject(new Error('timeout')) };
  const notesOf = async (has: boolean): Promise<string[]> =>
    (await publishedOn({ ...NOTHING_PUBLISHED, docker, hasDocker: () => has })).notes;
  assert.deepEqual(
    [await notesOf(true), await notesOf(false)],
    [["ports of Docker's bridges may be missing: timeout"], []],
  );
});

test('each port has one item for each owner, without the sockets that only reserve a published port', async () => {
  const program = (name: string, containerId = ''): SocketOwner => ({ pid: 0, name, containerId });
  const agent = { pid: process.pid, name: 'node' };
  const rows: [transport: string, address: string, port: number, owner?: SocketOwner][] = [
    ['udp', '0.0.0.0', 80, program('dockerd')],
    ['tcp', '0.0.0.0', 80, agent],
    ['tcp', '::', 80, program('docker-proxy')],
    ['tcp', '192.0.2.7', 80, program('nginx')],
    ['tcp', '::', 22, program('sshd')],
    ['tcp', 'only ::', 23, program('telnetd', 'stopped')],
    ['tcp', '127.0.0.1', 25, program('exim', 'id')],
    ['tcp', '192.0.2.7', 25, program('exim', 'id')],
    ['tcp', '::1', 25, program('exim', 'id')],
    ['udp', '0.0.0.0', 53, agent],
    ['udp', '0.0.0.0', 8472],
  ];
  const sockets = rows.map(([transport, text, port], inode) => {
    const local = { address: text.replace('only ', ''), port };
    return { transport, local, remote: local, inode, isIpv6Only: text.startsWith('only') };
  });
  const published = [
    udp(80, { protocol: 'SCTP', kind: 'service' }),
    udp(80, { protocol: 'TCP', kind: 'published' }),
  ];
  const ports = await usedPorts(
    { published: published.toReversed(), containers: new Map([['id', 'mail']]) },
    {
      listeningSockets: (transport) => sockets.filter((each) => each.transport === transport),
      socketOwners: async () =>
        new Map(rows.flatMap(([, , , owner], inode) => (owner ? [[inode, owner]] : []))),
    },
  );
  assert.deepEqual(ports.map(lineOf), [
    '22/TCP 0.0.0.0,:: process sshd',
    '23/TCP :: process telnetd',
    '25/TCP 127.0.0.1,::1 host-network mail',
    '25/TCP 192.0.2.7 host-network mail',
    '53/UDP 0.0.0.0 process weir agent',
    '80/SCTP 0.0.0.0 service other',
    '80/TCP 0.0.0.0 published other',
    '80/TCP 192.0.2.7 process nginx',
    '80/UDP 0.0.0.0 process dockerd',
    '8472/UDP 0.0.0.0 kernel kernel',
  ]);
});

test("the note on containers' own addresses names each such container, and is missing without one", async () => {
  const port = { protocol: 'tcp', address: '10.210.0.2', hostAddress: '10.210.0.2', hostPort: 80 } as const;
  const notesOf = async (...keys: string[]): Promise<string[]> => {
    const { notes } = await publishedOn({
      ...NOTHING_PUBLISHED,
      datapath: { ports: { list: () => keys.map((key) => ({ ...port, key })) } },
      endpoints: { list: () => ['a', 'b', 'c'].map((key) => ({ key, containerName: key })) },
    });
    return notes;
  };
  assert.deepEqual(await notesOf(), []);
  assert.match((await notesOf('a', 'c')).join(), /^ports on the own addresses of a, c are/);
});
