/** Invariants 1, 2 and 22 on Docker's own bridges. The tests are one story: they begin with containers that already run. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { callApi, setPolicy, statusOf } from './api.ts';
import { allAdmitted, drops, isDenied, startBridged, turnBridges, waitingPorts } from './bridge-lab.ts';
import { compile } from './compile.ts';
import { addressOf, IMAGE, importLabImage, remove, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { LabHost, USER_CHAIN, WEIR } from './host.ts';
import { serveNames } from './https-sites.ts';
import { eventually, isLong, lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { finish, sendCommand, startReceiver, type Tally } from './probe.ts';
import { type Result, until } from './run.ts';

const [HOST, HOST6, WORLD, METADATA] = ['192.168.87.1', 'fd00:87::1', '192.168.87.2', '169.254.169.254'];
const [WEB, WEB6, DB] = ['172.28.0.10', 'fd00:28::10', '172.28.0.11'];
const SHOP = ['--subnet', '172.28.0.0/24', '--ipv6', '--subnet', 'fd00:28::/64', 'shop'];
const curl = (target: string, seconds = 10): string[] => [
  'curl',
  '-sSfg',
  '-m',
  `${seconds}`,
  `http://${target}/`,
];
const selecting = (id: string) => ({ matchLabels: { id } });
const onPort = (port: number) => ({ toPorts: [{ ports: [{ port: `${port}`, protocol: 'TCP' }] }] });

let lan: Lan;
let outside: LabNamespace;

const bridges = lab(
  async () => {
    lan = await Lan.start('bridges-lan');
    outside = await lan.neighbour('outside', `${WORLD}/24`, 'fd00:87::2/64', `${METADATA}/32`);
    await outside.run(['sh', '-c', 'echo outside >/run/index.html']);
    outside.background(['busybox', 'httpd', '-f', '-h', '/run']);
    const addresses = { address: `${HOST}/24`, address6: `${HOST6}/64`, gateway: WORLD };
    return LabHost.start({
      name: 'bridges',
      lan: { segment: lan, ...addresses },
      prefersNewDockerd: !isLong,
    });
  },
  async (host) => {
    const talk = await compile(host, 'talk');
    await Promise.all([importLabImage(host, [talk]), host.agent()]);
    await host.docker('network', 'create', ...SHOP);
    await start(host, 'db', {
      network: 'shop',
      labels: ['id=db'],
      flags: ['--ip', DB],
      command: ['talk', 'serve', '5432'],
    });
    await start(host, 'web', { network: 'shop', labels: ['id=web'], flags: ['--ip', WEB, '--ip6', WEB6] });
    await start(host, 'app', { network: 'shop', labels: ['id=app'] });
    await start(host, 'site', {
      network: 'bridge',
      labels: ['id=site'],
      flags: ['-p', '8080:80', '-p', '127.0.0.1:8081:81'],
    });
  },
);
after(() => lan[Symbol.asyncDispose]());

type Client = string | Pick<LabHost, 'attempt'>;

function attempt(from: Client, command: string[]): Promise<Result> {
  return typeof from === 'string' ? bridges.host.attemptIn(from, ...command) : from.attempt(command);
}

async function passes(from: Client, ...targets: string[]): Promise<void> {
  for (const target of targets) {
    const { code, stderr } = await attempt(from, curl(target));
    assert.equal(code, 0, `${target}: ${stderr}`);
  }
}

async function denied(from: Client, ...targets: string[]): Promise<void> {
  for (const target of targets) await isDenied(bridges.host, () => attempt(from, curl(target, 0.3)));
}

async function startStream(host: LabHost, name: string): Promise<void> {
  await start(host, name, {
    network: 'shop',
    labels: [`id=${name}`],
    // talk gives up if the gate drops its first packet.
    command: ['sh', '-c', `until ping -c1 -W1 ${DB}; do sleep 0.1; done; exec talk stream ${DB} 5432 2000`],
  });
  await eventually(async () => assert.match(await host.runIn(name, 'netstat', '-tn'), /:5432 +ESTABLISHED/));
}

/** Waits until a container has received a hundred more packets. */
async function keepsTalking(host: LabHost, name: string): Promise<void> {
  const received = async () =>
    Number(/eth0: *\d+ +(\d+)/.exec(await host.runIn(name, 'cat', '/proc/net/dev'))?.[1]);
  const before = await received();
  await until(`${name} gets answers`, async () => (await received()) > before + 100);
}

