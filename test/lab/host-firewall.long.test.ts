/** One rule on a port of the host covers its processes, and the ports that weir and Docker's bridge publish. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { setPolicy, statusOf } from './api.ts';
import { start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { expectPorts, hostRule, toPorts, type Try } from './host-firewall-lab.ts';
import { WEIR } from './host.ts';
import { HOST, ROUTER, sh, SIDES, StackLab } from './host-stack-lab.ts';
import { sleep, until } from './run.ts';

const site = new StackLab('host-firewall');
const { test } = site.lab;

/** Each has `probe mirror` behind it. */
const PORTS = { process: 8000, bridge: 8100, weir: 8200, ipv4Only: 8300, service: 8400, hostNetwork: 8500 };
const ALL = Object.values(PORTS);
const MIRROR = ['probe', 'mirror', '7'];

function attempt(client: string | undefined, address: string, port: number, protocol = 'tcp'): Try {
  const name = `${client ?? 'router'} to ${address} ${port}/${protocol}`;
  return [name, async () => (await site.seen(client ?? site.router, address, port, protocol)) !== ''];
}

function fromRouter(ports: readonly number[], families: readonly (4 | 6)[] = [4, 6]): Try[] {
  return ports.flatMap((port) =>
    families.flatMap((family) =>
      ['tcp', 'udp'].map((protocol) => attempt(undefined, HOST[family], port, protocol)),
    ),
  );
}

function ping(family: 4 | 6): Try {
  const command = ['busybox', 'ping', '-c', '1', '-W', '1', HOST[family]];
  return [`ping ${family}`, async () => (await site.router.attempt(command)).code === 0];
}

function discovery(group: string, port: number): Try {
  const command = [site.probe, 'discover', group, String(port)];
  return [`${group} ${port}`, async () => (await site.router.attempt(command)).stdout.includes(HOST[4])];
}

const tables = (): Promise<string> => sh(site.lab.host, 'nft list tables');
const setMode = (mode: string): Promise<string> => site.lab.host.weir('firewall', 'mode', mode);

async function denied(action: string): Promise<number> {
  const samples = await site.lab.host.weirJson<api.MetricSample[]>('metrics', 'list');
  const found = samples.find(
    ({ name, labels }) => name === 'weir_host_firewall_denied_packets_total' && labels['action'] === action,
  );
  return found?.value ?? 0;
}

/** Opens a connection on which both ends send all the time. Returns a function that tells whether data still arrives. */
async function stream(port: number, cleanUp: (end: () => void) => void): Promise<() => Promise<boolean>> {
  const client = site.router.background([
    'sh',
    '-c',
    `while echo x; do sleep 0.1; done | busybox nc ${HOST[4]} ${port}`,
  ]);
  cleanUp(() => client.stdout?.destroy());
  let received = 0;
  client.stdout?.on('data', (data: Buffer) => (received += data.length));
  await until('the stream flows', async () => received > 0);
  return async () => {
    const before = received;
    await sleep(1500);
    return received > before;
  };
}

test('a host without rules has neither a table nor a line in its status', async (host) => {
  for (const port of [PORTS.process, 22, 2483, 5353])
    host.machine.background([site.probe, 'mirror', String(port)]);
  host.machine.background(['busybox', 'nc', '-ll', '-p', '9000', '-e', 'cat']);
  await host.docker('network', 'create', ...DRIVERS, 'four');
  await start(host, 'four', {
    network: 'four',
    labels: ['app=four'],
    flags: ['-p', '8300:7', '-p', '8300:7/udp'],
    command: MIRROR,
  });
  const service = ['weir.service=mirror:7,mirror:7/udp', 'weir.publish=8400:7,8400:7/udp'];
  await start(host, 'backend', { network: 'box', labels: service, command: MIRROR });
  await start(host, 'echo', {
    network: 'box',
    flags: ['-p', '9001:9'],
    command: ['nc', '-ll', '-p', '9', '-e', 'cat'],
  });
  await host.docker('run', '-d', '--network', 'host', 'lab', 'probe', 'mirror', '8500');
  await setPolicy(host, [{ endpointSelector: {}, ingress: [{ fromEntities: ['all'] }] }]);
  await expectPorts([...fromRouter(ALL), ping(4), ping(6), discovery('192.168.77.255', PORTS.process)], []);
  assert.doesNotMatch(await tables(), /weir-firewall/);
  assert.equal((await statusOf(host)).components['host-firewall'], undefined);
});

