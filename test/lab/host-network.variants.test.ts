/** Tests weir on a host with two network cards, routing rules and a firewall. Docker's bridge is the control. */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import type { TestContext } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { CURL_RETRY, importLabImage, reaches, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { LabHost, NFTABLES_BACKEND, USER_CHAIN } from './host.ts';
import { lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { until } from './run.ts';

/** Every router has these addresses, and answers with its name and the client's address. */
const WORLD = '198.51.100.1';
const WORLD6 = '2001:db8:100::1';
const SUBNET = '10.210.7.0/24';
const SUBNET6 = 'fd00:7::/64';
/** The containers on weir's network and on the bridge: name, address, gateway, published port. */
const CONTAINERS = [
  ['box', '10.210.7.2', '10.210.7.1', 8080],
  ['control', '172.30.0.2', '172.30.0.1', 8081],
] as const;

const segments: Lan[] = [];
let usual: LabNamespace;

async function startRouter(segment: Lan, name: string, ...addresses: string[]) {
  const router = await segment.neighbour(name, ...addresses);
  const folder = join(router.folder, 'www');
  mkdirSync(join(folder, 'cgi-bin'), { recursive: true });
  const script = `#!/bin/sh\necho\necho ${name} $REMOTE_ADDR | tr -d '[]' | sed s/::ffff://\n`;
  writeFileSync(join(folder, 'cgi-bin/index.cgi'), script, { mode: 0o755 });
  await router.run(['sh', '-ec', `ip address add ${WORLD} dev lo; ip address add ${WORLD6} dev lo`]);
  router.background(['busybox', 'httpd', '-f', '-p', '80', '-h', folder]);
  return router;
}

function sh(host: LabHost, ...commands: string[]) {
  return host.run(['sh', '-ec', commands.join('\n')]);
}

/** Adds routes and rules, such as "rule add …", until the test ends. */
async function configure(host: LabHost, context: TestContext, commands: string[]) {
  context.after(() =>
    sh(host, ...commands.toReversed().map((line) => `ip ${line.replace(' add ', ' del ')}`)),
  );
  await sh(host, ...commands.map((line) => `ip ${line}`));
}

function ask(host: LabHost, container: string, address = WORLD) {
  return host.docker('exec', container, 'curl', '-s', ...CURL_RETRY, `http://${address}`);
}

const network = lab(
  async () => {
    const [lan, second] = [await Lan.start('first-lan'), await Lan.start('second-lan')];
    segments.push(lan, second);
    usual = await startRouter(lan, 'usual', '192.168.77.2/24', 'fd77::2/64');
    await startRouter(lan, 'other', '192.168.79.3/24', 'fd77::3/64');
    const behind = await startRouter(second, 'behind', '192.168.78.2/24');
    await behind.run(['ip', 'route', 'add', 'default', 'via', '192.168.78.1']);
    const host = await LabHost.start({
      name: 'two-cards',
      lan: { segment: lan, address: '192.168.77.1/24', gateway: '192.168.77.2', address6: 'fd77::1/64' },
      dockerdFlags: ['--iptables=false', '--bridge=none'],
    });
    await second.attach(host.machine, 'eth1', '192.168.78.1/24');
    await sh(host, 'ip address add 192.168.79.1/24 dev eth0');
    return host;
  },
  async (host) => {
    await importLabImage(host);
    // as after a boot, when systemd starts the agent before dockerd
    await host.stopDockerd();
    await sh(host, 'sysctl -w net.ipv4.ip_forward=0');
    await host.agent();
    await host.startDockerd();
    if (NFTABLES_BACKEND) await sh(host, 'sysctl -w net.ipv6.conf.all.forwarding=0'); // no bridge needs it
    await host.docker(
      'network',
      'create',
      ...DRIVERS,
      '--ipv6',
      '--subnet',
      SUBNET,
      '--subnet',
      SUBNET6,
      'own',
    );
    await host.docker('network', 'create', '--subnet', '172.30.0.0/24', 'bridged');
    await start(host, 'box', { network: 'own', flags: ['-p', '8080:80'] });
    await start(host, 'control', { network: 'bridged', flags: ['-p', '8081:80'] });
    host.machine.background(['busybox', 'httpd', '-f', '-p', '7000', '-h', join(usual.folder, 'www')]);
  },
);
after(async () => {
  for (const segment of segments) await segment[Symbol.asyncDispose]();
});

network.test(
  'the host does not become a router if the agent starts before dockerd',
  async (host, context) => {
    if (NFTABLES_BACKEND) return context.skip('with that backend, the administrator enables forwarding');
    assert.match(await host.run(['iptables', '-S', 'FORWARD']), /^-P FORWARD DROP/);
    assert.equal(await sh(host, 'sysctl -n net.ipv6.conf.all.forwarding'), '2', 'only for weir');
    assert.equal(await ask(host, 'box', '192.168.78.2'), 'behind 192.168.78.1');
    await usual.run(['ip', 'route', 'add', '192.168.78.0/24', 'via', '192.168.77.1']);
    assert.equal((await usual.attempt(['curl', '-s', '--connect-timeout', '1', '192.168.78.2'])).code, 28);
  },
);

network.test(
  'a kill switch applies to the next packet, for containers of both drivers',
  async (host, context) => {
    await sh(host, `iptables -I ${USER_CHAIN} -o eth1 -j REJECT`);
    context.after(() => sh(host, `iptables -D ${USER_CHAIN} -o eth1 -j REJECT`));
    for (const [name] of CONTAINERS) assert.ok(!(await reaches(host, name, '192.168.78.2')), name);
    assert.equal((await host.weirJson<api.Status>('status')).components['firewall']?.state, 'ok');
  },
);

network.test(
  'host and containers reach each other beside a VPN that takes all traffic',
  async (host, context) => {
    await configure(host, context, [
      'route add default via 192.168.78.2 table 51820',
      'rule add not fwmark 51820 table 51820',
      'rule add table main suppress_prefixlength 0',
    ]);
    for (const [name, address, gateway, port] of CONTAINERS) {
      for (const url of [`127.0.0.1:${port}`, address])
        assert.equal(await host.run(['curl', '-sm', '9', url]), name);
      assert.ok(await reaches(host, name, gateway, 7000), name);
      assert.equal(await ask(host, name), 'behind 192.168.78.1', name);
    }
  },
);

for (const [router, gateway, source] of [
  ['other', '192.168.79.3', '192.168.79.1'],
  ['behind', '192.168.78.2', '192.168.78.1'],
])
  network.test(`a routing rule on the source leads to the router ${gateway}`, async (host, context) => {
    await configure(host, context, [
      `route add default via ${gateway} table 100`,
      `rule add from ${SUBNET} table 100`,
      'rule add from 172.30.0.0/24 table 100',
    ]);
    assert.equal(await ask(host, 'control'), `${router} ${source}`);
    // the agent follows the new route after a moment
    await until('the address of the route', async () => {
      const answer = await host.attemptDocker('exec', 'box', 'curl', '-sm', '1', WORLD);
      return answer.stdout === `${router} ${source}\n`;
    });
  });

network.test('a routing rule on an IPv6 source and a port leads to its router', async (host, context) => {
  await configure(host, context, [
    '-6 route add default via fd77::2',
    '-6 route add default via fd77::3 table 100',
  ]);
  assert.equal(await ask(host, 'box', `[${WORLD6}]`), 'usual fd77::1');
  await configure(host, context, [`-6 rule add from ${SUBNET6} ipproto tcp dport 80 table 100`]);
  assert.equal(await ask(host, 'box', `[${WORLD6}]`), 'other fd77::1');
});

network.test(
  'the host keeps the default route of a router advertisement when a container starts and IPv6 forwarding is enabled',
  async (host) => {
    const advertise = `import socket
s = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
s.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
s.sendto(bytes([134, 0, 0, 0, 64, 0, 7, 8] + [0] * 8), ('ff02::1', 0, 0, socket.if_nametoindex('eth0')))`;
    const hasRoute = async () => (await sh(host, 'ip -6 route show default proto ra')) !== '';
    // a host deletes the route if the router answers a neighbour solicitation as a host
    await usual.run(['sysctl', '-w', 'net.ipv6.conf.eth0.forwarding=1']);
    await until('the route', async () => {
      await usual.attempt(['python3', '-c', advertise]);
      return hasRoute();
    });
    await start(host, 'further', { network: 'own' });
    assert.ok(await hasRoute());
    await sh(
      host,
      `iptables -I ${USER_CHAIN} -s 203.0.113.9 -j DROP`,
      'sysctl -w net.ipv6.conf.all.forwarding=0',
    );
    await until('forwarding', async () => (await sh(host, 'sysctl -n net.ipv6.conf.all.forwarding')) === '2');
    await host.weir('status'); // the agent answers after it has restored the settings of the devices
    assert.ok(await hasRoute());
    assert.equal(
      await sh(host, 'sysctl -n net.ipv6.conf.eth0.accept_ra net.ipv6.conf.eth0.forwarding'),
      '1\n0',
    );
  },
);
