/** Tests rules by DNS name with Debian's DNS servers and with clients that have different resolvers. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { DropReason } from '../../bpf/index.ts';
import { callApi, setPolicy } from './api.ts';
import { IMAGE, reachable, start } from './containers.ts';
import { debianProgram } from './debian-program.ts';
import { BIND6, CLIENT, dnsLab, loadDns, MANY, NETWORK, SERVERS } from './dns-lab.ts';
import { DRIVER } from './driver.ts';
import { WEIR } from './host.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';

const servers = dnsLab('dns-servers');

/** Queries with all that a client can ask for, as arguments of dig. */
const QUERIES = [
  'api.example A',
  'api.example AAAA +noedns',
  'www.example A +dnssec',
  'api.example A +dnssec +cdflag',
  'api.example A +adflag +tcp',
  'absent.example A +dnssec',
  'many.test A +tcp',
  'many.test A +bufsize=512',
  'large.example TXT +bufsize=4096',
  'large.example TXT +bufsize=512 +ignore',
];

/**
 * Returns the answers to several queries without what depends on time. The lines are sorted, because servers rotate their
 * records.
 */
async function dig(host: LabHost, from: string, server: string, queries: string[]): Promise<string[]> {
  const flags = ['+nostats', '+nocmd', '+nottlid', '+nocookie', '+tries=1'];
  const command = debianProgram('dig', `@${server}`, ...flags, ...queries.flatMap((each) => each.split(' ')));
  const output = await host.docker('exec', from, ...command);
  const lines = output.replaceAll(/, id: \d+/g, '').split('\n');
  return lines.filter((line) => !line.includes('Truncated')).toSorted();
}

for (const [name, address] of Object.entries(SERVERS))
  servers.test(`the answers of ${name} reach a container with DNS rules unchanged`, async (host) => {
    const direct = await dig(host, 'free', address, QUERIES);
    assert.deepEqual(await dig(host, name, address, QUERIES), direct);
    for (const text of [/ do;/, / ad;/, / cd;/, / tc /, /RRSIG/, /CNAME/, /AAAA/])
      assert.ok(name !== 'unbound' || direct.some((line) => text.test(line)), text.source);
    const denied = await dig(host, name, address, ['denied.test A']);
    assert.match(denied.join(), /EDE: 18 \(Prohibited\).*REFUSED/);
    assert.deepEqual(await dig(host, name, BIND6, QUERIES), await dig(host, 'free', BIND6, QUERIES));
    const urls = ['http://api.example', 'http://www.example', 'http://six.example'];
    assert.deepEqual([...(await reachable(host, name, urls))].toSorted(), urls.toSorted());
  });

servers.test('no answer to 500 queries per second is lost', async (host, context) => {
  context.diagnostic(await loadDns(host, 3));
});

/** Returns the number of packets that policy has denied. */
async function denials(host: LabHost): Promise<number> {
  const metrics = await callApi<api.BpfMetric[]>(host, '/v1/bpf/metrics');
  const denied = metrics.filter(({ reasonCode }) => reasonCode === DropReason.DROP_POLICY);
  return denied.reduce((sum, { packets }) => sum + packets, 0);
}

servers.test(
  'connects to 1,000 names, and to 1,000 addresses of a name, without a lost packet',
  async (host) => {
    const before = await denials(host);
    const names = MANY.map((_, at) => `n${at}.test`);
    for (const [from, ...wanted] of [
      ['unbound', ...names],
      ['dnsmasq', 'many.test'],
    ] as const) {
      const result = await host.docker('exec', from, 'node', CLIENT, 'connect', ...wanted);
      assert.deepEqual(JSON.parse(result), { connected: MANY.length });
    }
    assert.equal(await denials(host), before);
  },
);

/** Commands that connect to port 80 of a name and exit with 0 if they succeed, by image. */
const CLIENTS: Record<string, (name: string) => string[]> = {
  curl: (name) => ['curl', '-sf', '-m', '5', '-o', '/dev/null', `http://${name}`],
  busybox: (name) => ['busybox', 'wget', '-q', '-O', '/dev/null', `http://${name}`],
  node: (name) => ['node', '-e', `fetch('http://${name}').catch(() => process.exit(1))`],
  'a musl program': (name) => ['connect', name],
  python: (name) =>
    debianProgram('python3', '-c', `import socket; socket.create_connection(('${name}', 80), 5)`),
};

