/**
 * Gateway modes, trusted devices, masquerade addresses and tunnels without ports, seen from other machines. Since
 * Docker 28, a bridge network with the same options has to give the same results as both ways of `host-routing`.
 */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { compile } from './compile.ts';
import { type Dual, importLabImage, reaches, remove, startDual } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { refused } from './network-tests.ts';
import { until } from './run.ts';

const BRIDGE = 'com.docker.network.bridge';
const HOST = { ipv4: '192.168.77.1', ipv6: 'fd77::1' };
const SECOND = { ipv4: '192.168.77.9', ipv6: 'fd77::9' };
const WORLD = { ipv4: '192.168.77.2', ipv6: 'fd77::2' };
const FAMILIES = ['ipv4', 'ipv6'] as const;
const PUBLISHED = ['-p', '8080:80'];
const [GRE, ESP, IPIP, L2TP] = ['47', '50', '4', '115'];

interface Given {
  /** Of the network. */
  options: string[];
  /** Of the container. */
  flags?: string[];
}

interface Case extends Required<Given> {
  title: string;
  check: (host: LabHost, web: Dual, isWeir: boolean) => Promise<void>;
}

const cases: Case[] = [];
const segments: Lan[] = [];
/** Machines behind eth0 and eth1. Both route the containers' subnets to the host. */
let world: LabNamespace;
let partner: LabNamespace;
let portless = '';
let routing = 'direct';
let networks = 0;

const { test } = lab(
  async () => {
    const [segment, other] = [await Lan.start('modes-lan'), await Lan.start('modes-other')];
    segments.push(segment, other);
    world = await segment.neighbour('modes-world', `${WORLD.ipv4}/24`, `${WORLD.ipv6}/64`);
    partner = await other.neighbour('modes-partner', '192.168.78.2/24', 'fd78::2/64');
    const lan = { segment, address: `${HOST.ipv4}/24`, address6: `${HOST.ipv6}/64` };
    const host = await LabHost.start({
      name: 'modes',
      lan: { ...lan, gateway: WORLD.ipv4, gateway6: WORLD.ipv6 },
    });
    await other.attach(host.machine, 'eth1', '192.168.78.1/24', 'fd78::1/64');
    return host;
  },
  async (host) => {
    await host.run(['ip', 'addr', 'add', `${SECOND.ipv4}/24`, 'dev', 'eth0']);
    await host.run(['ip', 'addr', 'add', `${SECOND.ipv6}/64`, 'dev', 'eth0', 'nodad', 'preferred_lft', '0']);
    for (const [machine, ...routers] of [
      [world, HOST.ipv4, HOST.ipv6],
      [partner, '192.168.78.1', 'fd78::1'],
    ] as const)
      for (const router of routers) await machine.run(['ip', 'route', 'add', 'default', 'via', router]);
    portless = await compile(host, 'portless');
    await importLabImage(host, [portless]);
    world.background([await compile(host, 'probe'), 'mirror', '7']);
    await host.agent(['--host-routing', routing]);
  },
);
after(async () => {
  for (const segment of segments) await segment[Symbol.asyncDispose]();
});

/** Adds a case that runs for each way, with a container `web` on a new network. */
function compare(title: string, { options, flags = [] }: Given, check: Case['check']): void {
  cases.push({ title, options, flags, check });
}

async function runCase(host: LabHost, { options, flags, check }: Case, isWeir: boolean): Promise<void> {
  const driver = isWeir ? DRIVERS : [];
  const number = ++networks;
  const subnets = ['--ipv6', '--subnet', `10.88.${number}.0/24`, '--subnet', `fd88:${number}::/64`];
  const given = options.flatMap((option) => (option.startsWith('--') ? option : ['-o', option]));
  await host.docker('network', 'create', ...driver, ...subnets, ...given, 'tested');
  await host.docker('network', 'create', ...driver, 'other');
  try {
    await check(host, await startDual(host, 'web', { network: 'tested', flags }), isWeir);
  } finally {
    await remove(host);
    await host.docker('network', 'rm', 'tested', 'other');
  }
}

async function restartAgent(host: LabHost): Promise<void> {
  await host.killAgent();
  await host.agent(['--host-routing', routing]);
}

/** Returns the names of the targets that answer a machine: ports of the container, and port 8080 of the host. */
async function openTo(machine: LabNamespace, web: Dual): Promise<string[]> {
  const targets = [
    ...[80, 81].flatMap((port) => [
      [`ipv4 ${port}`, `${web.ipv4}:${port}`],
      [`ipv6 ${port}`, `[${web.ipv6}]:${port}`],
    ]),
    ['ipv4 host', `${HOST.ipv4}:8080`],
    ['ipv6 host', `[${HOST.ipv6}]:8080`],
  ];
  const tried = targets.map(async ([name, target]) => {
    const { stdout } = await machine.attempt(['curl', '-s', '-m', '4', `http://${target}`]);
    return stdout.trim() === 'web' ? [name!] : [];
  });
  return (await Promise.all(tried)).flat();
}

