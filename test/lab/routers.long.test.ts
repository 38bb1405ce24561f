/** Runs programs that route in containers, on Docker's bridge and on weir. Only the driver differs. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setPolicy } from './api.ts';
import { addressOf, IMAGE, remove, start, startDual } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { keyPair } from './encrypted-lab.ts';
import type { LabHost } from './host.ts';
import { eventually } from './lab-test.ts';
import { ADMIN, answers, beside, dropped, page, routerLab, shell, WORLD } from './router-lab.ts';

const { tests, world } = routerLab('routing', ['keepalived', 'wireguard-go', 'wg']);
const network = 'net';
const STREAM = 8_000_000;
const SUBNETS = ['--subnet', '10.83.0.0/24', '--ipv6', '--subnet', 'fd83::/64'];
const IPV6 = ['--sysctl', 'net.ipv6.conf.default.disable_ipv6=0'];
const FORWARDING = [
  ...IPV6,
  '--sysctl',
  'net.ipv4.ip_forward=1',
  '--sysctl',
  'net.ipv6.conf.all.forwarding=1',
];

function onBoth(title: string, body: (host: LabHost, isWeir: boolean) => Promise<void>): void {
  for (const [driver, drivers] of [
    ['bridge', []],
    ['weir', DRIVERS],
  ] as const)
    tests.test(`${driver}: ${title}`, async (host) => {
      await host.docker('network', 'create', ...drivers, ...SUBNETS, network);
      try {
        await body(host, driver === 'weir');
      } finally {
        await remove(host);
        await host.docker('network', 'rm', network);
      }
    });
}

/** Returns the commands that set up one end of the tunnel. */
function tunnel(secret: string, address: string, peer: string): string[] {
  return [
    `echo ${secret} | wg set vpn0 listen-port 51820 private-key /proc/self/fd/0 peer ${peer}`,
    `ip addr add ${address}/24 dev vpn0`,
    'ip link set vpn0 up',
  ];
}

onBoth('a client reaches the world through a WireGuard container', async (host, isWeir) => {
  const [near, far] = [await keyPair(), await keyPair()];
  const server = world().background(['env', 'LOG_LEVEL=verbose', 'sh', '-c', 'exec wireguard-go -f vpn0']);
  await new Promise((resolve) => {
    server.stdout?.on('data', (chunk: Buffer) => chunk.includes('UAPI listener started') && resolve(0));
  });
  try {
    await world().run([
      'sh',
      '-ec',
      tunnel(far.secret, '10.99.0.1', `${near.shared} allowed-ips 10.99.0.2/32`).join('\n'),
    ]);
    const flags = [...ADMIN, ...FORWARDING, '--device', '/dev/net/tun'];
    const gateway = await start(host, 'vpn', { network, labels: ['weir.sources=0.0.0.0/0'], flags });
    const peer = `${far.shared} endpoint ${WORLD}:51820 allowed-ips 0.0.0.0/0`;
    await shell(host, 'vpn', 'wireguard-go vpn0 >/tmp/log 2>&1', ...tunnel(near.secret, '10.99.0.2', peer));
    await beside(host, 'vpn', 'iptables', '-t', 'nat', '-A', 'POSTROUTING', '-o', 'vpn0', '-j', 'MASQUERADE');
    await start(host, 'client', { network, flags: ADMIN });
    await shell(host, 'client', `ip route replace default via ${gateway}`);
    await answers(host, 'client', '10.99.0.1', 'world');

    await host.attemptDocker('exec', 'client', 'ping', '-c', '1', '-W', '1', '-s', '1450', '10.99.0.1');
    assert.match(await beside(host, 'client', 'ip', 'route', 'get', '10.99.0.1'), /mtu 1420/);
    await remove(host, 'vpn');
    assert.equal(await page(host, 'client', WORLD), '');
    if (isWeir) await dropped(host, 'Next hop is no container');
  } finally {
    server.kill();
    await new Promise((resolve) => {
      server.once('exit', resolve);
    });
  }
});

const VIRTUAL = ['10.83.0.200', 'fd83::200'];

function keepalivedConfig(priority: number): string {
  const instances = VIRTUAL.map((address, at) =>
    [`vrrp_instance v${at} {`, 'interface eth0', `virtual_router_id ${at + 1}`, `priority ${priority}`]
      .concat('advert_int 0.5', 'virtual_ipaddress {', address, '}', '}')
      .join('\n'),
  );
  return ['global_defs {', 'vrrp_version 3', '}', ...instances, ''].join('\n');
}

