/** Tests published ports of IPv4-only containers with IPv6 clients. The same tests run on Docker's bridge. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { callApi, setPolicy } from './api.ts';
import { remove, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { WEIR } from './host.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { until } from './run.ts';
import { plugIn, scene } from './scene.ts';

const HOST = '192.168.77.1';
const HOST6 = '2001:db8:77::1';
const OUTSIDE6 = '2001:db8:77::2';
const LOCAL6 = '::1';
/** A link-local address of the host. */
const LINK4 = '169.254.77.1';
const SIZE = 100_000_000;

/** The same server on a weir network and on a Docker bridge, with different published ports. */
const SERVERS = [
  { network: 'weir', name: 'web', base: 8000 },
  { network: 'plain', name: 'control', base: 9000 },
] as const;
type Server = (typeof SERVERS)[number];

let segment: Lan | undefined;
let outside: LabNamespace;
const clients = scene('dual stack', async (host) => {
  segment = await Lan.start('segment6');
  outside = await segment.neighbour('outside6', '192.168.77.2/24', `${OUTSIDE6}/64`);
  await plugIn(host, {
    segment,
    address: `${HOST}/24`,
    gateway: '192.168.77.2',
    address6: `${HOST6}/64`,
    gateway6: OUTSIDE6,
  });
  await host.docker('network', 'create', ...DRIVERS, 'weir');
  await host.docker('network', 'create', 'plain');
  await host.run(['ip', 'address', 'add', `${LINK4}/16`, 'dev', 'eth0']);
  await outside.run(['ip', 'address', 'add', '169.254.77.2/16', 'dev', 'eth0']);
  await host.docker('network', 'create', ...DRIVERS, '--ipv6', 'dual');
  for (const server of SERVERS) await serve(host, server);
  await start(host, 'near', { network: 'dual', command: ['cat'], flags: ['-i'] });
});
after(() => segment?.[Symbol.asyncDispose]());

/** Starts a server. Port 7 returns the client's address; port 80 serves a large file and counts uploaded bytes. */
async function serve(host: LabHost, { network, name, base }: Server): Promise<void> {
  const script = [
    `mkdir /www/cgi-bin; truncate -s ${SIZE} /www/large`,
    `printf '#!/bin/sh\\necho\\nwc -c\\n' >/www/cgi-bin/count; chmod +x /www/cgi-bin/count`,
    'httpd -h /www; exec probe mirror 7',
  ].join('\n');
  const open = [`${base + 80}:80`, `${base + 7}:7`, `${base + 7}:7/udp`];
  const narrow = [
    `[::1]:${base + 1}:7`,
    `127.0.0.1:${base + 2}:7`,
    `0.0.0.0:${base + 3}:7`,
    `[::]:${base + 4}:7`,
  ];
  const flags = [...open, ...narrow].flatMap((port) => ['-p', port]);
  await start(host, name, {
    ...{ network, labels: [`id=${name}`], flags, command: ['sh', '-c', script] },
  });
  await until(
    'the server is ready',
    async () => (await replyAddress(host, 'host', { address: HOST, port: base + 7 })) !== '',
  );
}

type Protocol = 'tcp' | 'udp';
type From = 'host' | 'outside' | 'container';

/** Returns the address from which the reply came; empty if there was none. */
async function replyAddress(
  host: LabHost,
  from: From,
  { address, port, protocol = 'tcp' }: { address: string; port: number; protocol?: Protocol },
): Promise<string> {
  const question = ['request', protocol, address, String(port)];
  const probe = `${host.machine.folder}/probe`;
  const { stdout } =
    from === 'container'
      ? await host.attemptIn('near', 'probe', ...question)
      : await (from === 'host' ? host : outside).attempt([probe, ...question]);
  return stdout.split(' ')[0] ?? '';
}

