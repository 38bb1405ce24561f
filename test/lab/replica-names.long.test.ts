/** Tests names of containers with replicas on three hosts, as nginx and dig get them. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { ClusterLab } from './cluster-lab.ts';
import { IMAGE, start, startDual } from './containers.ts';
import type { Dual } from './containers.ts';
import { debianProgram, MOUNT } from './debian-program.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';

const API = { network: 'shop', flags: ['--network-alias', 'api'] };
const SERVER = '192.168.80.53';
const ALL = ['api-1', 'api-2', 'api-3', 'api-4'];
/** Resolves once at its start for port 80, and for each request for port 81. */
const NGINX = `user root; daemon off; pid /nginx.pid; events {}
http {
  access_log off;
  client_body_temp_path /t1; proxy_temp_path /t2; fastcgi_temp_path /t3; uwsgi_temp_path /t4; scgi_temp_path /t5;
  upstream api { server api; }
  server { listen 80; location / { proxy_pass http://api; } }
  server { listen 81; resolver 127.0.0.11 valid=1s; location / { set $name api.shop; proxy_pass http://$name; } }
}`;

let cluster: ClusterLab;
const replicas = new Map<string, Dual>();

const names = lab(
  async () => {
    cluster = await ClusterLab.start('replica1', 'replica2', 'replica3');
    return cluster.hosts[0]!;
  },
  async (host) => {
    await cluster.prepare();
    await createOnAll(cluster.hosts, 'shop', '--ipv6');
    for (const [index, name] of ALL.entries())
      replicas.set(name, await startDual(cluster.hosts[Math.min(index, 2)]!, name, API));
    await start(host, 'client', { network: 'shop', flags: MOUNT });
  },
);
after(() => cluster[Symbol.asyncDispose]());

async function dig(host: LabHost, from: string, ...query: string[]): Promise<string[]> {
  const command = debianProgram('dig', '+short', '+tries=1', ...query);
  const { stdout } = await host.attemptDocker('exec', from, ...command);
  return stdout.split('\n').filter(Boolean).toSorted();
}

function addresses(of: string[], family: keyof Dual = 'ipv4'): string[] {
  return of.map((name) => replicas.get(name)![family]).toSorted();
}

function untilApiIs(host: LabHost, of: string[]): Promise<unknown> {
  const isSo = async (): Promise<boolean> =>
    (await dig(host, 'client', 'api')).join() === addresses(of).join();
  return until(`api resolves to ${of.join()}`, isSo, 60_000);
}

/** Returns the names in the flows of DNS queries that were not dropped. */
async function answered(host: LabHost): Promise<string[]> {
  const socket = ['--unix-socket', '/run/weir/weir.sock', '--json', '{"last":1000}'];
  const lines = await host.run(['curl', '-sS', ...socket, 'http://weir/v1/flows']);
  const flows = lines.split('\n').flatMap((line) => (line === '' ? [] : (JSON.parse(line) as api.Flow)));
  return flows.flatMap(({ dns, verdict }) => (verdict === 'dropped' ? [] : (dns?.query ?? [])));
}

/** Returns the replicas that answer a hundred requests to a port of nginx. */
async function servedBy(host: LabHost, port: number): Promise<string[]> {
  const url = `http://nginx:${port}/?[1-100]`;
  const answers = await host.docker('exec', 'client', 'curl', '-s', '-m', '20', url);
  return [...new Set(answers.split('\n'))].toSorted();
}

names.test('NAME and NAME.NETWORK resolve to the replicas of all hosts', async (host) => {
  await untilApiIs(host, ALL);
  for (const name of ['api', 'api.shop', 'API.Shop']) {
    assert.deepEqual(await dig(host, 'client', name), addresses(ALL), name);
    assert.deepEqual(await dig(host, 'client', name, 'AAAA'), addresses(ALL, 'ipv6'), name);
  }
  assert.deepEqual(await dig(host, 'client', '+tcp', 'api'), addresses(ALL));
  for (const name of ['api-1', 'api-2'])
    assert.deepEqual(await dig(host, 'client', `${name}.shop`), addresses([name]));
});