async function gateDrops(host: LabHost): Promise<number> {
  return Number(/packets (\d+)/.exec(await host.run(['nft', 'list', 'ruleset', 'bridge']))?.[1]);
}

bridges.test('an agent changes nothing on bridges until it is asked to', async (host) => {
  await setPolicy(host, [{ endpointSelector: {}, egress: [{}] }]);
  await passes('app', WEB, WORLD);
  assert.equal((await waitingPorts(host)).length, 4);
  assert.equal(await host.run(['nft', 'list', 'ruleset', 'bridge']), '');
});

bridges.test(
  'an older connection continues under a rule for its direction, and is in the history',
  async (host) => {
    await host.run(['sysctl', '-e', 'net.bridge.bridge-nf-call-iptables=0']);
    await startStream(host, 'pool');
    await setPolicy(host, [
      {
        endpointSelector: selecting('db'),
        ingress: [{ fromEndpoints: [selecting('pool')], ...onPort(5432) }],
        egress: [{}],
      },
    ]);
    await turnBridges(host, true);
    await keepsTalking(host, 'pool');
    assert.equal(await drops(host, /^(Policy|Invalid)/), 0);
    await eventually(async () => assert.match(await host.weir('policy', 'suggest'), /db:5432/));
    await host.run(['sysctl', '-e', 'net.bridge.bridge-nf-call-iptables=1']);
  },
);

bridges.test('a deny cuts an open connection on a bridge, and the drop has both names', async (host) => {
  await setPolicy(host, [
    { endpointSelector: selecting('db'), ingressDeny: [{ fromEndpoints: [selecting('pool')] }] },
  ]);
  await eventually(async () =>
    assert.match(
      await host.weir('observe', '--verdict', 'DROPPED'),
      /pool:\d+ .* db:5432 .*Policy denied by denylist/,
    ),
  );
  await remove(host, 'pool');
});

bridges.test('without a rule, a bridge carries what it did before', async (host) => {
  await setPolicy(host, []);
  await passes('app', 'web', `[${WEB6}]`, WORLD, METADATA, `${HOST}:8080`);
  await passes(outside, `${HOST}:8080`, `[${HOST6}]:8080`);
  await passes(host, WEB, '127.0.0.1:8080', '127.0.0.1:8081');
  await host.runIn('app', 'ping', '-c1', '-s', '4000', WEB);
  assert.match(await host.docker('ps'), /0\.0\.0\.0:8080->80/);
  assert.equal((await statusOf(host)).components['bridges']?.state, 'ok');
});

bridges.test(
  'a container routes for its neighbours, and rules apply to both it and the address behind it',
  async (host) => {
    await host.runIn('web', 'ip', 'address', 'add', '10.8.0.1/32', 'dev', 'lo');
    await host.runIn('app', 'ip', 'route', 'add', '10.8.0.0/24', 'via', WEB);
    await passes('app', '10.8.0.1');
    const [behind, router] = [{ toCIDR: ['10.8.0.0/24'] }, { toEndpoints: [selecting('web')] }];
    for (const item of [behind, router]) {
      await setPolicy(host, [{ endpointSelector: selecting('app'), egress: [item] }]);
      await denied('app', '10.8.0.1');
    }
    await setPolicy(host, [{ endpointSelector: selecting('app'), egress: [behind, router] }]);
    await passes('app', '10.8.0.1');
  },
);