for (const server of SERVERS) {
  const { network, base } = server;

  clients.test(`${network}: the port replies to IPv6 clients by TCP and UDP`, async (host) => {
    const places: [From, string][] = [
      ['host', LOCAL6],
      ['host', HOST6],
      ['outside', HOST6],
      ['container', HOST6],
    ];
    for (const protocol of ['tcp', 'udp'] as const)
      for (const [from, address] of places) {
        const answer = await replyAddress(host, from, { address, port: base + 7, protocol });
        // Docker's proxy replies to a datagram from the address that the route prefers.
        const isExact = protocol === 'tcp' || network === 'weir';
        assert.equal(isExact || answer === '' ? answer : address, address, `${protocol} from ${from}`);
      }
  });

  clients.test(`${network}: a port of one address or one address family replies only there`, async (host) => {
    const answers = async (port: number): Promise<string[]> => {
      const replySources = ['127.0.0.1', HOST, LOCAL6, HOST6].map((address) =>
        replyAddress(host, 'host', { address, port }),
      );
      return (await Promise.all(replySources)).filter((answer) => answer !== '');
    };
    assert.deepEqual(await answers(base + 1), [LOCAL6]);
    assert.deepEqual(await answers(base + 2), ['127.0.0.1']);
    assert.deepEqual(await answers(base + 3), ['127.0.0.1', HOST]);
    assert.deepEqual(await answers(base + 4), [LOCAL6, HOST6]);
  });

  clients.test.long(`${network}: transfers 100 MB in both directions without errors`, async (host) => {
    const file = `${host.machine.folder}/large`;
    await host.run(['truncate', '-s', String(SIZE), file]);
    for (const [machine, address] of [
      [outside, HOST6],
      [host, LOCAL6],
    ] as const) {
      const url = `http://[${address}]:${base + 80}`;
      const download = ['-o', '/dev/null', '-w', '%{size_download}', `${url}/large`];
      assert.equal(await machine.run(['curl', '-sS', '-m', '60', ...download]), String(SIZE));
      const upload = ['-H', 'Expect:', '--data-binary', `@${file}`, `${url}/cgi-bin/count`];
      assert.equal(await machine.run(['curl', '-sS', '-m', '60', ...upload]), String(SIZE));
    }
  });
}

/** Returns the IPv6 link-local address of the host's network card. */
async function linkLocal(host: LabHost): Promise<string> {
  const command = ['ip', '-6', '-o', 'address', 'show', 'dev', 'eth0', 'scope', 'link', '-tentative'];
  let address: string | undefined;
  await until('the network card has a link-local address', async () => {
    address = /inet6 ([^/]+)/.exec(await host.run(command))?.[1];
    return address !== undefined;
  });
  return address!;
}

for (const [network, port] of [
  ['weir', 8507],
  ['plain', 8508],
  ['dual', 8509],
] as const)
  clients.test.long(`${network}: the port replies on the host’s link-local addresses`, async (host) => {
    const name = `link-${network}`;
    const flags = ['-p', `${port}:7`, '-p', `${port}:7/udp`];
    await start(host, name, { network, flags, command: ['probe', 'mirror', '7'] });
    const own = await linkLocal(host);
    for (const address of [own, LINK4])
      for (const protocol of ['tcp', 'udp'] as const)
        for (const from of ['outside', 'host'] as const) {
          // the kernel has chosen the device before a program can change the destination (docs/reference/docker.md)
          if (network !== 'plain' && address === own && protocol === 'udp' && from === 'host') continue;
          const scoped = address === own ? `${own}%eth0` : address;
          const answer = await replyAddress(host, from, { address: scoped, port, protocol });
          assert.equal(answer, address, `${protocol} from ${from}`);
        }
    await remove(host, name);
  });

clients.test.long('a client with a larger MTU than the path receives a whole file', async () => {
  await outside.run(['ip', 'link', 'set', 'eth0', 'mtu', '9000']);
  const flags = ['-sS', '-m', '20', '-o', '/dev/null', '-w', '%{size_download}'];
  assert.equal(await outside.run(['curl', ...flags, `http://[${HOST6}]:8080/large`]), String(SIZE));
  await outside.run(['ip', 'link', 'set', 'eth0', 'mtu', '1500']);
});

clients.test('policy and monitor use the client’s IPv6 address', async (host) => {
  const port = 8007;
  const rule = (cidr: string): object => ({
    endpointSelector: { matchLabels: { id: 'web' } },
    ingress: [{ fromCIDR: [cidr] }],
  });
  await setPolicy(host, [rule('2001:db8:99::/64')]);
  const monitor = host.machine.background([WEIR, 'monitor', '--type', 'drop', '-o', 'json']);
  let flows = '';
  monitor.stdout?.on('data', (chunk: Buffer) => (flows += chunk.toString()));
  await until('monitor shows the client', async () => {
    assert.equal(await replyAddress(host, 'outside', { address: HOST6, port }), '');
    return flows.includes(OUTSIDE6);
  });
  monitor.kill('SIGTERM');
  await setPolicy(host, [rule('2001:db8:77::/64')]);
  assert.equal(await replyAddress(host, 'outside', { address: HOST6, port }), HOST6);
  assert.equal(await replyAddress(host, 'container', { address: HOST6, port }), '');
  await setPolicy(host, []);
});

clients.test.long('the port stays open without the agent, and closes with the container', async (host) => {
  const question = { address: HOST6, port: 8007 };
  await host.killAgent();
  for (const from of ['host', 'outside', 'container'] as const)
    assert.equal(await replyAddress(host, from, question), HOST6, from);
  await host.agent();
  assert.equal(await replyAddress(host, 'outside', question), HOST6);
  const before = await callApi<api.Service[]>(host, '/v1/services');
  assert.ok(before.some(({ frontend }) => frontend.address === '::' && frontend.port === 8007));
  await remove(host, 'web');
  assert.deepEqual(await callApi(host, '/v1/services'), []);
  assert.equal(await replyAddress(host, 'outside', question), '');
});
