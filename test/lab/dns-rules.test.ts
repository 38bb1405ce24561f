/** Tests rules by DNS name: only the addresses of allowed names are reachable, and only these names resolve. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { after } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { api } from '../../base/core/index.ts';
import { setPolicy } from './api.ts';
import { start } from './containers.ts';
import { isDropped, isNameRefused } from './denials.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { exitCode, until } from './run.ts';
import { plugIn, scene } from './scene.ts';

const DNS_SERVER = fileURLToPath(new URL('./dns-server.js', import.meta.url));
const HOST = '192.168.84.1';
const SERVER = '192.168.84.2';
const OTHER = '192.168.84.3';
const NEXT = '192.168.84.4';
/** No machine has this address. */
const IDLE = '192.168.84.5';
const NAMES: Record<string, string> = {
  'api.example': SERVER,
  'new.example': SERVER,
  'other.example': OTHER,
  'rebound.example': HOST,
  'idle.example': IDLE,
  'kept.example': OTHER,
};

let segment: Lan | undefined;
let outside: LabNamespace;
let server: ChildProcess | undefined;

async function serveNames(addresses: Record<string, string>): Promise<void> {
  server?.kill('SIGKILL');
  if (server !== undefined) await exitCode(server);
  const options = Object.entries(addresses).map(([name, address]) => `${name}=${address}`);
  server = outside.background([process.execPath, DNS_SERVER, ...options]);
  await once(server.stdout!, 'data');
}

const names = scene('l7', async (host) => {
  segment = await Lan.start('dns-lan');
  outside = await segment.neighbour('outside', `${SERVER}/24`);
  for (const address of [OTHER, NEXT])
    await outside.run(['ip', 'address', 'add', `${address}/24`, 'dev', 'eth0']);
  await serveNames(NAMES);
  for (const port of ['80', '8080'])
    outside.background(['busybox', 'httpd', '-f', '-p', port, '-h', '/usr/share']);
  await plugIn(host, { segment, address: `${HOST}/24`, gateway: SERVER });
  await host.docker('network', 'create', ...DRIVERS, 'shop');
});
after(async () => {
  await segment?.[Symbol.asyncDispose]();
});

/** Returns the HTTP status for a URL, or curl's exit code: 6 = name not resolved, 28 = timeout. */
async function get(host: LabHost, from: string, url: string, ...flags: string[]): Promise<string> {
  const command = ['curl', '-s', '-o', '/dev/null', '-m', '30', '-w', '%{http_code}', ...flags, url];
  const { code, stdout } = await host.attemptIn(from, ...command);
  return code === 0 ? stdout : `exit ${code}`;
}