bridges.test('a rule on a bridge only restricts', async (host) => {
  const egress = [{ toEntities: ['all'], ...onPort(80) }];
  await setPolicy(host, [
    { endpointSelector: selecting('app'), egress },
    { endpointSelector: selecting('site'), ingress: [{ fromEntities: ['all'] }] },
  ]);
  await passes('app', WEB, `[${WEB6}]`, WORLD);
  await denied('app', `${WEB}:81`, `[${WEB6}]:81`, METADATA);
  await host.run(['iptables', '-I', USER_CHAIN, '-d', WORLD, '-j', 'DROP']);
  for (const closed of [WORLD, await addressOf(host, 'site', 'bridge')])
    assert.notEqual((await attempt('app', curl(closed, 0.5))).code, 0, closed);
  await host.run(['iptables', '-D', USER_CHAIN, '1']);
});

bridges.test(
  'a client behind docker-proxy counts as the world, unless the port is only on localhost',
  async (host) => {
    const ofSite = (rule: object) => setPolicy(host, [{ endpointSelector: selecting('site'), ...rule }]);
    await ofSite({ ingress: [{ fromEntities: ['host'] }] });
    await passes(host, '127.0.0.1:8081', await addressOf(host, 'site', 'bridge'));
    await denied(outside, `${HOST}:8080`, `[${HOST6}]:8080`);
    await denied('app', `${HOST}:8080`);
    await ofSite({ ingress: [{ fromEntities: ['world'] }], ingressDeny: [{ fromCIDR: ['fd00:87::2/128'] }] });
    await passes(outside, `${HOST}:8080`);
    await denied(outside, `[${HOST6}]:8080`);
    const app = { matchLabels: { id: 'app', 'weir:network': 'shop' } };
    await ofSite({ ingress: [{ fromEntities: ['world'] }], ingressDeny: [{ fromEndpoints: [app] }] });
    await passes(outside, `[${HOST6}]:8080`);
    await passes('web', `${HOST}:8080`);
    await denied('app', `${HOST}:8080`);
  },
);

bridges.test('rules hold on a later bridge, and beside a weir network, with one identity', async (host) => {
  await setPolicy(host, []);
  await host.docker('network', 'create', ...DRIVERS, 'lane');
  const near = await start(host, 'near', { network: 'lane', flags: ['-p', '8090:80'] });
  await startBridged(host, 'both', { network: 'bridge', labels: ['weir.egress=web:80, near:80'] });
  for (const network of ['lane', 'shop']) await host.docker('network', 'connect', network, 'both');
  await allAdmitted(host);
  await passes('both', 'web', 'near');
  await denied('both', `${WEB}:81`, `${near}:81`, WORLD);
  await passes('app', `${HOST}:8090`);
  await passes('near', `${HOST}:8080`);
  const own = (await callApi<api.Endpoint[]>(host, '/v1/endpoints')).filter(
    ({ containerName }) => containerName === 'both',
  );
  assert.deepEqual(own.map(({ network }) => network).toSorted(), ['bridge', 'lane', 'shop']);
  assert.equal(new Set(own.map(({ identity }) => identity.id)).size, 1);
  await eventually(async () => assert.equal((await statusOf(host)).state, 'ok'));
  await remove(host, 'both', 'near');
});

bridges.test('a rule on a name follows docker rename', async (host) => {
  const address = await startBridged(host, 'before', { network: 'shop' });
  await startBridged(host, 'caller', { network: 'shop', labels: ['weir.egress=after:80'] });
  await denied('caller', address);
  await host.docker('rename', 'before', 'after');
  await eventually(() => passes('caller', address));
  await host.docker('rename', 'after', 'before');
  await eventually(() => denied('caller', address));
  await remove(host, 'before', 'caller');
});

bridges.test(
  'a container with a mistake in its labels stays cut off, and the status says why',
  async (host) => {
    await start(host, 'typo', { network: 'shop', labels: ['weir.egress=web:99999'] });
    await eventually(async () =>
      assert.match((await statusOf(host)).components['bridges']?.message ?? '', /^typo is cut off: .*99999/),
    );
    assert.notEqual((await attempt('typo', curl(WEB, 0.5))).code, 0);
    await remove(host, 'typo');
  },
);