for (const [client, commandFor] of Object.entries(CLIENTS))
  servers.test(
    `${client} connects to allowed names, and no query for others leaves the host`,
    async (host) => {
      const run = (name: string): ReturnType<LabHost['attempt']> =>
        host.attemptDocker('exec', 'bind', ...commandFor(name));
      const allowed = `n${client.length}.test`;
      const denied = `denied-${client.length}.test`;
      const first = await run(allowed);
      assert.equal(first.code, 0, first.stderr);
      assert.notEqual((await run(denied)).code, 0);
      assert.ok(servers.queries().includes(allowed));
      assert.ok(!servers.queries().includes(denied));
    },
  );

const curl = (url: string): string[] => ['curl', '-s', '-m', '5', url];

servers.test('the monitor and the trace use the names of addresses', async (host) => {
  const monitor = host.machine.background([WEIR, 'monitor', '--type', 'policy-verdict']);
  let output = '';
  monitor.stdout?.on('data', (text: Buffer) => (output += text.toString()));
  await until('the monitor shows a name', async () => {
    await reachable(host, 'bind', ['http://www.example']);
    return output.includes('bind->www.example');
  });
  const trace = ['policy', 'trace', '--src', 'container-name:bind', '--dport', '80/tcp', '--dst'];
  assert.match(await host.weir(...trace, 'www.example'), /Final verdict: REDIRECTED/);
  assert.match((await host.attemptWeir(...trace, 'denied.test')).stdout, /Final verdict: DENIED/);
  const egressDeny = [{ toCIDR: [`${SERVERS.dnsmasq}/32`] }];
  await setPolicy(host, [{ endpointSelector: {}, enableDefaultDeny: { egress: false }, egressDeny }]);
  const traces = await Promise.all(
    ['www.example', SERVERS.dnsmasq].map((to) => host.attemptWeir(...trace, to)),
  );
  await setPolicy(host, []);
  for (const { stdout } of traces) assert.match(stdout, /Final verdict: DENIED/, 'a rule denies the address');
});

servers.test('search domains and aliases of containers work beside DNS rules', async (host) => {
  await start(host, 'my.db', { network: NETWORK });
  const target = await start(host, 'target', { network: NETWORK, flags: ['--network-alias', 'alias'] });
  const search = ['--dns-search', 'denied.test', '--dns-search', 'example', '--dns-opt', 'edns0'];
  const labels = ['weir.egress=*.example:80, target:80, my.db:80'];
  await start(host, 'seeker', { network: NETWORK, labels, flags: ['--dns', SERVERS.bind, ...search] });
  const expected = {
    // the name resolves, but is not the host of an allowed site
    api: 'Access denied\r\nweir: the egress rules of this container do not allow GET api:80/',
    'api.example': 'outside',
    target: 'target',
    alias: 'target',
    'my.db': 'my.db',
  };
  for (const [name, content] of Object.entries({ ...expected, [target]: 'target' }))
    assert.equal(await host.docker('exec', 'seeker', ...curl(`http://${name}`)), content, name);
});

servers.test('services of Compose resolve beside DNS rules', async (host) => {
  const labels = { 'weir.egress': 'web:80, api.example:80' };
  const serve = 'echo web >/www/index.html; exec httpd -f -p 80 -h /www';
  const file = join(host.machine.folder, 'compose.json');
  const content = {
    services: {
      web: { image: IMAGE, command: ['sh', '-c', serve] },
      bot: { image: IMAGE, command: ['sleep', '600'], dns: SERVERS.bind, labels },
    },
    networks: { default: { driver: DRIVER, ipam: { driver: DRIVER } } },
  };
  writeFileSync(file, JSON.stringify({ version: '3', ...content }));
  await host.compose('-p', 'site', '-f', file, 'up', '-d');
  for (const [name, text] of Object.entries({ web: 'web', 'api.example': 'outside' }))
    assert.equal(await host.docker('exec', 'site_bot_1', ...curl(`http://${name}`)), text);
});