/** Returns the addresses that the world sees of the container. */
async function sourcesOf(host: LabHost): Promise<Dual> {
  const seen = async (address: string): Promise<string> =>
    (await host.docker('exec', 'web', 'probe', 'request', 'tcp', address, '7')).split(' ')[1]!;
  return { ipv4: await seen(WORLD.ipv4), ipv6: await seen(WORLD.ipv6) };
}

async function traced(host: LabHost, source: string, port: number): Promise<string> {
  const ends = ['-s', source, '-d', 'container-name:web', '--dport', `${port}/tcp`];
  return (await host.weirJson<api.TraceResult>('policy', 'trace', ...ends)).verdict;
}

function modes(mode: string): string[] {
  return FAMILIES.map((family) => `${BRIDGE}.gateway_mode_${family}=${mode}`);
}

async function otherNetworkReaches(host: LabHost, web: Dual): Promise<boolean[]> {
  await startDual(host, 'stranger', { network: 'other' });
  return Promise.all([80, 81].map((port) => reaches(host, 'stranger', web.ipv4, port)));
}

compare(
  'with nat and host_ipv4, the world sees that address and reaches only ports of the host',
  {
    options: [
      ...modes('nat'),
      ...FAMILIES.map((family) => `com.docker.network.host_${family}=${SECOND[family]}`),
    ],
    flags: PUBLISHED,
  },
  async (host, web) => {
    assert.deepEqual(await sourcesOf(host), SECOND);
    assert.deepEqual(await openTo(world, web), ['ipv4 host', 'ipv6 host']);
  },
);

compare(
  'routed keeps the container’s address and opens only published ports on it',
  { options: modes('routed'), flags: PUBLISHED },
  async (host, web, isWeir) => {
    assert.deepEqual(await sourcesOf(host), web);
    assert.deepEqual(await openTo(world, web), ['ipv4 80', 'ipv6 80']);
    await world.run(['busybox', 'ping', '-c', '1', '-W', '4', web.ipv4]);
    assert.deepEqual(await otherNetworkReaches(host, web), [true, false]);
    await startDual(host, 'front', { network: 'other', flags: ['-p', '80:81'] });
    if (!isWeir) return;
    assert.equal(await traced(host, 'container-name:stranger', 80), 'allowed');
    assert.equal(await traced(host, 'container-name:stranger', 81), 'denied');
    await restartAgent(host);
    assert.deepEqual(await openTo(world, web), ['ipv4 80', 'ipv6 80']);
  },
);

compare(
  'with routed, a loopback address in -p does not restrict the port',
  { options: modes('routed'), flags: ['-p', '127.0.0.1:8080:80'] },
  async (_host, web) => assert.deepEqual(await openTo(world, web), ['ipv4 80']),
);

compare(
  'routed for IPv6 leaves IPv4 masqueraded',
  { options: [`${BRIDGE}.gateway_mode_ipv6=routed`], flags: PUBLISHED },
  async (host, web) => {
    assert.deepEqual(await sourcesOf(host), { ipv4: HOST.ipv4, ipv6: web.ipv6 });
    assert.deepEqual(await openTo(world, web), ['ipv6 80', 'ipv4 host']);
  },
);

compare(
  'nat-unprotected opens all ports to other machines, but not to other networks',
  { options: modes('nat-unprotected'), flags: PUBLISHED },
  async (host, web, isWeir) => {
    if (isWeir) assert.equal(await traced(host, 'reserved:world', 81), 'allowed');
    assert.deepEqual(await sourcesOf(host), HOST);
    const all = ['80', '81', 'host'].flatMap((port) => FAMILIES.map((family) => `${family} ${port}`));
    assert.deepEqual(await openTo(world, web), all);
    assert.deepEqual(await otherNetworkReaches(host, web), [false, false]);
  },
);

compare(
  'only a trusted device reaches published ports on the container’s address',
  {
    options: [`${BRIDGE}.trusted_host_interfaces=missing0:eth1`],
    flags: ['-p', '127.0.0.1:8080:80', '-p', '[::1]:8080:80'],
  },
  async (host, web) => {
    assert.deepEqual(await Promise.all([openTo(partner, web), openTo(world, web)]), [
      ['ipv4 80', 'ipv6 80'],
      [],
    ]);
    assert.deepEqual(await otherNetworkReaches(host, web), [false, false]);
  },
);