names.test(
  'host names, short IDs and reverse lookups work on other hosts as on the own one',
  async (host) => {
    for (const [index, each] of cluster.hosts.slice(0, 2).entries()) {
      const name = `named-${index}`;
      const { ipv4, ipv6 } = await startDual(each, name, {
        network: 'shop',
        flags: ['--hostname', `h${index}`],
      });
      const id = (await each.docker('inspect', '-f', '{{.Id}}', name)).slice(0, 12);
      await until(
        'the host name resolves',
        async () => (await dig(host, 'client', `h${index}`)).join() === ipv4,
      );
      for (const query of [id, `${id}.shop`, `h${index}.shop`])
        assert.deepEqual(await dig(host, 'client', query), [ipv4], query);
      for (const query of [[ipv4], [ipv6], [ipv4, '+tcp']])
        assert.deepEqual(await dig(host, 'client', '-x', ...query), [`${name}.shop.`], query.join());
      await each.docker('rm', '-f', name);
    }
    const trace = await host.attemptWeir(
      'policy',
      'trace',
      '-s',
      'client',
      '-d',
      '239.1.1.1',
      '--dport',
      '5000/udp',
    );
    assert.match(trace.stdout, /multicast end at the sender's host/);
  },
);

names.test('nginx sends requests to the replicas of all hosts', async (host) => {
  const users = 'echo root:x:0:0::/:/bin/sh >/etc/passwd; echo root:x:0: >/etc/group';
  const script = `${users}; echo "$0" >/nginx.conf; exec "$@"`;
  const nginx = debianProgram('nginx', '-e', 'stderr', '-c', '/nginx.conf');
  await start(host, 'nginx', {
    network: 'shop',
    flags: MOUNT,
    command: ['sh', '-c', script, NGINX, ...nginx],
  });
  await until('nginx answers', async () => {
    return (await host.attemptDocker('exec', 'client', 'curl', '-sf', 'http://nginx/')).code === 0;
  });
  assert.deepEqual(await servedBy(host, 80), ALL, 'upstream');
  assert.deepEqual(await servedBy(host, 81), ALL, 'resolver');
});

names.test('a stopped replica on the same host does not hide those of other hosts', async (host) => {
  await host.docker('stop', 'api-1');
  assert.deepEqual(await dig(host, 'client', 'api'), addresses(ALL.slice(1)));
  await host.docker('start', 'api-1');
  await untilApiIs(host, ALL);
});

names.test('a link and a container on another network keep their name', async (host) => {
  await host.docker('network', 'create', 'private');
  const own = await start(host, 'own', { network: 'private', flags: ['--network-alias', 'api-2'] });
  await host.docker('create', '--name', 'both', '--network', 'shop', ...MOUNT, IMAGE, 'sleep', '600');
  await host.docker('network', 'connect', 'private', 'both');
  await host.docker('start', 'both');
  assert.deepEqual(await dig(host, 'both', 'api-2'), [own]);
  assert.deepEqual(await dig(host, 'both', 'api'), addresses(ALL));
  await start(host, 'linked', { network: 'shop', flags: [...MOUNT, '--link', 'api-1:api-2'] });
  assert.deepEqual(await dig(host, 'linked', 'api-2'), addresses(['api-1']));
  await host.docker('rm', '-f', 'own', 'both', 'linked');
});

names.test('a container whose rules limit DNS gets all replicas', async (host) => {
  await start(host, 'bot', { network: 'shop', labels: ['weir.egress=one.example:80'], flags: MOUNT });
  assert.deepEqual(await dig(host, 'bot', 'api.shop'), addresses(ALL));
  await host.docker('rm', '-f', 'bot');
});

names.test('rules and flows apply to the queries that Docker forwards from a container', async (host) => {
  const outside = await cluster.segment.neighbour('replica-dns', `${SERVER}/24`);
  const options = ['-k', '--no-resolv', '--user=root', '--conf-file=/dev/null', '--pid-file'];
  outside.background(debianProgram('dnsmasq', ...options, `--address=/example/${SERVER}`));
  const flags = [...MOUNT, '--dns', SERVER];
  await start(host, 'free', { network: 'shop', flags });
  await start(host, 'ruled', { network: 'shop', labels: ['weir.egress=one.example:80'], flags });
  await until('dnsmasq answers', async () => (await dig(host, 'free', 'up.example')).includes(SERVER));
  assert.deepEqual(await dig(host, 'free', 'free.example'), [SERVER]);
  assert.deepEqual(await dig(host, 'ruled', 'one.example'), [SERVER]);
  assert.deepEqual(await dig(host, 'ruled', 'denied.example'), []);
  assert.deepEqual(await dig(host, 'ruled', 'api'), addresses(ALL));
  assert.deepEqual(await dig(host, 'free', 'api-4'), addresses(['api-4']));
  await until('the last query is a flow', async () => (await answered(host)).includes('api-4'));
  const queries = (await answered(host)).filter((name) => /^(free|one|denied)\.example$/.test(name));
  assert.deepEqual(queries, ['free.example', 'one.example']);
});

names.test(
  'while the agent is stopped, a name keeps its replicas, and a first lookup finds one',
  async (host) => {
    const untilServedBy = (wanted: string[]): Promise<unknown> =>
      until(
        `nginx uses ${wanted.join()}`,
        async () => (await servedBy(host, 81)).join() === wanted.join(),
        60_000,
      );
    await untilApiIs(host, ALL);
    await untilServedBy(ALL); // A replica has restarted since nginx has last resolved the name.
    await host.killAgent();
    assert.deepEqual(await dig(host, 'client', 'api'), addresses(ALL));
    for (const name of ['api-2', 'api-2.shop'])
      assert.deepEqual(await dig(host, 'free', name), addresses(['api-2']), name);
    await untilServedBy(ALL);
    await cluster.startAgent(0);
    await untilServedBy(ALL);
  },
);

names.test(
  'a replica that has ended while the agent was stopped does not return at its next stop',
  async (host) => {
    const extra = await start(cluster.hosts[1]!, 'extra', API);
    await until('api has a further replica', async () => (await dig(host, 'client', 'api')).includes(extra));
    await host.killAgent();
    await cluster.hosts[1]!.docker('rm', '-f', 'extra');
    await cluster.startAgent(0);
    await until('the agent knows it', async () => !(await dig(host, 'free', 'api')).includes(extra));
    await start(host, 'later', { network: 'shop' });
    await host.killAgent();
    assert.deepEqual(await dig(host, 'client', 'api'), addresses(['api-1']));
    await cluster.startAgent(0);
  },
);

names.test('the replicas of a lost host are left out until it is back', async (host) => {
  const { machine } = cluster.hosts[2]!;
  await cluster.segment.disconnect(machine);
  await untilApiIs(host, ALL.slice(0, 2));
  assert.deepEqual(await dig(host, 'client', 'api-3'), []);
  await cluster.segment.reconnect(machine);
  await untilApiIs(host, ALL);
});