names.test('a container reaches the names in its label and nothing else', async (host) => {
  const labels = ['weir.egress=api.example:80, rebound.example:80'];
  await start(host, 'bot', { network: 'shop', labels, flags: ['--dns', SERVER] });
  await start(host, 'free', { network: 'shop', flags: ['--dns', SERVER] });
  assert.equal(await get(host, 'free', 'http://other.example'), '404');
  assert.ok(await isDropped(host, 'bot', SERVER), 'no name has resolved to it');
  assert.equal(await get(host, 'bot', 'http://api.example'), '404');
  assert.ok(await isDropped(host, 'bot', SERVER, 81), 'another port');
  assert.ok(await isNameRefused(host, 'bot', 'other.example'));
  assert.ok(await isDropped(host, 'bot', OTHER));
  assert.ok((await host.runIn('bot', 'nslookup', '-type=a', 'rebound.example')).includes(HOST));
  assert.ok(await isDropped(host, 'bot', HOST), 'the host');
  const list = await host.weir('fqdn', 'cache', 'list');
  assert.deepEqual(list.match(/\S+ \(ignored/g), [`${HOST} (ignored`]);
});

names.test.long(
  'names that were resolved stay reachable without the agent and after its restart',
  async (host) => {
    await host.killAgent();
    const resolve = ['--resolve', `api.example:80:${SERVER}`];
    assert.equal(await get(host, 'bot', 'http://api.example', ...resolve), '404');
    assert.equal(await get(host, 'bot', 'http://api.example'), '404', 'queries need no agent');
    await host.agent();
    assert.equal(await get(host, 'bot', 'http://api.example', ...resolve), '404');
    assert.equal(await get(host, 'bot', 'http://api.example'), '404');
  },
);

/** Restarts the agent as if all addresses of names had expired in the meantime. */
async function expireNames(host: LabHost): Promise<void> {
  await host.killAgent();
  const file = `/proc/${host.machine.pid}/root/run/weir/dns-names.jsonl`;
  writeFileSync(file, readFileSync(file, 'utf8').replaceAll(/"expires":\d+/g, '"expires":1'));
  await host.agent();
}

names.test.long(
  'a running container reaches its addresses after a changed answer and their end',
  async (host) => {
    const labels = ['weir.egress=api.example:80, api.example:8080, idle.example:80, other.example:80'];
    for (const [container, name] of Object.entries({ client: 'other.example', job: 'idle.example' })) {
      await start(host, container, { network: 'shop', labels, flags: ['--dns', SERVER] });
      await host.docker('exec', container, 'nslookup', '-type=a', name, SERVER);
    }
    const docker = ['docker', '-H', `unix://${host.dockerSocket}`, 'exec', '-i', 'client'];
    const open = host.machine.background([...docker, 'curl', '-s', '-T', '-', 'telnet://api.example:8080']);
    let output = '';
    open.stdout?.on('data', (text: Buffer) => (output += text.toString()));
    open.stdin?.write('GET / HTTP'); // the server answers after the first line
    const learned = async (): Promise<string> => host.weir('fqdn', 'cache', 'list');
    const connections = ['ss', '--no-header', '--tcp', 'state', 'established', `src ${SERVER}`];
    await until('the connection is open', async () => (await outside.run(connections)) !== '');

    await serveNames({ ...NAMES, 'api.example': NEXT });
    assert.equal(await get(host, 'client', 'http://api.example'), '404');
    assert.equal(
      await get(host, 'client', `http://${NEXT}`, '-H', 'Host: api.example'),
      '404',
      'the new address',
    );
    await host.docker('rm', '--force', 'job');
    await expireNames(host);
    await until(
      'the address of the removed container is forgotten',
      async () => !(await learned()).includes(IDLE),
    );
    assert.ok(await isDropped(host, 'client', IDLE));
    assert.equal(
      await get(host, 'client', `http://${OTHER}`, '-H', 'Host: other.example'),
      '404',
      'resolved only once',
    );
    open.stdin?.end('/1.0\r\n\r\n');
    await until('the open connection answers', async () => output.includes('404'));
    await serveNames(NAMES);
  },
);

names.test('refuses queries to a DNS server for which the container is not configured', async (host) => {
  await start(host, 'other-server', {
    network: 'shop',
    labels: ['weir.egress=new.example'],
    flags: ['--dns', OTHER],
  });
  const lookup = ['nslookup', 'new.example', SERVER];
  const { stdout } = await host.attemptIn('other-server', ...lookup);
  assert.match(stdout, /NXDOMAIN/);
  assert.ok(await isDropped(host, 'other-server', SERVER));
});

names.test.long(
  'suggests DNS names that were resolved while a rule without default deny applied',
  async (host) => {
    const learn = {
      endpointSelector: { matchLabels: { app: 'learner' } },
      enableDefaultDeny: { egress: false },
      egress: [
        { toPorts: [{ ports: [{ port: '53', protocol: 'ANY' }], rules: { dns: [{ matchPattern: '*' }] } }] },
      ],
    };
    await start(host, 'learner', { network: 'shop', labels: ['app=learner'], flags: ['--dns', SERVER] });
    assert.equal(await get(host, 'learner', 'http://other.example'), '404', 'before the rule');
    await setPolicy(host, [learn]);
    assert.equal(await get(host, 'learner', 'http://other.example'), '404');
    assert.equal(await get(host, 'learner', `http://${SERVER}`), '404', 'nothing is denied');
    const suggested = async (): Promise<string | undefined> => {
      const all = await host.weirJson<api.PolicySuggestion[]>('policy', 'suggest');
      return all.find(({ name }) => name === 'learner')?.egress.join();
    };
    await until('the connection was seen', async () => /other\.example:80/.test((await suggested()) ?? ''));
    await setPolicy(host, []);
  },
);

names.test(
  'an address that a container has got before the import of its name stays allowed',
  async (host) => {
    await start(host, 'keeper', { network: 'shop', labels: ['app=keeper'], flags: ['--dns', SERVER] });
    assert.equal(await get(host, 'keeper', 'http://kept.example:8080'), '404');
    const { rule } = await until('the connection was seen', async () => {
      const all = await host.weirJson<api.PolicySuggestion[]>('policy', 'suggest');
      return all.find(({ name, egress }) => name === 'keeper' && egress.includes('kept.example:8080'));
    });
    await setPolicy(host, [rule]);
    assert.equal(await get(host, 'keeper', `http://${OTHER}:8080`), '404');
    await setPolicy(host, []);
  },
);

names.test.long("a rule for kube-dns allows the container's DNS server, and no other", async (host) => {
  const kubeDns = { 'k8s:io.kubernetes.pod.namespace': 'kube-system', 'k8s:k8s-app': 'kube-dns' };
  const queries = { ports: [{ port: '53', protocol: 'ANY' }], rules: { dns: [{ matchPattern: '*' }] } };
  const egress = [
    { toEndpoints: [{ matchLabels: kubeDns }], toPorts: [queries] },
    { toFQDNs: [{ matchName: 'api.example' }] },
  ];
  await start(host, 'pod', { network: 'shop', labels: ['app=pod'], flags: ['--dns', SERVER] });
  await setPolicy(host, [{ endpointSelector: { matchLabels: { app: 'pod' } }, egress }]);
  assert.equal(await get(host, 'pod', 'http://api.example'), '404');
  assert.match(await host.runIn('pod', 'nslookup', '-type=a', 'other.example'), new RegExp(OTHER));
  assert.match((await host.attemptIn('pod', 'nslookup', 'api.example', OTHER)).stdout, /NXDOMAIN/);
  await setPolicy(host, []);
});
