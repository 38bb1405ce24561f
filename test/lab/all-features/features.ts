/** One row for each feature. A new feature adds its row to `FEATURES`. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { edgesOf } from '../api.ts';
import { capture } from '../encrypted-lab.ts';
import { type LabHost, USER_CHAIN } from '../host.ts';
import { BUNDLE, setSecret } from '../https-lab.ts';
import { MOCK_BROKER } from '../kafka-mock.ts';
import { writePreset } from '../preset-lab.ts';
import { until } from '../run.ts';
import { ALLOWED_SECONDS, getsForbidden, kcatIn, passes, sharesPorts } from './attempts.ts';
import { BLOCKING } from './blocking.ts';
import { BRIDGES } from './bridges.ts';
import { addFloatingCounters, blockList, floatingPort, hostFirewall, userChain } from './counters.ts';
import { fails, failsByName, isUnresolved, isCounted, kafkaFails } from './denies.ts';
import { INTERCEPTION } from './interception.ts';
import { MESH } from './mesh.ts';
import { PROTECTION } from './protection.ts';
import { SANDBOXES } from './sandboxes.ts';
import type { Feature } from './site.ts';
import { BLOCKED, DENIED, FLOATING, HOSTS, KEY, METRICS, OTHER, WORLD } from './site.ts';

/** Returns a rule that lets `client` reach a port of `server`, with these rules on requests. */
function ingress(server: string, client: string, port: number, rules?: object): object {
  const toPorts = [{ ports: [{ port: String(port), protocol: 'TCP' }], rules }];
  const peer =
    client === 'world' ? { fromEntities: [client] } : { fromEndpoints: [{ matchLabels: { app: client } }] };
  return { endpointSelector: { matchLabels: { app: server } }, ingress: [{ ...peer, toPorts }] };
}

/** Returns the totals of the edge from `near` to `db`, which are on different hosts. */
async function totalsOn(host: LabHost, port: number): Promise<{ receivedBytes: number; drops: number }> {
  const edges = await edgesOf(host, 'near');
  const found = edges.find((edge) => edge.server.name === 'db' && edge.port === port);
  return found ?? { receivedBytes: 0, drops: 0 };
}

async function deniedRequestsOn(host: LabHost): Promise<number> {
  const text = await host.run(['curl', '-sS', '--noproxy', '*', `http://${METRICS}/metrics`]);
  const counts = text.matchAll(/^hubble_http_requests_total\{.*status="403".*\} (\d+)$/gm);
  return [...counts].reduce((sum, [, count]) => sum + Number(count), 0);
}

