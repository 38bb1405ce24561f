import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Answers, withProgram } from '../../base/command/fake-agent.test-support.ts';
import type { api } from '../../base/core/index.ts';
import { run } from '../program.ts';

const { fakeAgent, prints, printsJson } = withProgram(run);

const network: api.Network = {
  id: 'a1b2c3d4e5f6a1b2c3d4',
  name: 'app-net',
  subnets: ['10.210.0.0/24', 'fd00::/64'],
  gateways: ['169.254.1.1'],
  isolation: 'network',
  span: 'cluster',
  ignoredOptions: ['com.docker.network.bridge.name=br0'],
  internal: false,
  mtu: 1500,
  endpoints: 2,
};
const pool: api.Pool = {
  id: 'default',
  cidr: '10.210.0.0/16',
  range: '10.210.0.0/24',
  gateway: '',
  networks: ['app-net', 'back'],
  capacity: 254,
  allocated: 2,
  resting: 1,
};
const addresses: api.Address[] = [
  {
    cidr: '10.210.0.2/32',
    identity: 264,
    labels: ['container:id=app1'],
    containerName: 'app1',
    endpoint: 12,
  },
  { cidr: '0.0.0.0/0', identity: 2, labels: ['reserved:world'], containerName: '', endpoint: 0 },
];
const published: api.Service = {
  ...{ id: 3, name: '', protocol: 'TCP', origin: ['published'] },
  frontend: { address: '::', port: 8080, protocol: 'TCP' },
  backends: [{ address: 'fd00::2', port: 80, container: 'app1', node: 'host1', state: 'healthy', weight: 1 }],
  ...{ network: 'app-net', containerId: 'c0ffee', containerName: 'app1' },
  ...{ project: 'shop', service: 'web', endpoint: 12 },
  ...{ addresses: ['::'], names: [], hostPorts: [8080], affinitySeconds: 0 },
};
const web: api.Service = {
  ...{ id: 65_536, name: 'web', protocol: 'TCP', origin: ['labels', 'command'] },
  frontend: { address: '10.210.0.9', port: 80, protocol: 'TCP' },
  backends: [
    { address: '10.210.0.2', port: 8080, container: 'app1', node: 'host1', state: 'healthy', weight: 1 },
    { address: '192.0.2.10', port: 80, container: '', node: '', state: 'unhealthy', weight: 10 },
  ],
  ...{
    network: 'app-net',
    containerId: '',
    containerName: '',
    project: 'shop',
    service: 'front',
    endpoint: 0,
  },
  ...{
    addresses: ['10.210.0.9', 'fd00::9'],
    names: ['web.weir', 'web'],
    hostPorts: [80],
    affinitySeconds: 600,
  },
};
const empty: api.Service = {
  ...web,
  ...{
    name: 'db',
    backends: [],
    names: ['db.weir'],
    hostPorts: [],
    affinitySeconds: 0,
    project: '',
    origin: [],
  },
};

const ANSWERS: Answers = {
  'GET /v1/networks': [network],
  'GET /v1/ipam': [pool, { ...pool, cidr: 'fd00::/48', range: 'fd00::/64', capacity: 2 ** 64 }],
  'GET /v1/ips': addresses,
  'GET /v1/services': [published, web],
  'GET /v1/services?project=shop&service=web': [published],
  'GET /v1/services/3': published,
  'GET /v1/services?name=web': [web],
  'GET /v1/services?name=db&network=app-net': [empty],
  'GET /v1/services?name=x': [],
  'POST /v1/services': [web],
  'PATCH /v1/services': [web],
  'DELETE /v1/services?name=web&port=80': { count: 1, containers: [] },
  'DELETE /v1/services?name=web': { count: 0, containers: ['a', 'b'] },
  'DELETE /v1/services?name=db': { count: 0, containers: [] },
};