test("the rules also apply to the own addresses of containers on Docker's bridges", async (host) => {
  const { address, subnets } = SIDES[0];
  await sh(site.router, `ip route add ${subnets[0]} via ${HOST[4]}`);
  await sh(host, `iptables -I DOCKER-USER -d ${address} -j ACCEPT`); // as the gateway mode `routed` does
  const direct = ['tcp', 'udp'].map((protocol) => attempt(undefined, address, 7, protocol));
  await setPolicy(host, [hostRule({ toPorts: toPorts(7) })]);
  await expectPorts(direct, []);
  await setPolicy(host, [hostRule({ toPorts: toPorts(PORTS.bridge) })]);
  await expectPorts(fromRouter([PORTS.bridge]), direct);
  await sh(host, 'iptables -D DOCKER-USER 1');
});

for (const way of ['kernel', 'direct']) {
  test(`${way}: the first rule closes all ports, except those that are always open`, async (host) => {
    await site.restart('--host-routing', way);
    await setPolicy(host, [hostRule({})]);
    await sh(site.router, 'ip neigh flush all', 'ip route replace 224.0.0.0/4 dev eth0');
    await expectPorts(
      [
        attempt(undefined, HOST[4], 22),
        attempt(undefined, HOST[6], 22),

        discovery('224.0.0.251', 5353),
      ],
      [...fromRouter([...ALL, 2483, 5353]), ping(4), ping(6), discovery('192.168.77.255', PORTS.process)],
    );
    for (const client of [host, 'box', 'control'])
      for (const family of [4, 6] as const)
        for (const protocol of ['tcp', 'udp'])
          await site.sees(HOST[family], client, ROUTER[family], 7, protocol);
    for (const port of ALL)
      assert.notEqual(await site.seen(host, '127.0.0.1', port), '', `the host to ${port}`);
    assert.deepEqual((await statusOf(host)).components['host-firewall'], {
      state: 'ok',
      message: '1 rule, mode enforce',
    });
  });

  test(`${way}: a rule names the port of the host, and its clients by address`, async (host) => {
    const fromCIDRSet = [
      { cidr: '192.168.0.0/16', except: ['192.168.78.0/24'] },
      { cidr: '::/0', except: ['fd77::/64'] },
    ];
    await setPolicy(host, [
      hostRule({ fromCIDRSet, toPorts: toPorts(...ALL, 22) }, { icmps: [{ fields: [{ type: 8 }] }] }),
    ]);
    await expectPorts(
      [...fromRouter([...ALL, 22], [4]), ping(4), discovery('192.168.77.255', PORTS.process)],
      [...fromRouter([...ALL, 22], [6]), ping(6)],
    );
    await setPolicy(host, [hostRule({ toPorts: toPorts(7) })]);
    await expectPorts([], fromRouter(ALL));
  });

  test(`${way}: a deny for all ports wins over an allow, also while the agent is stopped, and leaves SSH open`, async (host) => {
    await setPolicy(host, [
      { ...hostRule({ fromEntities: ['world'] }), ingressDeny: [{ fromCIDR: [ROUTER[4]] }] },
    ]);
    await host.killAgent();
    await expectPorts(
      [...fromRouter(ALL, [6]), attempt(undefined, HOST[4], 22)],
      fromRouter([...ALL, 2483], [4]),
    );
    await host.agent(['--host-routing', way]);
  });

  test(`${way}: containers of weir are peers by their labels, and those of Docker's bridge by their address`, async (host) => {
    const to = (client: string, port: number): Try => attempt(client, HOST[4], port);
    await setPolicy(host, [
      hostRule(
        { fromEndpoints: [{ matchLabels: { app: 'four' } }], toPorts: toPorts(PORTS.process) },
        { fromEntities: ['cluster'], toPorts: toPorts(PORTS.hostNetwork) },
        { fromCIDR: ['172.30.0.0/24'], toPorts: toPorts(PORTS.weir) },
      ),
    ]);
    const name = `late-${way}`;
    await start(host, name, { network: 'box', labels: ['app=four'], command: MIRROR });
    await expectPorts(
      [
        to('four', PORTS.process),
        to(name, PORTS.process),
        to('box', PORTS.hostNetwork),
        to('box', PORTS.ipv4Only),
        to('control', PORTS.weir),
      ],
      [
        to('box', PORTS.process),
        attempt('box', HOST[6], PORTS.process),
        attempt('box', '10.210.7.1', PORTS.process, 'udp'),
        to('control', PORTS.process),
        to('control', PORTS.hostNetwork),
        to('control', PORTS.ipv4Only),
      ],
    );
  });

  test(`${way}: a change cuts the open connections that it denies, and no others`, async (host, context) => {
    await setPolicy(host, [hostRule({ toPorts: toPorts(9000, 9001) })]);
    const streams = await Promise.all([9000, 9001].map((port) => stream(port, (end) => context.after(end))));
    await setPolicy(host, [hostRule({ fromCIDR: [ROUTER[4]] })]);
    for (const flows of streams) await until('the stream continues', flows);
    await setPolicy(host, [hostRule({})]);
    await until(
      'both streams have stopped',
      async () => !(await Promise.all(streams.map((flows) => flows()))).includes(true),
    );
  });

  test(`${way}: audit counts what it would drop, off opens all, and the mode outlasts a restart`, async (host) => {
    const tries = [...fromRouter(ALL, [4]), attempt('box', HOST[4], PORTS.process)];
    await setMode('audit');
    await site.restart('--host-routing', way);
    await expectPorts(tries, []);
    assert.ok((await denied('audited')) > 0);
    await setMode('off');
    await expectPorts(tries, []);
    assert.doesNotMatch(await tables(), /weir-firewall/);
    assert.match((await statusOf(host)).components['host-firewall']?.message ?? '', /mode off/);
    await setMode('enforce');
    await expectPorts([], tries);
    assert.ok((await denied('dropped')) > 0);
  });
}