/** The first host has no proxy before the import, which then needs both. */
export const FEATURES: readonly Feature[] = [
  {
    name: 'labels',
    containers: {
      near: { host: 0 },
      far: { host: 1, labels: ['weir.service=nearby:8000:80'] },
      db: { host: 1, labels: ['weir.ingress=near:80', 'weir.service=store:8000:80'] },
    },
    allows: { 'a peer on the other host, by name': passes('near', 'http://db/') },
    denies: {
      'another port': fails('near', 'http://{db}:81/'),
      'another peer on the same host': fails('far', 'http://{db}/'),
      'another peer on the other host': fails('web', 'http://{db}/'),
    },
  },
  ...PROTECTION,
  {
    name: 'encryption',
    prepare: ({ hosts }) => hosts[0].weir('cluster', 'encryption', 'on'),
    allows: {
      'a request between the hosts cannot be read': async (site, mark) => {
        const stop = await capture(site.hosts[0], `host ${HOSTS[1]}`);
        const request = passes('near', 'http://{db}/', '-H', 'size: 100000')(site, mark);
        const packets = await request.then(stop, stop);
        await request;
        assert.ok(packets.length > 1000, 'the capture is empty');
        assert.ok(!packets.includes(mark), 'the request is in the capture');
      },
    },
  },
  {
    name: 'HTTP',
    containers: { web: { host: 0, flags: ['--publish', '8080:80', '--publish', '8081:81'] } },
    rules: ['near', 'far', 'world'].map((client) =>
      ingress('web', client, 80, { http: [{ method: 'GET', path: '/public/.*' }] }),
    ),
    allows: {
      'from the same host': passes('near', 'http://web/public/'),
      'from the other host': passes('far', 'http://web/public/'),
      'a denied request gets 403': getsForbidden('far', `http://web/${DENIED}-`),
    },
    denies: {
      'another path': fails('near', 'http://{web}/private/'),
      'another method': fails('far', 'http://{web}/public/', '-d', 'x'),
      'another peer': fails('db', 'http://{web}/public/'),
    },
  },
  {
    name: 'Kafka',
    containers: { kafka: { host: 0, command: ['sh', '-c', MOCK_BROKER], port: 9092 } },
    rules: [
      ingress('kafka', 'near', 9092, { kafka: [{ role: 'produce', topic: 'topic1' }] }),
      ingress('kafka', 'far', 9092, { kafka: [{ role: 'consume', topic: 'topic1' }] }),
    ],
    allows: {
      'the consumer gets the messages of the producer, and no others': async (site, mark) => {
        const produced = await kcatIn(site, 'near', ALLOWED_SECONDS)('-P', mark);
        assert.equal(produced.code, 0, produced.stderr);
        const { stdout, stderr } = await kcatIn(site, 'far', ALLOWED_SECONDS)('-C -e');
        assert.ok(stdout.includes(mark) && !stdout.includes(DENIED), stdout + stderr);
      },
      'a denied request gets an error': async (site, mark) => {
        const { stderr } = await kcatIn(site, 'far', ALLOWED_SECONDS)('-P', DENIED + mark);
        assert.match(stderr, /Topic authorization failed/);
      },
    },
    denies: {
      'the consumer produces': kafkaFails('far', '-P'),
      'the producer consumes': kafkaFails('near', '-C -u -e'),
    },
  },
  {
    name: 'DNS names',
    containers: {
      bot: {
        host: 1,
        labels: [
          'weir.egress=docs.example:80, docs.example:443, api.example:443 GET /v1/.*',
          'weir.secrets=key',
        ],
        flags: ['--volume', BUNDLE],
      },
    },
    allows: {
      'HTTP to a name': passes('bot', 'http://docs.example/'),
      'TLS to a name': passes('bot', 'https://docs.example/'),
    },
    denies: {
      'another name': failsByName('bot', 'http://other.example/'),
      'another host on an allowed address': fails('bot', 'http://docs.example/', '-H', 'Host: other.example'),
      'an address without a name': fails('bot', `http://${OTHER}/`),
      'another server name on an allowed address': fails(
        'bot',
        'https://other.example/',
        '--connect-to',
        '::docs.example:',
      ),
    },
  },
  {
    name: 'HTTPS with a secret',
    prepare: ({ hosts }) => setSecret(hosts[1], 'key', KEY, '--for', 'api.example', '--header', 'X-Key: {}'),
    allows: {
      'only the server of the secret gets it': async (site, mark) => {
        await passes('bot', 'https://api.example/v1/')(site, mark);
        for (const { line, headers } of site.https.seen)
          assert.equal(headers['x-key'], line.startsWith('GET api.example/') ? KEY : undefined, line);
      },
    },
    denies: {
      'another path': fails('bot', 'https://api.example/admin/'),
      'another method': fails('bot', 'https://api.example/v1/', '-X', 'DELETE'),
    },
  },
  ...INTERCEPTION,
  ...SANDBOXES,
  {
    name: 'denied names and requests',
    containers: {
      careful: {
        host: 1,
        labels: ['weir.egress=*.example:443', 'weir.egress-deny=api.example, docs.example:443 DELETE'],
        flags: ['--volume', BUNDLE],
      },
    },
    allows: { 'a request beside a denied one': passes('careful', 'https://docs.example/') },
    denies: {
      'a denied name': failsByName('careful', 'https://api.example/'),
      'a denied request': fails('careful', 'https://docs.example/', '-X', 'DELETE'),
    },
  },
  {
    name: 'denied names of containers',
    containers: {
      gitea: { host: 1, flags: ['--network-alias', 'git.corp.test', '--network-alias', 'git.open.test'] },
      forge: { host: 0, flags: ['--publish', '8222:80', '--publish', '8223:80'] },
      builder: {
        host: 0,
        labels: ['weir.egress-deny=git.corp.test, gitea:81, own.corp.test:8222'],
        flags: ['--add-host', `own.corp.test:${HOSTS[0]}`],
      },
    },
    allows: {
      'another alias': passes('builder', 'http://git.open.test/'),
      'the port from another client': passes('near', 'http://git.corp.test:81/'),
      'another published port of a fixed name': passes('builder', 'http://own.corp.test:8223/'),
    },
    denies: {
      'an alias on the other host': isUnresolved('builder', 'git.corp.test'),
      'a port of the container': fails('builder', 'http://{gitea}:81/'),
      'a published port of a fixed name': fails('builder', `http://${HOSTS[0]}:8222/`),
    },
  },
  {
    name: 'presets',
    prepare: ({ hosts }) => writePreset(hosts[1], 'docs', 'docs.example:443 GET|HEAD'),
    containers: { reader: { host: 1, labels: ['weir.egress=@docs, @pypi'], flags: ['--volume', BUNDLE] } },
    allows: { 'a request of a preset': passes('reader', 'https://docs.example/') },
    denies: { 'another method': fails('reader', 'https://docs.example/', '-d', 'x') },
  },
  {
    name: 'containerd',
    containers: {
      task: {
        host: 0,
        runtime: 'containerd',
        labels: ['weir.ingress=near:80', 'weir.egress=docs.example:80'],
      },
    },
    allows: {
      'from a container of Docker': passes('near', 'http://task/'),
      'HTTP to a name': passes('task', 'http://docs.example/'),
    },
    denies: {
      'another peer on the other host': fails('far', 'http://{task}/'),
      'an address without a name': fails('task', `http://${OTHER}/`),
    },
  },
  {
    name: 'service',
    allows: {
      'a backend on the other host': passes('near', 'http://store:8000/'),
      'a backend on the same host': passes('db', 'http://nearby:8000/'),
      'with the same client ports as its own address': sharesPorts('near', 'db', 'store'),
    },
    denies: { 'a client that the backend does not allow': fails('far', 'http://store:8000/') },
  },
  {
    name: 'published port',
    allows: { 'an allowed request': passes('world', `http://${HOSTS[0]}:8080/public/`) },
    denies: {
      'another path': fails('world', `http://${HOSTS[0]}:8080/private/`),
      'a port without a rule': fails('world', `http://${HOSTS[0]}:8081/public/`),
    },
  },
  {
    name: 'floating address',
    onBoot: addFloatingCounters,
    prepare: ({ hosts }) => hosts[0].weir('floating', 'add', 'lan', FLOATING),
    containers: {
      shop: {
        host: 1,
        labels: [
          'weir.service=shop-front:80,shop-front:81',
          'weir.publish=lan:80:80,lan:81:81',
          'weir.ingress=world:80',
        ],
      },
    },
    allows: { 'a client in the LAN': passes('world', `http://${FLOATING}/`) },
    denies: {
      'a port without a rule': fails('world', `http://${FLOATING}:81/`),
      'a port that is published on the other addresses': isCounted(
        floatingPort,
        'world',
        `http://${FLOATING}:8080/public/`,
      ),
      'a container that the backend does not allow': fails('near', `http://${FLOATING}/`),
    },
  },
  {
    name: "weir's host firewall",
    containers: {
      guarded: { host: 0, flags: ['--publish', '8090:80', '--publish', '18090:80', '--publish', '18091:80'] },
    },
    // The set is large enough to be written and compared in parts.
    prepare: async ({ hosts, world }) => {
      const others = Array.from({ length: 3_000 }, (_, at) => `198.18.${at >> 7}.${(at & 127) * 2}`);
      writeFileSync(`${world.folder}/clients.txt`, [WORLD, ...others].join('\n'));
      for (const host of hosts)
        await host.weir('block', 'import', `${world.folder}/clients.txt`, '--list', 'clients', '--set');
    },
    rules: [
      {
        nodeSelector: {},
        // the ports of all features are in this range
        ingress: [
          { toPorts: [{ ports: [{ port: '23', endPort: 9999 }] }] },
          { icmps: [{ fields: [{ type: 8 }] }] },
          { fromSets: ['clients'], toPorts: [{ ports: [{ port: '18091' }] }] },
        ],
        ingressDeny: [{ fromCIDR: [OTHER], toPorts: [{ ports: [{ port: '8090' }] }] }],
      },
    ],
    allows: {
      'a port with a rule': passes('world', `http://${HOSTS[0]}:8090/`),
      'a client in a set': passes('world', `http://${HOSTS[0]}:18091/`),
    },
    denies: {
      'another port of the host for the same server': isCounted(
        hostFirewall,
        'world',
        `http://${HOSTS[0]}:18090/`,
      ),
      'a denied client': isCounted(hostFirewall, 'world', `http://${HOSTS[0]}:8090/`, '--interface', OTHER),
      'a client outside the set': isCounted(
        hostFirewall,
        'world',
        `http://${HOSTS[0]}:18091/`,
        '--interface',
        OTHER,
      ),
      'a container of the other host': isCounted(hostFirewall, 'far', `http://${HOSTS[0]}:18090/`),
    },
  },
  {
    name: "the host's firewall",
    onBoot: (host) =>
      host.run([
        'sh',
        '-c',
        `iptables -N ${USER_CHAIN}; iptables -I ${USER_CHAIN} -d ${WORLD} -p tcp --dport 81 -j DROP`,
      ]),
    allows: { 'another port': passes('near', `http://${WORLD}/`) },
    denies: {
      'the port of its rule, on the first host': isCounted(userChain, 'near', `http://${WORLD}:81/`),
      'the port of its rule, on the second host': isCounted(userChain, 'far', `http://${WORLD}:81/`),
    },
  },
  {
    // The attempts of all other features pass these rules too.
    name: "the host's marks and classes",
    onBoot: (host) =>
      host.run([
        'sh',
        '-ec',
        `iptables -t mangle -A PREROUTING -j MARK --set-mark 0x6d6f6c65
        iptables -t mangle -A PREROUTING -j CONNMARK --save-mark
        iptables -t mangle -A POSTROUTING -j CLASSIFY --set-class 1:10`,
      ]),
    allows: { 'a connection to the world': passes('far', `http://${WORLD}/`) },
  },
  {
    name: 'block list',
    prepare: async ({ hosts, world }) => {
      await world.run(['ip', 'address', 'add', `${BLOCKED}/24`, 'dev', 'eth0']);
      await hosts[0].weir('block', 'add', BLOCKED, '--for', '1d');
    },
    allows: { 'a server that only the other host blocks': passes('far', `http://${BLOCKED}/`) },
    denies: {
      'a request that others may send': isCounted(
        blockList,
        'world',
        `http://${HOSTS[0]}:8080/public/`,
        '--interface',
        BLOCKED,
      ),
      'the reply of a server': isCounted(blockList, 'near', `http://${BLOCKED}/`),
    },
  },
  ...BLOCKING,
  ...BRIDGES,
  MESH,
  {
    name: 'flows and metrics',
    allows: {
      'the other host shows an allowed and a denied request': async (site, mark) => {
        await passes('near', 'http://web/public/')(site, mark);
        await getsForbidden('near', `http://web/${DENIED}-`)(site, mark);
        const lines = [`FORWARDED.*/public/${mark}`, `DROPPED.*/${DENIED}-${mark}`];
        await until('the flows have both requests', async () => {
          const { stdout } = await site.hosts[1].attemptWeir('observe', '--type', 'l7', '--last', '500');
          return lines.every((line) => new RegExp(line).test(stdout));
        });
      },
      'a denied request is counted': async (site, mark) => {
        const before = await deniedRequestsOn(site.hosts[0]);
        await getsForbidden('near', `http://web/${DENIED}-`)(site, mark);
        await until('the counter grows', async () => (await deniedRequestsOn(site.hosts[0])) > before);
      },
    },
  },
  {
    name: 'history',
    allows: {
      'it has the bytes of an encrypted connection, and a denial on the other host': async (site, mark) => {
        const [host] = site.hosts;
        const [allowed, denied] = [await totalsOn(host, 80), await totalsOn(host, 81)];
        await passes('near', 'http://{db}/', '-H', 'size: 100000')(site, mark);
        await fails('near', 'http://{db}:81/')(site, `${DENIED}-${mark}`);
        await until('both are in the history', async () => {
          const hasBytes = (await totalsOn(host, 80)).receivedBytes > allowed.receivedBytes + 100_000;
          return hasBytes && (await totalsOn(host, 81)).drops > denied.drops;
        });
      },
      'a suggestion has a request that has passed, and none that was denied': async (site) => {
        await passes('far', 'http://web/public/')(site, 'suggested');
        await until('the request is suggested', async () => {
          const { stdout } = await site.hosts[1].attemptWeir('policy', 'suggest');
          assert.doesNotMatch(stdout, new RegExp(`/${DENIED}|/private|db:81`));
          return /far:80 GET \/public\//.test(stdout);
        });
      },
    },
  },
];