bridges.test("the rules in a bridge's options hold, and other options are reported", async (host) => {
  const reports = (text: RegExp) =>
    eventually(async () => assert.match((await statusOf(host)).components['bridges']?.message ?? '', text));
  const create = (...options: string[]) =>
    host.docker('network', 'create', ...options.map((each) => `--opt=weir.${each}`), 'opt');
  const removeBoth = () => remove(host, 'inner').then(() => host.docker('network', 'rm', 'opt'));
  await create('egress=web:80', 'ingress=host:81', 'mtu=1400');
  const inner = await startBridged(host, 'inner', { network: 'opt' });
  await denied('inner', WORLD);
  await denied(host, inner);
  await passes(host, `${inner}:81`);
  await reports(/^network opt: weir.mtu=1400 cannot work.*weir adopt/);
  assert.match(JSON.stringify(await callApi(host, '/v1/bridges/preview')), /network opt weir.egress=web:80/);
  await host.docker('create', '--name=mixed', '--network=lane', IMAGE, 'true');
  await host.docker('network', 'connect', 'opt', 'mixed');
  await assert.rejects(host.docker('start', 'mixed'), /the bridge has rules in its options/);
  await remove(host, 'mixed');
  await host.docker('network', 'connect', '--driver-opt', 'weir.egress=none', 'shop', 'inner');
  await reports(/^inner is cut off: network shop: unknown endpoint option/);
  await removeBoth();
  await create('egress=@missing');
  await host.docker('create', '--name=inner', '--network=shop', IMAGE, 'sleep', '600');
  await host.docker('network', 'connect', 'opt', 'inner');
  await host.docker('start', 'inner');
  await reports(/^inner is cut off: network opt: option weir.egress.*missing/);
  assert.equal((await waitingPorts(host)).length, 2);
  assert.match(JSON.stringify(await callApi(host, '/v1/bridges/preview')), /"refusal":"network opt/);
  await removeBoth();
});

bridges.test('a step of BuildKit has a network, and other bridges are left alone', async (host) => {
  // With containerd's image store, this route would ask a registry for a base image.
  await host.docker('create', '--name=base', IMAGE, 'true');
  const build = `curl -sSf --unix-socket /run/docker.sock -o /run/root.tar http://docker/containers/base/export
    printf 'FROM scratch\\nADD root.tar /\\nRUN ${curl(WORLD).join(' ')}\\n' >/run/Dockerfile; tar -C /run -c Dockerfile root.tar |
    curl -sS --unix-socket /run/docker.sock -H content-type:application/x-tar --data-binary @- 'http://docker/build?version=2&t=built'`;
  const output = await host.run(['sh', '-ec', build]);
  await remove(host, 'base');
  assert.ok(await host.dockerHas('/images/built/json'), output.slice(-500));
  await host.run([
    'sh',
    '-ec',
    `ip link add lxcbr0 up type bridge; ip address add 10.3.0.1/24 dev lxcbr0
    ip link add veth0123456 up master lxcbr0 type veth peer name guest netns ${outside.pid}`,
  ]);
  await outside.run(['sh', '-ec', 'ip address add 10.3.0.2/24 dev guest; ip link set guest up']);
  await passes(host, '10.3.0.2');
  assert.deepEqual(await waitingPorts(host), ['veth0123456']);
  await host.run(['ip', 'link', 'delete', 'veth0123456']);
});

bridges.test(
  'without the agent, running containers keep their rules, and new ones wait, also after a flush',
  async (host) => {
    const to = await startReceiver(host, 'target', { network: 'shop', port: 9000 });
    const sender = (name: string, label: string) =>
      host.docker(
        'run',
        '-d',
        `--name=${name}`,
        '--network=shop',
        `--label=${label}`,
        IMAGE,
        ...sendCommand({ tag: name[0]!, to, port: 9000, count: 0, intervalUs: 5000 }),
      );
    await sender('denied', 'weir.egress=none');
    await startStream(host, 'pool');
    await allAdmitted(host);
    await host.killAgent();
    await host.run([
      'sh',
      '-ec',
      'nft list ruleset bridge >/run/saved; nft flush ruleset bridge; nft -f /run/saved',
    ]);
    const before = await gateDrops(host);
    await Promise.all([
      sender('waiting', 'weir.egress=none'),
      sender('allowed', 'weir.egress=target:9000/udp'),
    ]);
    await until('the gate holds the new containers back', async () => (await gateDrops(host)) > before + 50);
    await keepsTalking(host, 'pool');
    await host.agent();
    await allAdmitted(host);
    await keepsTalking(host, 'target');
    assert.deepEqual(Object.keys(await finish<Record<string, Tally>>(host, 'target')), ['a']);
    await remove(host, 'denied', 'waiting', 'allowed', 'target');
  },
);

bridges.test('turning it off leaves the containers as Docker made them', async (host) => {
  await setPolicy(host, [{ endpointSelector: selecting('app'), egress: [{}] }]);
  // The mount table lists a namespace that cannot be opened, as it does for a container that ends meanwhile.
  const ended = '/run/ended/netns/0123456789ab';
  const hide = `mkdir -p /run/ended/netns; touch ${ended}; unshare --net=${ended} mount -t tmpfs none /run/ended`;
  await host.run(['sh', '-ec', hide]);
  await turnBridges(host, false);
  await host.run(['sh', '-ec', `umount /run/ended; umount ${ended}; rm -r /run/ended`]);
  await keepsTalking(host, 'pool');
  await passes('app', 'web', WORLD);
  const ports = await waitingPorts(host);
  assert.equal(ports.length, 5);
  for (const side of ['ingress', 'egress'])
    assert.equal(await host.run(['tc', 'filter', 'show', 'dev', ports[0]!, side]), '');
  assert.equal(await host.run(['nft', 'list', 'ruleset', 'bridge']), '');
  assert.deepEqual(await callApi(host, '/v1/endpoints'), []);
});

bridges.test(
  'turning it on resets an open connection to a domain, but none that a CIDR allows',
  async (host) => {
    using _ = serveNames(host.machine, HOST, () => [WORLD]);
    // Only the servers send, as with a subscription.
    const publisher = ['sh', '-c', 'while echo; do sleep 0.2; done'];
    for (const port of ['7000', '7001'])
      outside.background(['busybox', 'nc', '-ll', '-p', port, '-e', ...publisher]);
    const script =
      'for port in 7000 7001; do while :; do nc mq.test $port -e wc; sleep 0.1; done & done; wait';
    await start(host, 'reader', {
      network: 'shop',
      labels: [`weir.egress=mq.test:7000, ${WORLD}/32:7001`],
      flags: ['--dns', HOST],
      command: ['sh', '-c', script],
    });
    const clientPorts = async (): Promise<string[]> => {
      const table = await host.runIn('reader', 'netstat', '-tn');
      return [7000, 7001].map(
        (port) => new RegExp(`:(\\d+) +\\S+:${port} +ESTAB`).exec(table)?.[1] ?? assert.fail(table),
      );
    };
    await eventually(clientPorts);
    const [byName, byCidr] = await clientPorts();
    assert.match((await host.attemptWeir('bridges', 'on', '--yes')).stderr, /are reset.*: reader$/m);
    await eventually(async () => assert.notEqual((await clientPorts())[0], byName));
    assert.equal((await clientPorts())[1], byCidr);
    await remove(host, 'reader');
  },
);

bridges.test(
  'after a power cut, no packet passes before the rules, even if dockerd starts first',
  async (host) => {
    await turnBridges(host, true);
    await host.docker('update', '--restart', 'always', 'app', 'web');
    await host.reboot();
    await host.run([WEIR, 'firewall-table', 'load']);
    await host.startDockerd();
    for (const name of ['app', 'web']) await eventually(() => host.runIn(name, ...curl('127.0.0.1')));
    assert.notEqual((await attempt('app', curl(WEB, 0.5))).code, 0);
    await host.agent();
    await allAdmitted(host);
    await denied('app', WEB);
    await passes('web', WORLD);
    await eventually(async () => assert.equal((await statusOf(host)).state, 'ok'));
  },
);