const SOME = [
  hostRule({
    fromCIDR: ['192.168.77.0/24', '10.0.0.0/8', '255.0.0.0/8'],
    toPorts: toPorts(PORTS.process, PORTS.weir),
  }),
];
const expectSome = (): Promise<void> =>
  expectPorts(fromRouter([PORTS.process], [4]), [
    ...fromRouter([PORTS.process], [6]),
    ...fromRouter([PORTS.hostNetwork]),
  ]);

test('neither policy-mode nor policy-audit-mode opens the host', async (host) => {
  await site.restart('--policy-mode', 'never', '--policy-audit-mode', 'enable');
  await setPolicy(host, SOME);
  await expectSome();
  await expectPorts([], [attempt('box', HOST[4], PORTS.process)]);
  await site.restart();
});

test('the agent repairs the table, and nft can load it from a saved rule set', async (host) => {
  // The elements with a timeout are UDP clients, which packets have added.
  const list = async (): Promise<string> =>
    (await sh(host, 'nft --stateless list table inet weir-firewall')).replaceAll(
      /\t\telements = {[^}]* timeout [^}]*}\n/g,
      '',
    );
  const before = await list();
  const damages = [
    'nft delete table inet weir-firewall',
    'nft insert rule inet weir-firewall to-host accept',
    'nft flush table inet weir-firewall',
    `nft flush set inet weir-firewall ${/sources-\w+/.exec(before)?.[0]}`,
  ];
  const lines = (text: string): string[] => text.split('\n').toSorted();
  for (const damage of damages) {
    await sh(host, damage);
    await eventually(async () => assert.deepEqual(lines(await list()), lines(before), damage));
  }
  await host.killAgent();
  await sh(
    host,
    'nft list table inet weir-firewall >/run/saved',
    'nft delete table inet weir-firewall',
    'nft -f /run/saved',
  );
  await expectSome();
  await host.agent();
  await expectSome();
});