/** The rules with which Tailscale masquerades what it forwards from its device, here eth1. */
const TAILSCALE = [
  'FORWARD -i eth1 -j MARK --set-xmark 0x40000/0xff0000',
  'FORWARD -m mark --mark 0x40000/0xff0000 -j ACCEPT',
  'FORWARD -o eth1 -j ACCEPT',
  'POSTROUTING -t nat -m mark --mark 0x40000/0xff0000 -j MASQUERADE',
];

async function tailscale(host: LabHost, action: '-I' | '-D'): Promise<void> {
  for (const program of ['iptables', 'ip6tables'])
    for (const rule of TAILSCALE.toReversed()) await host.run([program, action, ...rule.split(' ')]);
}

for (const options of [[`${BRIDGE}.trusted_host_interfaces=eth1`], modes('routed')])
  compare(
    `with ${options[0]?.slice(BRIDGE.length + 1)}, a client that the host would masquerade reaches a published port`,
    { options, flags: PUBLISHED },
    async (host, web, isWeir) => {
      await tailscale(host, '-I');
      try {
        const direct = (await openTo(partner, web)).filter((name) => !name.endsWith('host'));
        // on a bridge, Tailscale's rules open all ports
        const expected = (isWeir ? [80] : [80, 81]).flatMap((port) =>
          FAMILIES.map((family) => `${family} ${port}`),
        );
        assert.deepEqual(direct, expected);
      } finally {
        await tailscale(host, '-D');
      }
    },
  );

compare(
  'isolated separates an internal network from its host',
  { options: ['--internal', ...modes('isolated')] },
  async (host, web, isWeir) => {
    const server = host.machine.background([await compile(host, 'probe'), 'mirror', '7']);
    await startDual(host, 'sibling', { network: 'tested' });
    assert.equal(await reaches(host, 'sibling', web.ipv4), true);
    assert.deepEqual(await openTo(host.machine, web), []);
    const gateway = web.ipv4.replace(/\d+$/, '1');
    for (const address of isWeir ? [gateway, HOST.ipv4] : [HOST.ipv4])
      assert.notEqual(
        (await host.attemptDocker('exec', 'web', 'probe', 'request', 'tcp', address, '7')).code,
        0,
      );
    server.kill();
    if (isWeir) assert.equal(await traced(host, 'reserved:host', 80), 'denied');
    const open = await host.attemptDocker(
      'network',
      'create',
      ...DRIVERS,
      '-o',
      modes('isolated')[0]!,
      'open',
    );
    refused(open, /"isolated" is not possible.*--internal/);
  },
);

compare('GRE, ESP and IP in IP are masqueraded', { options: [] }, async (host, _web, isWeir) => {
  const seen = async (from: string, address: string, protocol: string): Promise<string> =>
    (await host.attemptDocker('exec', from, 'portless', 'request', address, protocol)).stdout.trim();
  const mirrors = [GRE, ESP, IPIP, L2TP].flatMap((protocol) =>
    ['4', '6'].map((family) => world.background([portless, 'mirror', family, protocol])),
  );
  for (const protocol of [GRE, ESP, IPIP])
    for (const family of FAMILIES)
      assert.equal(await seen('web', WORLD[family], protocol), HOST[family], protocol);
  await startDual(host, 'second', { network: 'tested' });
  assert.equal(await seen('second', WORLD.ipv4, ESP), '');
  assert.equal(await seen('web', WORLD.ipv4, ESP), HOST.ipv4);
  if (isWeir) {
    // another protocol than the bridge gets, because netfilter remembers the host's tunnel
    await until(
      'the container has the protocol',
      async () => (await seen('web', WORLD.ipv4, L2TP)) === HOST.ipv4,
    );
    const own = host.machine.background([portless, 'mirror', '6', L2TP]);
    await until('the host has the protocol', async () => (await seen('web', WORLD.ipv4, L2TP)) === '');
    if (routing === 'direct')
      assert.equal(await host.run([portless, 'request', WORLD.ipv4, L2TP]), HOST.ipv4);
    own.kill();
  }
  for (const mirror of mirrors) mirror.kill();
});

// netfilter keeps a tunnel of the host or of the bridge after it has gone, so those come later
for (const way of ['kernel', 'direct', 'bridge'])
  for (const item of cases)
    test(`${way}: ${item.title}`, async (host, context) => {
      if (way === 'bridge' && (await host.dockerdMajor()) < 28) return context.skip('needs Docker 28');
      if (way !== 'bridge' && way !== routing) {
        routing = way;
        await restartAgent(host);
      }
      await runCase(host, item, way !== 'bridge');
    });
