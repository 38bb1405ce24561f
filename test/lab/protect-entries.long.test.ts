/**
 * The entries `internet`, `hidden`, `broadcast`, ping and `any-name` on real hosts, in labels and as `weir protect` and
 * `weir policy suggest` learn them. Each test continues the one before.
 */
import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { callApi } from './api.ts';
import { allAdmitted } from './bridge-lab.ts';
import { importLabImage, start } from './containers.ts';
import { LabHost } from './host.ts';
import { serveNames } from './https-sites.ts';
import { eventually, lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import { visitNames } from './lookup-load.ts';
import type { LabNamespace } from './namespace.ts';
import { decide, fetches, HOST, openEntries, PUBLIC, ROUTER, startService } from './protect-lab.ts';
import { inside, Mirror, type Place, placeOf } from './sockets.ts';

const SITE = '11.0.0.1';
const VPN_SERVERS = [1, 2, 3, 4].map((number) => `11.0.1.${number}`);
/** An address in another subnet of the host's /48, one of the prefix that the host gets later, and one of a stranger. */
const [OWN, NEXT, FAR] = ['2a00:1:2:7::5', '2a00:1:3:7::5', '2a00:9::5'];
const [MDNS, SYNC] = [5353, 21_027];
const NETWORKS = { bridge: [], weir: ['-d', 'weir', '--ipam-driver', 'weir'] };

let lan: Lan;
let outside: LabNamespace;
const resources = new DisposableStack();

const { test } = lab(
  async () => {
    lan = await Lan.start('entries-lan');
    const network = { segment: lan, address: `${HOST}/24`, gateway: ROUTER };
    return LabHost.start({
      name: 'entries',
      lan: network,
      prefersNewDockerd: true,
      resolvConf: `nameserver ${ROUTER}\n`,
    });
  },
  async (host) => {
    const addresses = [PUBLIC, SITE, ...VPN_SERVERS].map((address) => `${address}/32`);
    outside = await lan.neighbour('sites', `${ROUTER}/24`, ...addresses);
    for (const address of ['2a00:1:2:1::2/64', ...[OWN, NEXT, FAR].map((each) => `${each}/128`)])
      await outside.run(['ip', 'address', 'add', address, 'dev', await deviceWith(outside, ROUTER), 'nodad']);
    await host.run([
      'ip',
      'address',
      'add',
      '2a00:1:2:1::1/64',
      'dev',
      await deviceWith(host, HOST),
      'nodad',
    ]);
    await host.run(['ip', '-6', 'route', 'add', 'default', 'via', '2a00:1:2:1::2']);
    resources.use(serveNames(outside, ROUTER, () => [SITE]));
    for (const port of [80, 8000]) resources.use(new Mirror(outside, port));
    await Promise.all([importLabImage(host), host.agent()]);
    await host.docker('network', 'create', 'shop');
    await host.docker('network', 'create', ...NETWORKS.weir, '--ipv6', 'dual');
  },
);
after(async () => {
  resources.dispose();
  await lan[Symbol.asyncDispose]();
});

async function deviceWith(place: Pick<LabNamespace, 'run'>, address: string): Promise<string> {
  return (await place.run(['ip', '-o', 'address', 'show', 'to', address])).split(/\s+/)[1]!;
}

/** A denied client is given little time, which can only hide a fault. */
async function isDenied(host: LabHost, container: string, ...curl: string[]): Promise<boolean> {
  return (await host.attemptIn(container, 'curl', '-sf', '-m', '2', ...curl)).code !== 0;
}

interface Listener {
  /** The datagrams that it has received. */
  texts: string[];
  send: (text: string, address: string) => void;
}

/** Opens a UDP socket in a container or another machine. */
async function listen(place: Place, port: number): Promise<Listener> {
  // Without a lookup that answers at once, the socket would be bound after this thread has left the namespace.
  const socket = createSocket({ type: 'udp4', lookup: (address, _, done) => done(null, address, 4) });
  const listening = once(socket, 'listening');
  inside(place, () => socket.bind({ port, address: '0.0.0.0', exclusive: true }));
  await listening;
  resources.defer(() => socket.close());
  socket.setBroadcast(true);
  if (port === MDNS) socket.addMembership('224.0.0.251');
  const texts: string[] = [];
  socket.on('message', (data) => texts.push(String(data)));
  return { texts, send: (text, address) => socket.send(text, port, address, () => {}) };
}

function arrives(from: Listener, to: Listener, text: string, address: string): Promise<void> {
  return eventually(() => {
    from.send(text, address);
    assert.ok(to.texts.includes(text), text);
  });
}

test('labels take internet, ping and any-name', async (host) => {
  await start(host, 'mailer', { network: 'dual', labels: [`weir.egress=internet:8000, ${ROUTER}/icmp`] });
  await start(host, 'proxy', { network: 'dual', labels: ['weir.egress=a.example:80 any-name'] });
  await start(host, 'strict', { network: 'dual', labels: ['weir.egress=a.example:80'] });
  await fetches(host, 'mailer', 'any.example:8000');
  await host.runIn('mailer', 'busybox', 'ping', '-c', '1', '-W', '10', ROUTER);
  await eventually(() =>
    host.runIn('proxy', 'curl', '-sSf', '-m', '5', '-H', 'Host: b.example', 'a.example'),
  );
  await fetches(host, 'strict', 'a.example');
  const denied = [
    isDenied(host, 'mailer', 'any.example'),
    isDenied(host, 'mailer', `${ROUTER}:8000`),
    isDenied(host, 'strict', '-H', 'Host: b.example', 'a.example'),
  ];
  assert.deepEqual(await Promise.all(denied), [true, true, true]);
});

test('internet has IPv6 without the prefixes of the site, and follows a new one', async (host) => {
  const url = (address: string): string => `http://[${address}]:8000/`;
  await fetches(host, 'mailer', url(FAR), url(NEXT));
  assert.ok(await isDenied(host, 'mailer', url(OWN)));
  const next = ['2a00:1:3:1::1/64', 'dev', 'lo'];
  await host.run(['ip', 'address', 'add', ...next]);
  await eventually(async () => assert.ok(await isDenied(host, 'mailer', url(NEXT))));
  await fetches(host, 'mailer', url(FAR));
  await host.run(['ip', 'address', 'delete', ...next]);
  await fetches(host, 'mailer', url(NEXT));
});

test('a client that Docker hides gets an entry that admits no client outside', async (host) => {
  await startService(host, 'web', { network: 'shop', flags: ['-p', '9090:80', '-p', '9091:81'] });
  await host.weir('protect', 'shop', '--yes');
  await allAdmitted(host);
  const fromHost = (port: number): Promise<string> =>
    host.run(['curl', '-sSf', '-m', '2', `127.0.0.1:${port}`]);
  await eventually(() => fromHost(9090));
  await eventually(async () => {
    const plan = await host.weir('protect', 'shop', '--enforce', '--dry-run');
    assert.match(plan, /9090\/tcp of shop\/web: open only to hidden \(localhost/);
    assert.match(plan, /ingress +hidden:80\/tcp/);
  });
  await host.weir('protect', 'shop', '--enforce', '--yes');
  await fromHost(9090);
  for (const from of [ROUTER, PUBLIC])
    assert.equal(
      (await outside.attempt(['curl', '-s', '-m', '2', '--interface', from, `${HOST}:9090`])).code,
      28,
    );
  await assert.rejects(fromHost(9091));
  await decide(host, 'allow', 'denied hidden shop/web 81/tcp');
  await eventually(() => fromHost(9091));
  assert.deepEqual(
    [...(await openEntries(host)).keys()].filter((text) => text.includes('hidden')),
    [],
  );
});

for (const [kind, flags] of Object.entries(NETWORKS))
  test(`discovery on a ${kind} network keeps working, and a broadcast is one entry`, async (host) => {
    const names = ['sync', 'printer', 'db'].map((name) => `${name}-${kind}`) as [string, string, string];
    await host.docker('network', 'create', ...flags, `home-${kind}`);
    for (const name of names) await start(host, name, { network: `home-${kind}` });
    await host.weir('protect', ...names, '--yes');
    await allAdmitted(host);
    const [first, second] = [await placeOf(host, names[0]), await placeOf(host, names[1])];
    const [sync, asker, printer] = [
      await listen(first, SYNC),
      await listen(first, MDNS),
      await listen(second, MDNS),
    ];
    const discover = async (text: string): Promise<void> => {
      sync.send(text, '255.255.255.255');
      await arrives(asker, printer, text, '224.0.0.251');
    };
    await eventually(async () => {
      await discover('learning');
      const { added } = await callApi<api.ProtectionChange>(
        host,
        '/v1/protection',
        { action: 'enforce', names, dryRun: true },
        'POST',
      );
      assert.deepEqual(
        added
          .flatMap(({ subject, direction, entry }) =>
            entry === 'none' ? [] : `${subject} ${direction} ${entry}`,
          )
          .toSorted(),
        [
          `${names[1]} ingress broadcast:5353/udp`,
          `${names[0]} egress broadcast:21027/udp`,
          `${names[0]} egress broadcast:5353/udp`,
        ],
      );
    });
    await host.weir('protect', ...names, '--enforce', '--yes');
    await discover('enforced');
    const own = async (): Promise<string[]> =>
      [...(await openEntries(host)).keys()].filter((text) => text.includes(`-${kind}`));
    // The printer has only listened so far.
    await eventually(async () => {
      printer.send('answer', '224.0.0.251');
      assert.deepEqual(await own(), [`denied ${names[1]} broadcast 5353/udp`]);
    });
    await decide(host, 'allow', `denied ${names[1]} broadcast 5353/udp`);
    await arrives(printer, asker, 'answer', '224.0.0.251');
    assert.deepEqual(await own(), []);
    const late = await listen(await placeOf(host, names[2]), MDNS);
    await eventually(async () => {
      asker.send('late', '224.0.0.251');
      assert.deepEqual(await own(), [`denied broadcast ${names[2]} 5353/udp`]);
    });
    assert.deepEqual(late.texts, []);
    await decide(host, 'allow', `denied broadcast ${names[2]} 5353/udp`);
    await arrives(asker, late, 'late', '224.0.0.251');
  });

test('a suggestion and a plan have the same wider entries, which --exact declines, and the next VPN server works', async (host) => {
  await start(host, 'vpn', { network: 'dual' });
  await host.weir('protect', 'vpn', '--yes');
  const [client, server] = [await listen(await placeOf(host, 'vpn'), 51_820), await listen(outside, 51_820)];
  for (const address of VPN_SERVERS.slice(0, 3)) client.send('learning', address);
  await visitNames(
    await placeOf(host, 'vpn'),
    [1, 2, 3].map((number) => `edge-${number}.cdn.mirror.example`),
    8000,
  );
  const entries = ['*.cdn.mirror.example:8000/tcp', 'internet:51820/udp'];
  await eventually(async () =>
    assert.ok((await host.weir('policy', 'suggest')).includes(`weir.egress='${entries.join(', ')}'`)),
  );
  const plan = await host.weir('protect', 'vpn', '--enforce', '--dry-run');
  for (const entry of entries) assert.ok(plan.includes(`${entry} (wider: it has used 3 `), plan);
  for (const command of [
    ['policy', 'suggest', '--network', 'dual'],
    ['protect', 'vpn', '--enforce', '--dry-run'],
  ])
    assert.doesNotMatch(await host.weir(...command, '--exact'), /internet|\*\.cdn/);
  await host.weir('protect', 'vpn', '--enforce', '--yes');
  await arrives(client, server, 'enforced', VPN_SERVERS[3]!);
});

test('the rules of weir run --learn have a pattern with its reason, and allow its next name', async (host) => {
  const file = '/run/learned.txt';
  const job = (...numbers: number[]): string[] => [
    ...['--', '--rm', 'lab', 'sh', '-c'],
    numbers.map((number) => `curl -sSf -m 20 edge-${number}.cdn.mirror.example`).join(' && '),
  ];
  await host.weir('run', '--learn', file, ...job(1, 2, 3));
  assert.match(
    await host.run(['cat', file]),
    /\n# The next entry is wider.*3 names.*\n\*\.cdn\.mirror\.example:80 GET\|HEAD$/,
  );
  await host.weir('run', '--rules', file, ...job(4));
  await host.weir('run', '--learn', file, '--exact', ...job(1, 2, 3));
  assert.doesNotMatch(await host.run(['cat', file]), /\*/);
});
