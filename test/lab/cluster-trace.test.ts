/** Holds `weir policy trace` against real packets between two hosts, and tests the lists of a cluster. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { setPolicy } from './api.ts';
import type { ClusterLab } from './cluster-lab.ts';
import { reachable, reaches, remove, start } from './containers.ts';
import { isDropped, passesOrDrops } from './denials.ts';
import type { LabHost } from './host.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';
import { scene, sharedCluster } from './scene.ts';
import { Client, Mirror, placeOf } from './sockets.ts';

let cluster: ClusterLab;
let other: LabHost;
/** Address of the container `db` on the other host. */
let db: string;

const traces = scene('cluster', async (host) => {
  cluster = sharedCluster();
  other = cluster.hosts[1]!;
  await createOnAll(cluster.hosts, 'shop');
  await start(host, 'tool', { network: 'shop', labels: ['role=tool'] });
  await start(host, 'api', { network: 'shop', labels: ['role=api', 'weir.egress=role=db:80'] });
  const rules = 'weir.ingress=role=api:80, role=api:81, role=tool:81 GET /index.html';
  db = await start(other, 'db', { network: 'shop', labels: ['role=db', rules, 'weir.service=data:80'] });
  await until('api reaches db', () => reaches(host, 'api', db));
});

function trace(host: LabHost, source: string, destination: string, ...flags: string[]) {
  return host.weirJson<api.TraceResult>('policy', 'trace', '-s', source, '-d', destination, ...flags);
}

traces.test('both hosts give the verdict that packets get, and name the host that denies', async (host) => {
  for (const [client, port, reason] of [
    ['tool', 80, /^on host node2, ingress 80\/TCP: no rule allows it .*weir\.ingress/],
    ['api', 81, /^on host node1, egress 81\/TCP: no rule allows it .*weir\.egress/],
    ['api', 80, /^on host node1, egress 80\/TCP: rule \d+ allows.*; on host node2, ingress 80\/TCP: rule/],
  ] as const) {
    const verdict = (await isDropped(host, client, db, port)) ? 'denied' : 'allowed';
    if (verdict === 'allowed') assert.ok(await reaches(host, client, db, port));
    for (const asked of cluster.hosts) {
      const result = await trace(asked, `role=${client}`, 'role=db', '--dport', `${port}/tcp`);
      assert.equal(result.verdict, verdict, `${client} to port ${port}`);
      assert.match(result.reason, reason);
    }
  }
});