const holders = async (): Promise<string[]> =>
  [...(await tables()).matchAll(/weir-firewall-(\d+)/g)].map(([, pid]) => pid!);

test('a flush opens no port, with the agent, without it, and after a load from the state folder', async (host) => {
  const flushes = host.machine.background(['sh', '-c', 'while nft flush ruleset; do sleep 0.01; done']);
  for (const _ of [1, 2, 3]) await expectSome();
  flushes.kill();
  await host.killAgent();
  await sh(host, 'nft flush ruleset');
  await expectSome();
  await host.weir('firewall-table', 'load');
  await sh(host, 'nft flush ruleset');
  await expectSome();
  assert.equal((await holders()).length, 1);
  await host.weir('firewall-table', 'remove');
  await expectPorts(fromRouter([PORTS.hostNetwork]), []);
  await host.agent();
});

test('a saved rule set loads beside the guard, and leaves no copy of it', async (host) => {
  const before = await holders();
  await sh(
    host,
    // nft cannot read what it lists of iptables' rules
    "{ echo 'flush ruleset'; nft list ruleset inet; } >/run/saved",
    "grep -q 'flags owner' /run/saved",
    'nft -f /run/saved',
  );
  assert.deepEqual(await holders(), before);
  await expectSome();
});

test('the agent replaces a holder that was killed, and the guard of an earlier agent', async (host) => {
  const [first] = await holders();
  await sh(host, `kill ${first}`);
  await eventually(async () => {
    assert.equal((await statusOf(host)).components['drift']?.state, 'ok');
    assert.ok(!(await holders()).includes(first!));
  });
  await site.restart();
  assert.equal((await holders()).length, 1);
  await setPolicy(host, [hostRule({ toPorts: toPorts(PORTS.hostNetwork) })]);
  await expectPorts(fromRouter([PORTS.hostNetwork]), fromRouter([PORTS.process]));
  await setPolicy(host, SOME);
});

test('the table is loaded from the state folder without the agent, also beside a damaged store', async (host) => {
  await host.killAgent();
  await sh(
    host,
    'nft flush ruleset',
    'cp -a /var/lib/weir /run/state',
    'echo damaged >/run/state/store.json',
  );
  assert.match(
    await host.weir('firewall-table', 'load', '--state-dir', '/run/state'),
    /loaded, mode enforce/,
  );
  assert.notEqual((await host.attempt([WEIR, 'agent', '--state-dir', '/run/state'])).code, 0);
  await expectSome();
  await sh(host, 'echo "{" >/run/state/firewall.json');
  const { code, stderr } = await host.attemptWeir('firewall-table', 'load', '--state-dir', '/run/state');
  assert.deepEqual([code, /read \/run\/state\/firewall.json/.test(stderr)], [1, true]);
  await expectSome();
  await host.agent();
});

test('a new host name does not open the host, and status warns until the rule is replaced', async (host) => {
  await site.restart('--node-name', 'before');
  await setPolicy(host, [{ ...SOME[0], nodeSelector: { matchLabels: { 'weir:name': 'before' } } }]);
  for (const _ of [1, 2]) await site.restart('--node-name', 'after');
  await expectSome();
  assert.match(
    (await statusOf(host)).components['host-firewall']?.message ?? '',
    /former name.*node-name: before/,
  );
  await setPolicy(host, SOME);
  assert.equal((await statusOf(host)).components['host-firewall']?.state, 'ok');
});

test('an empty store in place of a damaged one gets the rules of the host', async (host) => {
  await host.killAgent();
  await sh(host, 'cd /var/lib/weir; rm -r store.json* policy-history; touch store.json.accept');
  await host.agent();
  await expectSome();
  assert.match(await host.weir('policy', 'get'), /nodeSelector/);
});

test('weir cleanup removes the table and its file', async (host) => {
  await host.killAgent();
  await host.weir('cleanup');
  assert.doesNotMatch(await tables(), /weir/);
  assert.doesNotMatch(await sh(host, 'ls /var/lib/weir'), /firewall/);
});