prints(ANSWERS, [
  {
    line: 'network list',
    out: `
NAME      ID             SUBNETS         GATEWAYS      ISOLATION   INTERNAL   MTU    ENDPOINTS   SPAN
app-net   a1b2c3d4e5f6   10.210.0.0/24   169.254.1.1   network     no         1500   2           cluster
                         fd00::/64
Warning: network app-net: option com.docker.network.bridge.name=br0 has no effect`,
  },
  {
    line: 'ipam list',
    out: `
POOL            RANGE           GATEWAY   NETWORKS   ALLOCATED   QUARANTINED   CAPACITY
10.210.0.0/16   10.210.0.0/24             app-net    2           1             254
                                          back
fd00::/48       fd00::/64                 app-net    2           1             2^64
                                          back`,
  },
  {
    line: 'ip list',
    out: `
IP PREFIX/ADDRESS   IDENTITY   LABELS              ENDPOINT   CONTAINER
10.210.0.2/32       264        container:id=app1   12         app1
0.0.0.0/0           2          reserved:world`,
  },
  {
    line: 'service list',
    out: `
ID      NAME   FRONTEND        PROTOCOL   BACKEND           STATE       CONTAINER   PROJECT   SERVICE
3              [::]:8080       TCP        [fd00::2]:80      healthy     app1        shop      web
65536   web    10.210.0.9:80   TCP        10.210.0.2:8080   healthy     app1        shop      front
               [fd00::9]:80               192.0.2.10:80     unhealthy
               *:80`,
  },
  {
    line: `service list --project shop --service web -o jsonpath='{[?(@.backends[0].port==80)].frontend.port}'`,
    out: '\n8080',
  },
  {
    line: 'service get 3',
    out: `
Service:       3
Frontend:      [::]:8080/TCP
Backends:      [fd00::2]:80 app1 healthy
Compose:       shop web
Network:       app-net
Endpoint:      12
Declared by:   docker run -p`,
  },
  {
    line: 'service get web',
    out: `
Service:           web (65536)
Frontend:          10.210.0.9:80/TCP
                   [fd00::9]:80/TCP
Backends:          10.210.0.2:8080 app1 healthy
                   192.0.2.10:80 unhealthy weight 10
Names:             web.weir
                   web
Published ports:   80
Affinity:          600 s
Compose:           shop front
Network:           app-net
Declared by:       labels of containers
                   weir service create`,
  },
  {
    line: 'service get db --network app-net',
    out: `
Service:           db (65536)
Frontend:          10.210.0.9:80/TCP
                   [fd00::9]:80/TCP
Backends:          none: connections are refused
Names:             db.weir
Published ports:   none
Affinity:          none
Network:           app-net
Declared by:       nothing now`,
  },
  { line: 'service delete web --port 80', out: '\nDeleted port 80 of service web' },
  {
    line: 'service delete web',
    out: '\nDeleted the settings of service web from commands. Labels of a, b still declare it',
  },
  { line: 'service delete db', out: '\nNo service db' },
]);

test('service create and update send only the given settings', async () => {
  await using agent = await fakeAgent(ANSWERS);
  const line =
    '--port 80 --selector role=web --backend 192.0.2.10:80/10 --publish 80 --publish 8080 --affinity 10m';
  assert.equal((await agent.weir(`service create web --network app-net ${line}`)).code, 0);
  assert.equal((await agent.weir('service update web --target-port 8080 --check none')).code, 0);
  const nothing = '--publish none --selector none --backend none --affinity 0';
  assert.equal((await agent.weir(`service update web ${nothing}`)).code, 0);
  assert.deepEqual(
    agent.requests.map(({ body }) => body),
    [
      {
        ...{ name: 'web', network: 'app-net', port: 80, selector: ['role=web'], publish: [80, 8080] },
        ...{ backends: ['192.0.2.10:80/10'], affinity: '10m' },
      },
      { name: 'web', targetPort: 8080, check: 'none' },
      { name: 'web', publish: [], selector: [], backends: [], affinity: '0' },
    ],
  );
  assert.equal((await agent.weir('service create web --port http')).code, 2);
  const { code, err } = await agent.weir('service get x');
  assert.deepEqual(
    [code, err],
    [1, 'weir: no service x on this host ("weir service list" shows all services)\n'],
  );
});

printsJson(ANSWERS, [{ line: 'service list', want: [published, web] }]);

const resolved = { name: 'a.example', expires: '2026-12-24T08:00:00.000Z' };
prints(
  {
    'GET /v1/names': [
      { ...resolved, address: '198.51.100.1' },
      { ...resolved, address: '127.0.0.1', isIgnored: true },
    ],
  },
  [
    {
      line: 'fqdn cache list',
      out: `
NAME        ADDRESS                             EXPIRES
a.example   198.51.100.1                        2026-12-24T08:00:00.000Z
a.example   127.0.0.1 (ignored: not external)   2026-12-24T08:00:00.000Z`,
    },
  ],
);