traces.test('a container of another host has its default host name, but gets no multicast', async (host) => {
  const name = await other.docker('inspect', '-f', '{{.Config.Hostname}}', 'db');
  assert.ok(await reaches(host, 'api', name));
  assert.match((await trace(host, 'tool', '239.1.1.1')).reason, /multicast end at the sender's host/);
});

traces.test(
  'a name has no former address of its containers, also while the agent is frozen',
  async (host) => {
    const pool = { network: 'shop', flags: ['--network-alias', 'pool'] };
    const resolved = async (): Promise<string[]> => {
      const { stdout } = await host.attemptIn('tool', 'nslookup', '-type=a', 'pool.');
      return Array.from(stdout.matchAll(/^Address: ([\d.]+)$/gm), ([, address]) => address!).toSorted();
    };
    const kept = await start(other, 'kept', pool);
    for (const each of [other, host]) {
      const gone = await start(each, 'gone', pool);
      await eventually(async () => assert.deepEqual(await resolved(), [kept, gone].toSorted()));
      await remove(each, 'gone');
      await until('the host has noticed it', async () => !(await host.weir('ip', 'list')).includes('gone'));
      // A container starts only when the agent has sent its earlier changes.
      await start(host, 'later', { network: 'shop' });
      process.kill(host.agentPid, 'SIGSTOP');
      try {
        assert.deepEqual(await resolved(), [kept]);
      } finally {
        process.kill(host.agentPid, 'SIGCONT');
      }
      await remove(host, 'later');
    }
    await remove(other, 'kept');
  },
);

traces.test('weir allow warns of a server on another host that still denies the connection', async (host) => {
  await start(host, 'closed', { network: 'shop', labels: ['weir.egress=none'] });
  const { stderr } = await host.attemptWeir('allow', 'closed', 'role=db:80');
  assert.match(stderr, /closed still cannot reach db on 80\/TCP: .*weir\.ingress of db: closed:80\/tcp/);
  await remove(host, 'closed');
});

traces.test('the advice names a container of another host', async (host) => {
  await start(host, 'guest', { network: 'shop' });
  for (const asked of cluster.hosts) {
    const { advice } = await trace(asked, 'guest', 'db', '--dport', '80/tcp');
    assert.deepEqual(advice, ['To allow the ingress, add to the label weir.ingress of db: guest:80/tcp']);
  }
  await remove(host, 'guest');
});

traces.test('another host shows the origin of a policy revision, and reverts it', async (host) => {
  const { revision } = await host.weirJson<api.Policy>('policy', 'get');
  await setPolicy(host, [
    { endpointSelector: { matchLabels: { role: 'api' } }, egressDeny: [{ toEntities: ['all'] }] },
  ]);
  assert.ok(await isDropped(host, 'api', db, 80));
  await eventually(async () =>
    assert.match(
      await other.weir('policy', 'history', String(revision + 1)),
      /policy\.import by .+ on node1[^]*\+ egressDeny/,
    ),
  );
  assert.match(await other.weir('policy', 'revert', String(revision)), /- egressDeny/);
  await until('api reaches db again', () => reaches(host, 'api', db));
});

traces.test.long('names, addresses and services of another host are found', async (host) => {
  for (const destination of ['container-name:db', db, 'service:data']) {
    const result = await trace(host, 'container-name:tool', destination, '--dport', '80');
    assert.deepEqual(
      [result.verdict, result.destination],
      ['denied', { containerName: 'db', node: 'node2' }],
    );
  }
  const fromHost = await trace(host, 'reserved:host', 'role=db', '--dport', '80/tcp');
  assert.match(fromHost.lines?.[1] ?? '', /From: \[reserved:remote-node/);
});

traces.test.long('rules on requests and the audit mode of the other host count', async (host) => {
  const urls = ['/index.html', '/?other'].map((path) => `http://${db}:81${path}`);
  await until('the proxy runs', async () => (await reachable(host, 'tool', urls)).has(urls[0]!));
  assert.deepEqual([...(await reachable(host, 'tool', urls))], [urls[0]]);
  const verdictOn = async (path: string): Promise<string> =>
    (await trace(host, 'role=tool', 'role=db', '--dport', '81/tcp', '--path', path)).verdict;
  assert.deepEqual([await verdictOn('/index.html'), await verdictOn('/?other')], ['allowed', 'denied']);
  await other.weir('endpoint', 'config', 'db', 'PolicyAuditMode=enable');
  assert.equal(await reaches(host, 'tool', db), true);
  assert.equal((await trace(host, 'role=tool', 'role=db', '--dport', '80/tcp')).verdict, 'audited');
});

traces.test(
  "a trace to another host's address follows its published port, also without a host firewall",
  async (host) => {
    const closed = await start(other, 'closed', {
      network: 'shop',
      labels: ['weir.ingress=none'],
      flags: ['-p', '8099:80'],
    });
    // The first host masquerades the client, so the drop has another source port.
    const isAnswered = (): Promise<boolean> => reaches(host, 'tool', '192.168.80.2', 8099);
    assert.equal(await passesOrDrops('TCP', closed, isAnswered), 'dropped');
    for (const source of ['198.51.100.7', 'container-name:tool'])
      assert.equal(
        (await trace(host, source, '192.168.80.2', '--dport', '8099/tcp')).verdict,
        'denied',
        source,
      );
    await remove(other, 'closed');
  },
);

traces.test('lists name the host of each container', async (host) => {
  const placesOf = async (...flags: string[]): Promise<string[]> =>
    (await host.weirJson<api.Endpoint[]>('endpoint', 'list', ...flags))
      .map(({ containerName, node }) => `${containerName} ${node}`)
      .toSorted();
  assert.deepEqual(await placesOf(), ['api undefined', 'tool undefined']);
  assert.deepEqual(await placesOf('--all-hosts'), ['api node1', 'db node2', 'tool node1']);
  for (const list of ['ip', 'identity', 'service'])
    assert.match(await host.weir(list, 'list'), / HOST\n[^]* node2$/m, list);
});

traces.test.long(
  'without the agent of the other host, there is no verdict on its containers',
  async (host) => {
    await other.killAgent();
    for (const destination of ['role=db', 'container-name:db', db, 'service:data']) {
      const { code, stdout, stderr } = await host.attemptWeir(
        'policy',
        'trace',
        '-s',
        'role=api',
        '-d',
        destination,
      );
      assert.deepEqual([code, stdout], [1, ''], destination);
      assert.match(stderr, /no verdict, cannot ask host node2: /);
    }
    assert.equal((await trace(host, 'role=tool', 'role=api', '--dport', '80/tcp')).verdict, 'allowed');
    const list = await host.attemptWeir('endpoint', 'list', '--all-hosts');
    assert.equal(list.code, 1);
    assert.match(list.stdout, /tool +node1/);
    assert.match(list.stderr, /incomplete: cannot ask host node2/);
    await cluster.startAgent(1);
  },
);

traces.test(
  'a denied name of a container does not resolve, and the container keeps its identity',
  async (host) => {
    const network = 'shop';
    const alias = (name: string): string[] => ['--network-alias', name];
    const labels = ['weir.egress-deny=.whole.example, *.port.example:81'];
    await start(host, 'client', { network, labels, flags: ['--link', 'near:link.port.example'] });
    const near = await start(host, 'near', {
      network,
      flags: ['near.whole.example', 'open.example'].flatMap(alias),
    });
    const far = await start(other, 'far', {
      network,
      flags: ['far.whole.example', 'far.port.example'].flatMap(alias),
    });
    for (const name of ['open.example', 'far', near, far])
      await until(`${name} answers`, () => reaches(host, 'client', name, 81));
    for (const name of ['near.whole.example', 'far.whole.example', 'far.port.example', 'link.port.example']) {
      const { stderr, code } = await host.attemptIn('client', 'curl', '-sS', `http://${name}:81/`);
      assert.equal(code, 6, `${name} must not resolve: ${stderr}`);
      assert.match((await trace(host, 'client', name, '--dport', '81/tcp')).reason, /does not resolve/, name);
    }
    assert.ok(await reaches(host, 'tool', 'near.whole.example', 81));
    for (const each of [host, other]) assert.doesNotMatch(await each.weir('identity', 'list'), /weir:alias/);
    const { stdout } = await host.attemptWeir('status');
    assert.match(stdout, /of client: ".whole.example" is a name of the container near.*\(add near, far, or/);
    assert.match(stdout, /of client: "\*.port.example:81" is a name.*\(add near:81, far:81\)/);
    await Promise.all([remove(host, 'near', 'client'), remove(other, 'far')]);
  },
);

traces.test(
  'a new denial of an alias on another host is refused, and its replacement closes the port',
  async (host) => {
    const network = 'shop';
    const vault = await start(other, 'vault', { network, flags: ['--network-alias', 'vault.example'] });
    await until('the alias resolves', () => reaches(host, 'tool', 'vault.example'));
    await assert.rejects(
      start(host, 'client', { network, labels: ['weir.egress-deny=vault.example:81'] }),
      /"vault.example:81" is a name of the container vault.*\(write vault:81 instead\)/,
    );
    await remove(host, 'client');
    await start(host, 'client', { network, labels: ['weir.egress-deny=vault:81'] });
    await until('the port is closed', () => isDropped(host, 'client', vault, 81));
    await until('the alias answers on another port', () => reaches(host, 'client', 'vault.example'));
    assert.match(
      (await trace(host, 'client', 'vault', '--dport', '81')).reason,
      /TCP is denied, as --dport 81\/tcp/,
    );
    assert.doesNotMatch((await trace(host, 'client', 'vault', '--dport', '80')).reason, /TCP is denied/);
    await Promise.all([remove(host, 'client'), remove(other, 'vault')]);
  },
);

traces.test(
  'a denied name of --add-host holds at another host, and at a service with a backend there',
  async (host) => {
    const ofOther = '192.168.80.2';
    await start(other, 'gitea', {
      network: 'shop',
      labels: ['weir.service=git:22:80', 'weir.publish=81:22'],
    });
    await until('the port is open', () => reaches(host, 'tool', ofOther, 81));
    const services = await host.weirJson<api.Service[]>('service', 'list');
    const service = services.find(({ name }) => name === 'git')!.frontend.address;
    await start(host, 'client', {
      network: 'shop',
      labels: ['weir.egress-deny=git.example:81, ssh.example:22'],
      flags: ['--add-host', `git.example:${ofOther}`, '--add-host', `ssh.example:${service}`],
    });
    assert.ok(await isDropped(host, 'client', ofOther, 81));
    assert.ok(await isDropped(host, 'client', service, 22));
    await Promise.all([remove(host, 'client'), remove(other, 'gitea')]);
  },
);

traces.test('a port without a protocol is traced to a service that has it only for UDP', async (host) => {
  await start(host, 'syslog', { network: 'shop', labels: ['weir.service=log:514/udp'] });
  const { verdict, reason } = await trace(host, 'tool', 'service:log', '--dport', '514');
  assert.equal(verdict, 'allowed');
  assert.doesNotMatch(reason, /TCP is denied/);
  await remove(host, 'syslog');
});

traces.test('an open connection ends when its server is renamed to a denied container', async (host) => {
  const network = 'shop';
  await start(host, 'client', { network, labels: ['weir.egress-deny=moved0:82, moved1:82'] });
  for (const [at, each] of [host, other].entries()) {
    const address = await start(each, `server${at}`, { network });
    using _ = new Mirror(await placeOf(each, `server${at}`), 82);
    await until('the server is reachable', () => reaches(host, 'client', address));
    using client = new Client(await placeOf(host, 'client'), address, 82);
    assert.match(await client.get('/'), /^200/);
    await each.docker('rename', `server${at}`, `moved${at}`);
    await until('new connections are denied', () => isDropped(host, 'client', address, 82));
    const isAnswered = async (): Promise<boolean> =>
      (await Promise.race([client.get('/'), sleep(200, '')])).startsWith('200');
    assert.equal(await passesOrDrops('TCP', address, isAnswered), 'dropped');
    await remove(each, `moved${at}`);
  }
  await remove(host, 'client');
});
