/** Names of services in containers. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { encodeNameEntry, encodeNameKey } from '../../bpf/index.ts';
import { start } from './containers.ts';
import type { LabHost } from './host.ts';
import { create, withNetworks } from './network-tests.ts';
import { killResolver } from './proxies.ts';
import { until } from './run.ts';
import { scene } from './scene.ts';

const test = withNetworks(scene('one host'));
const MAP = '/sys/fs/bpf/weir/maps/weir_name';
/** Network groups are numbered from 1; the test has fewer networks. */
const GROUPS = 8;
const SERVER = fileURLToPath(new URL('./dns-server.js', import.meta.url));
/** A DNS server that does not exist: only the datapath answers. */
const NO_SERVER = ['--dns', '192.0.2.53'];

function hex(bytes: Buffer): string[] {
  return [...bytes].map((byte) => byte.toString(16).padStart(2, '0'));
}

/** Writes a name for all network groups. */
async function name(host: LabHost, labels: string[], ip4: string): Promise<void> {
  const text = labels.map((label) => String.fromCharCode(label.length) + label).join('');
  const value = hex(encodeNameEntry({ ip4, ip6: '::' }));
  for (let group = 1; group <= GROUPS; group++) {
    const key = hex(encodeNameKey({ group, name: text }));
    await host.run([
      'bpftool',
      'map',
      'update',
      'pinned',
      MAP,
      'key',
      'hex',
      ...key,
      'value',
      'hex',
      ...value,
    ]);
  }
}

test(
  'containers resolve names of services, and unknown names below "weir" fail at once',
  ['shop'],
  async (host) => {
    await create(host, 'shop');
    const address = await start(host, 'backend', { network: 'shop' });
    await start(host, 'client', { network: 'shop', flags: NO_SERVER });
    await name(host, ['web', 'weir'], address);
    await name(host, ['web'], address);
    const inClient = (...command: string[]): ReturnType<LabHost['attempt']> =>
      host.attemptIn('client', ...command);
    for (const url of ['http://web.weir', 'http://web', 'http://WEB.Weir']) {
      const { stdout } = await inClient('curl', '-s', '-m', '5', url);
      assert.equal(stdout.trim(), 'backend', url);
    }
    assert.match((await inClient('nslookup', 'web.weir')).stdout, new RegExp(`Address.*${address}`));
    const { stdout: absent } = await inClient('nslookup', 'absent.weir');
    assert.match(absent, /NXDOMAIN/);
    assert.doesNotMatch(absent, /timed out|SERVFAIL|No answer/, 'no query waited for a DNS server');
    assert.notEqual((await inClient('curl', '-s', 'http://absent.weir')).code, 0);
  },
);

test.long(
  'on an internal network, containers resolve names of services, also with the gateway as DNS server',
  ['inner'],
  async (host) => {
    await create(host, 'inner', '--internal', '--subnet', '10.88.0.0/24', '--gateway', '10.88.0.1');
    await start(host, 'backend', { network: 'inner', labels: ['weir.service=web:80'] });
    await start(host, 'client', { network: 'inner' });
    await start(host, 'with-dns', { network: 'inner', flags: ['--dns', '10.88.0.1'] });
    for (const client of ['client', 'with-dns'])
      for (const url of ['http://web.weir', 'http://web', 'http://backend'])
        assert.equal(await host.runIn(client, 'curl', '-s', '-m', '5', url), 'backend', url);
  },
);

test.long(
  'over TCP, containers resolve names of services, and all others while the agent is down too',
  ['shop'],
  async (host) => {
    await create(host, 'shop', '--subnet', '10.88.1.0/24', '--gateway', '10.88.1.1');
    await start(host, 'backend', { network: 'shop', labels: ['weir.service=web:80'] });
    const address = await start(host, 'outside', { network: 'shop' });
    const server = host.machine.background([process.execPath, SERVER, address]);
    await once(server.stdout!, 'data');
    const flags = ['--dns', '10.88.1.1'];
    await start(host, 'client', { network: 'shop', flags });
    await start(host, 'by-tcp', { network: 'shop', flags: [...flags, '--dns-opt', 'use-vc'] });
    const get = async (container: string, url: string): Promise<string> =>
      (await host.attemptIn(container, 'curl', '-s', '-m', '5', url)).stdout.trim();
    assert.equal(await get('by-tcp', 'http://web.weir'), 'backend');
    // the first answer is truncated, so the client repeats the query over TCP
    for (const container of ['client', 'by-tcp'])
      assert.equal(await get(container, 'http://example.org'), 'outside', container);
    await host.killAgent();
    for (const container of ['client', 'by-tcp'])
      assert.equal(await get(container, 'http://example.org'), 'outside', `${container} without the agent`);
    assert.equal(await get('by-tcp', 'http://web.weir'), 'backend', 'names over TCP need no agent');
    await killResolver(host);
    assert.equal(await get('by-tcp', 'http://web.weir'), 'outside', 'but they need the resolver');
    await host.agent();
    await until('names resolve again', async () => (await get('by-tcp', 'http://web.weir')) === 'backend');
    server.kill();
  },
);