onBoth(
  'keepalived elects one holder of a virtual address by multicast, and the address moves',
  async (host, isWeir) => {
    const startNode = async (name: string, priority: number): Promise<void> => {
      const file = join(host.machine.folder, `${name}.conf`);
      writeFileSync(file, keepalivedConfig(priority));
      const flags = [...ADMIN, '-v', `${file}:/etc/keepalived.conf`];
      await start(host, name, { network, labels: [`weir.sources=${VIRTUAL.join()}`], flags });
      await shell(host, name, 'mkdir -p /run');
      await host.docker('exec', '-d', name, 'keepalived', '-nP', '-f', '/etc/keepalived.conf');
    };
    const holds = async (name: string): Promise<void> => {
      for (const address of VIRTUAL) await answers(host, 'client', address, name);
    };
    await start(host, 'client', { network });
    await startNode('backup', 100);
    await holds('backup');
    await startNode('master', 200);
    await holds('master');
    // The master can answer before the backup has acted on its advertisement.
    await eventually(async () => {
      const addresses = await shell(host, 'backup', 'ip addr');
      assert.deepEqual(
        VIRTUAL.filter((address) => addresses.includes(address)),
        [],
        'the backup hears the master',
      );
    });
    if (isWeir) {
      await host.killAgent();
      await holds('master');
      await host.agent();
      await holds('master');
    }
    await shell(host, 'master', 'killall keepalived');
    await holds('backup');
  },
);

onBoth('pods of two nodes reach each other by routes via the nodes', async (host, isWeir) => {
  const nodes = [];
  for (const at of [1, 2]) {
    const [name, four, six] = [`node${at}`, `10.244.${at}`, `fd44:${at}:`];
    const labels = [`weir.sources=${four}.0/24,${six}:/64`];
    const addresses = await startDual(host, name, { network, labels, flags: [...ADMIN, ...FORWARDING] });
    await start(host, `pod${at}`, { network: 'none', flags: IPV6 });
    const pid = await host.docker('inspect', '-f', '{{.State.Pid}}', `pod${at}`);
    await beside(host, name, 'ip', 'link', 'add', 'pod', 'up', 'type', 'veth', 'peer', 'eth0', 'netns', pid);
    const own = (device: string, last: number): string =>
      `ip link set ${device} up; ip addr add ${four}.${last}/24 dev ${device}; ip addr add ${six}:${last}/64 dev ${device} nodad`;
    await beside(host, name, 'sh', '-ec', own('pod', 1));
    const routes = `ip route add default via ${four}.1; ip route add default via ${six}:1`;
    await beside(host, `pod${at}`, 'sh', '-ec', `${own('eth0', 2)}; ${routes}`);
    nodes.push({ name, four, six, pod: `pod${at}`, ...addresses });
  }
  const pairs = [nodes, nodes.toReversed()].map(([from, to]) => ({ from: from!, to: to! }));
  for (const { from, to } of pairs)
    await shell(
      host,
      from.name,
      `ip route add ${to.four}.0/24 via ${to.ipv4}`,
      `ip route add ${to.six}:/64 via ${to.ipv6}`,
    );
  for (const { from, to } of pairs)
    for (const address of [`${to.four}.2`, `${to.six}:2`])
      for (const client of [from.pod, from.name]) await answers(host, client, address, to.pod);

  // with egress rules, what a node forwards takes the detour of the checksum guard
  if (isWeir) await setPolicy(host, [{ endpointSelector: {}, egress: [{ toEntities: ['all'] }] }]);
  await shell(host, 'pod2', `head -c ${STREAM} /dev/zero >/www/stream`);
  for (const address of ['10.244.2.2', '[fd44:2::2]'])
    assert.equal(await shell(host, 'pod1', `curl -sgm 60 http://${address}/stream | wc -c`), `${STREAM}`);
  if (isWeir) await setPolicy(host, []);
});

tests.test('the label weir.sources of an image has no effect', async (host) => {
  await host.docker('network', 'create', ...DRIVERS, 'images');
  const router = await start(host, 'router', {
    network: 'images',
    labels: [`weir.sources=${WORLD}`],
    flags: ADMIN,
  });
  await shell(host, 'router', `ip addr add ${WORLD}/32 dev lo`);
  await start(host, 'client', { network: 'images', flags: ADMIN });
  await answers(host, 'client', WORLD, 'world');
  await shell(host, 'client', `ip route add ${WORLD} via ${router}`);
  assert.equal(await page(host, 'client', WORLD), 'router');

  await host.docker('commit', '-c', `LABEL weir.sources=${WORLD}`, 'client', `${IMAGE}-labelled`);
  await host.docker('run', '-d', '--name', 'image', '--network', 'images', ...ADMIN, `${IMAGE}-labelled`);
  await shell(host, 'image', `ip addr add ${WORLD}/32 dev lo`);
  await shell(host, 'client', `ip route replace ${WORLD} via ${await addressOf(host, 'image', 'images')}`);
  assert.equal(await page(host, 'client', WORLD), '', 'the label of an image has no effect');
  await dropped(host, 'weir.sources');
});
