/** A move to weir opens nothing and breaks nothing. The control is a bridge of the same dockerd, which has strict defaults. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { cidrContains, cidrsOverlap, parseCidr } from '../../base/core/index.ts';
import { setPolicy, statusOf } from './api.ts';
import { CURL_RETRY, IMAGE, importLabImage, reaches, start } from './containers.ts';
import { cannotConnect, isDropped } from './denials.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { isLong, lab } from './lab-test.ts';

const BRIDGE = 'com.docker.network.bridge';
const ADDRESS = '192.0.2.10';
const POOL = parseCidr('10.44.0.0/22');
const OPEN = ['-o', `${BRIDGE}.host_binding_ipv4=0.0.0.0`, '-o', `${BRIDGE}.enable_icc=true`];
const CONFIG = {
  'default-network-opts': {
    bridge: {
      [`${BRIDGE}.enable_icc`]: 'false',
      [`${BRIDGE}.host_binding_ipv4`]: '127.0.0.1',
      'com.docker.network.driver.mtu': '1400',
    },
  },
  'userland-proxy': false,
};

const { test } = lab({ name: 'settings', isWithoutDocker: true, prefersNewDockerd: true }, async (host) => {
  const file = join(host.machine.folder, 'daemon.json');
  writeFileSync(file, JSON.stringify(CONFIG));
  await host.startDockerd(['--config-file', file, '--default-address-pool', `base=${POOL.text},size=26`]);
  await Promise.all([importLabImage(host), host.agent()]);
  await host.run(['ip', 'addr', 'add', `${ADDRESS}/32`, 'dev', 'lo']);
  await host.run(['ip', 'addr', 'add', 'fd00:44::1/128', 'dev', 'lo']);
});

async function create(
  host: LabHost,
  name: string,
  ...flags: string[]
): Promise<{ subnet: string; gateway: string }> {
  await host.docker('network', 'create', ...flags, name);
  const [{ Subnet, Gateway }] = JSON.parse(await host.callDocker(`/networks/${name}`)).IPAM.Config;
  return { subnet: Subnet, gateway: Gateway };
}

test("weir follows dockerd's defaults for published ports, traffic within a network, the MTU and subnets", async (host) => {
  for (const [at, drivers] of [DRIVERS, ...(isLong ? [[]] : [])].entries()) {
    const [network, port] = [`strict${at}`, 8080 + at];
    const { subnet } = await create(host, network, ...drivers);
    assert.ok(cidrContains(POOL, parseCidr(subnet)) && subnet.endsWith('/26'), subnet);
    const server = await start(host, `server${at}`, { network, flags: ['-p', `${port}:80`] });
    await start(host, `client${at}`, { network });
    assert.equal(await host.run(['curl', '-s', `127.0.0.1:${port}`]), `server${at}`);
    assert.ok(
      await cannotConnect(host, host.machine, ADDRESS, port),
      `${network}: another address of the host`,
    );
    assert.ok(await cannotConnect(host, `client${at}`, server), `${network}: another container`);
    assert.match(await host.runIn(`client${at}`, 'ip', 'route', 'get', '198.51.100.1'), /eth0/);
    assert.match(await host.runIn(`client${at}`, 'ip', 'link', 'show', 'eth0'), /mtu 1400/);
  }
  assert.equal((await statusOf(host)).components['drift']?.state, 'ok');
});

test("Docker's IPAM driver and weir's share the address pools without giving out a subnet twice", async (host) => {
  await create(host, 'low', ...DRIVERS, '--subnet', '10.44.0.128/25');
  const others = [[], ['-d', DRIVERS[1]!], [], DRIVERS];
  for (const [at, flags] of others.entries()) await create(host, `pooled${at}`, ...flags);
  const all = JSON.parse(await host.callDocker('/networks')) as {
    IPAM: { Config: { Subnet: string }[] | null };
  }[];
  const subnets = all.flatMap(({ IPAM }) => IPAM.Config ?? []).map(({ Subnet }) => parseCidr(Subnet));
  for (const subnet of subnets)
    assert.equal(subnets.filter((other) => cidrsOverlap(other, subnet)).length, 1, subnet.text);
});

test('an internal network reaches no published port of another network, unless a rule allows it', async (host) => {
  await create(host, 'front', ...DRIVERS, ...OPEN);
  await create(host, 'bridged', ...OPEN);
  await start(host, 'proxy', { network: 'front', flags: ['-p', '3128:80'], labels: ['id=proxy'] });
  await start(host, 'old-proxy', { network: 'bridged', flags: ['-p', '3129:80'] });
  const { gateway } = await create(host, 'inside', ...DRIVERS, '--internal');
  await start(host, 'db', { network: 'inside', labels: ['id=db'] });
  assert.ok(await reaches(host, 'proxy', ADDRESS, 3129), 'a network that is not internal');
  assert.ok(await isDropped(host, 'db', gateway, 3128), 'a port on weir');
  assert.ok(await cannotConnect(host, 'db', gateway, 3129), 'a port on a bridge');
  const toEndpoints = [{ matchLabels: { id: 'proxy', 'weir:network': 'front' } }];
  await setPolicy(host, [{ endpointSelector: { matchLabels: { id: 'db' } }, egress: [{ toEndpoints }] }]);
  assert.ok(await reaches(host, 'db', gateway, 3128));
});

test('a container that is on a bridge too answers its peers on weir at the port that it publishes there', async (host) => {
  // Docker publishes the port on the network whose name comes first.
  await start(host, 'both', { network: 'bridged', flags: ['-p', '3130:80'] });
  await host.docker('network', 'connect', 'front', 'both');
  assert.ok(await reaches(host, 'proxy', ADDRESS, 3130));
});

test('without the userland proxy, IPv6 clients do not reach a container that has only IPv4', async (host) => {
  for (const port of [3128, 3129])
    assert.ok(await cannotConnect(host, host.machine, 'fd00:44::1', port), String(port));
});

test('a container finds its plain IPv4 address in /etc/hosts from its start, also with IPv6 turned off', async (host) => {
  const script = `httpd -h /etc; grep own /etc/hosts; curl -s ${CURL_RETRY.join(' ')} http://$(hostname -i)/hostname`;
  for (const flags of [[], ['--sysctl', 'net.ipv6.conf.all.disable_ipv6=1']])
    assert.match(
      await host.docker(
        'run',
        '--rm',
        '--network',
        'front',
        '--hostname',
        'own',
        ...flags,
        IMAGE,
        'sh',
        '-c',
        script,
      ),
      /^10\.44\.[\d.]+\town\nown$/,
    );
  const hosts = (): Promise<string> => host.runIn('proxy', 'cat', '/etc/hosts');
  const before = await hosts();
  await host.docker('network', 'connect', 'inside', 'proxy');
  assert.doesNotMatch(await hosts(), /ffff/);
  await host.docker('network', 'disconnect', 'inside', 'proxy');
  // Docker 26 deletes the container's lines of all networks, also on its own bridges.
  const deletesAll = (await host.dockerdMajor()) === 26;
  assert.equal(await hosts(), deletesAll ? before.replace(/\n10\.44\..*/g, '') : before);
});

test('status warns about an interface_name that a container does not get', async (host) => {
  await host.docker(
    'network',
    'connect',
    '--driver-opt',
    'com.docker.network.endpoint.ifname=lan0',
    'inside',
    'proxy',
  );
  assert.match(
    (await statusOf(host)).components['drift']?.message ?? '',
    /container proxy has no interface lan0/,
  );
});
