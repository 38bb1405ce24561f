/** How a real agent connects the host firewall and the block lists with its policy, its flows and its status. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { once } from 'node:events';
import { existsSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { dirname, join } from 'node:path';
import { after, afterEach, before, describe, test } from 'node:test';
import { UDP } from '../../base/core/index.ts';
import { eventually, until } from '../../base/core/wait.test-support.ts';
import {
  Netlink,
  openServer,
  readChains,
  readCounters,
  TrackedConnections,
  writeSysctl,
} from '../../base/kernel/index.ts';
import { Client, dial, flushConntrack, inside, Mirror, type Place } from '../lab/sockets.ts';
import { Crowd } from './crowd.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { Sandbox } from './sandbox.ts';
import { openWorld, UPLINK, WORLD } from './world.ts';

await enterEmptyNamespace();

const hasTable = (): boolean => readChains().some(({ table }) => table === 'weir-firewall');

const INNER = '198.51.100.2';

/** Creates a machine behind the host, to which the world has a route. Its UDP port 7400 is published as Docker does it. */
async function openInner(netlink: Netlink, world: Sandbox): Promise<Sandbox> {
  const inner = await Sandbox.open();
  const macs = { mac: '02:77:00:00:01:01', peerMac: '02:77:00:00:01:02' };
  const { index } = netlink.createVeth({ name: 'lan0', peer: 'lan0-far', mtu: 1500, ...macs });
  inner.take('lan0-far');
  writeSysctl('net.ipv4.conf.lan0.forwarding', '1');
  netlink.setLinkUp(index);
  netlink.addAddress(index, '198.51.100.1/24');
  inner.ip('address', 'add', `${INNER}/24`, 'dev', 'eth0');
  inner.ip('route', 'add', 'default', 'via', '198.51.100.1');
  world.ip('route', 'add', INNER, 'via', UPLINK);
  const input = `table ip published {
    chain in { type nat hook prerouting priority dstnat; ip daddr ${UPLINK} udp dport 7400 dnat to ${INNER}; }
    chain out { type nat hook postrouting priority srcnat; ip saddr ${INNER} udp sport 7400 masquerade; }
  }\n`;
  execFileSync('nft', ['-f', '-'], { input });
  return inner;
}

describe('the firewall and the block lists of an agent', () => {
  const crowd = new Crowd();
  let world: Sandbox, inner: Sandbox, server: Mirror;
  const setList = (entries: string) => crowd.client.call('setFirewallRule', { body: { entries } });
  const importList = (id: string, text: string, query: object = {}): Promise<unknown> =>
    crowd.client.call('importBlockList', { id, query, body: Buffer.from(text) });
  const statusOf = async (name: string): Promise<string> => {
    const { state, message } = (await crowd.client.call('getStatus')).components[name] ?? {};
    return state === undefined ? '' : `${state}: ${message}`;
  };
  const ask = async (): Promise<string> => {
    using client = new Client(world, UPLINK, 8080);
    return await client.get('/');
  };
  /** Connects until a flow shows the attempt. */
  const assertFlow = async (port: number): Promise<void> => {
    const flows = await crowd.monitor();
    await eventually(() => {
      dial(world, UPLINK, port)
        .on('error', () => {})
        .destroy();
      assert.ok(flows().some((line) => line.includes(WORLD) && line.includes(`:${port}`)));
    });
  };

  before(async () => {
    const netlink = Netlink.open();
    netlink.setLinkUp(1);
    world = await openWorld(netlink);
    inner = await openInner(netlink, world);
    netlink.close();
    await crowd.start();
    server = new Mirror(process, 8080, ['0.0.0.0']);
  });
  afterEach(() => crowd.setPolicy([], { force: true }));
  after(async () => {
    server[Symbol.dispose]();
    for (const each of [crowd, world, inner]) await each[Symbol.asyncDispose]();
  });

  test('a list closes the other ports, and what it drops is in the flows, also after a restart without the store', async () => {
    assert.equal(await statusOf('host-firewall'), '');
    const { changed } = await setList('world:80');
    assert.deepEqual(
      changed.filter(({ port }) => port === 8080).map(({ openTo }) => openTo),
      [[]],
    );
    await assertFlow(8080);
    await crowd.stop('SIGTERM');
    for (const name of readdirSync(crowd.stateDir))
      if (name !== 'firewall.json') rmSync(join(crowd.stateDir, name), { recursive: true });
    writeFileSync(join(crowd.stateDir, 'store.json.accept'), '');
    await crowd.start();
    await assertFlow(8081);
    await crowd.client.call('deleteFirewallRule');
    assert.deepEqual([await ask(), hasTable()], [`200 ${WORLD}`, false]);
    await setList('world:80');
    await assertFlow(8082);
  });

  test('a table that another program deletes or changes is written again', async () => {
    await setList('world:80');
    const listed = (): string =>
      execFileSync('nft', ['-s', 'list chain inet weir-firewall from-world'], {
        encoding: 'utf8',
        stdio: 'pipe',
      });
    const expected = listed();
    for (const command of [
      'delete table inet weir-firewall',
      'insert rule inet weir-firewall from-world accept',
    ]) {
      execFileSync('nft', [command]);
      await eventually(() => assert.equal(listed(), expected));
    }
    assert.match(await statusOf('host-firewall'), /^ok: 1 rule, mode enforce/);
  });

  test("the host's containers get the mode too", async () => {
    await crowd.createNetwork();
    const { sandbox, address } = await crowd.run(0, { app: 'a' });
    await setList('world:80');
    const flows = await crowd.monitor();
    const denied = dial(sandbox, UPLINK, 8080).on('error', () => {});
    await until('the drop', () => flows().some((line) => line.includes(address) && /drop/i.test(line)));
    denied.destroy();
    for (const mode of ['audit', 'off'] as const) {
      await crowd.client.call('setFirewallMode', { body: { mode } });
      using client = new Client(sandbox, UPLINK, 8080);
      assert.equal(await client.get('/'), `200 ${address}`, mode);
    }
    await crowd.client.call('setFirewallMode', { body: { mode: 'enforce' } });
  });

  test('a rule needs its set and follows it, and the set stays while the rule names it', async () => {
    await assert.rejects(setList('@office:8080'), /this host has no such set/);
    await importList('office', '198.51.100.1', { set: true });
    await setList('@office:8080');
    await importList('office', WORLD, { set: true });
    assert.equal(await ask(), `200 ${WORLD}`);
    await assert.rejects(crowd.client.call('deleteBlockList', { id: 'office' }), /names @office/);
    await setList('world:80');
    await crowd.client.call('deleteBlockList', { id: 'office' });
  });

  test('a set cannot be deleted while a rule that names it is being applied', async () => {
    const addresses = Array.from({ length: 30_000 }, (_, at) => `10.0.${at >> 7}.${(at & 127) * 2}`);
    await importList('large', addresses.join('\n'), { set: true });
    const deletion = () => crowd.client.call('deleteBlockList', { id: 'large' });
    const outcomes = await Promise.allSettled([setList('@large:8080'), deletion()]);
    const refusals = outcomes.flatMap((each) => (each.status === 'rejected' ? String(each.reason) : []));
    assert.equal(refusals.length, 1);
    assert.match(refusals.join(), /names @large/);
    await setList('world:80');
    if (outcomes[1].status === 'rejected') await deletion();
  });

  test('a denied connection stays cut when conntrack has lost it and the server sends first, and an outgoing one continues', async (context) => {
    const accepted = new Map<number, Socket>();
    const listen = async (place: Place, port: number): Promise<void> => {
      const fd = inside(place, () => openServer('0.0.0.0', port, 'TCP'));
      const listener = createServer((socket) =>
        accepted.set(
          port,
          socket.on('error', () => {}),
        ),
      ).listen({ fd });
      context.after(() => (listener.close(), accepted.get(port)?.destroy()));
    };
    await Promise.all([listen(process, 7100), listen(world, 7200)]);
    await setList('all:7100');
    const [incoming, outgoing] = [dial(world, UPLINK, 7100), dial(process, WORLD, 7200)];
    context.after(() => [incoming, outgoing].map((socket) => socket.on('error', () => {}).destroy()));
    await until('both are open', () => accepted.size === 2);
    flushConntrack();
    accepted.get(7100)?.write('news');
    outgoing.write('request');
    await Promise.all([once(incoming, 'data'), once(accepted.get(7200)!, 'data')]);

    await setList('all:8080');
    const dropped = (): number =>
      readChains()
        .filter(({ name }) => name === 'dropped')
        .reduce((sum, table) => sum + (readCounters(table).get('dropped')?.packets ?? 0), 0);
    const before = dropped();
    incoming.write('denied');
    accepted.get(7200)?.write('reply');
    assert.equal(String(await once(outgoing, 'data')), 'reply');
    await until('a drop', () => dropped() > before);
    assert.equal(accepted.get(7100)?.bytesRead, 0);
  });

  for (const [kind, serverPlace, port] of [
    ['process', (): Place => process, 7300],
    ['server behind NAT', (): Place => inner, 7400],
  ] as const)
    test(`a denied UDP client stays cut when conntrack has lost it and a ${kind} sends first, which can still start a flow`, async (context) => {
      const received: string[] = [];
      const bind = (place: Place, port: number): UdpSocket => {
        const socket = createSocket('udp4').bind({
          fd: inside(place, () => openServer('0.0.0.0', port, 'UDP')),
        });
        context.after(() => socket.close());
        return socket.on('message', (message) => received.push(String(message)));
      };
      const [own, client, peer] = [bind(serverPlace(), port), bind(world, port + 1), bind(world, port + 2)];
      const deliver = (from: UdpSocket, to: UdpSocket, text: string): Promise<unknown> => {
        from.send(text, to.address().port, to === own ? UPLINK : WORLD);
        return until(text, () => received.includes(text));
      };
      await setList(`all:${port}/udp`);
      await deliver(client, own, 'hello');
      await deliver(own, client, 'welcome');
      await deliver(client, own, 'thanks');
      flushConntrack();
      await deliver(own, client, 'news');
      await deliver(client, own, 'still allowed');

      await setList('all:8080');
      for (const round of [1, 2]) {
        client.send('denied', port, UPLINK);
        await deliver(own, peer, `request ${round}`);
        await deliver(peer, own, `reply ${round}`);
        flushConntrack();
        await deliver(own, client, `news ${round}`);
      }
      assert.equal(received.includes('denied'), false);
    });

  test('when the first rule is answered, the table has all UDP clients, so that conntrack may lose them', async (context) => {
    // An agent that only waited for its files would have recorded about 13,000 clients by its answer.
    const [client, clients] = ['192.0.2.9', 20_000];
    const tracked = new TrackedConnections(0);
    context.after(() => (tracked.close(), flushConntrack()));
    for (let port = 1; port <= clients; port++) {
      const ends = { source: { address: client, port }, destination: { address: UPLINK, port: 5300 } };
      tracked.replace({ ...ends, protocol: UDP, hasLabel: false }, 3600);
    }
    assert.equal(hasTable(), false);
    await setList('all:22');
    // The agent is stopped, or it would go on recording while the flush takes its time.
    crowd.signal('SIGSTOP');
    try {
      flushConntrack();
    } finally {
      crowd.signal('SIGCONT');
    }
    assert.match(await statusOf('host-firewall'), /^ok: /);
    const listed = execFileSync('nft', ['-s', 'list set inet weir-firewall udp-clients-ipv4'], {
      encoding: 'utf8',
      maxBuffer: Infinity,
    });
    assert.equal(listed.split(`${client} . `).length - 1, clients);
  });

  test('a connection that the host only routes continues when conntrack has lost it, also on the port of a server of the host', async (context) => {
    const listener = createServer().listen({ fd: inside(inner, () => openServer('0.0.0.0', 8080, 'TCP')) });
    await setList('all:22');
    const client = dial(world, INNER, 8080);
    const accepted = await new Promise<Socket>((resolve) => listener.once('connection', resolve));
    context.after(
      () => (listener.close(), [client, accepted].map((socket) => socket.on('error', () => {}).destroy())),
    );
    flushConntrack();
    accepted.write('news');
    await once(client, 'data');
    client.write('reply');
    await until('the reply', () => accepted.bytesRead > 0);
  });

  test('a set that another program has flushed admits its clients again', async () => {
    await importList('admins', `2001:db8::1${WORLD}`, { set: true, files: ['11:v6', `${WORLD.length}:v4`] });
    await setList('@admins:8080');
    const listed = (): string => execFileSync('nft', ['list table inet weir-firewall'], { encoding: 'utf8' });
    const flush = (): unknown =>
      execFileSync('nft', [`flush set inet weir-firewall ${/set-admins-ipv4-\w+/.exec(listed())?.[0]}`]);
    flush();
    await until('the set is filled', () => listed().includes(WORLD));
    assert.equal(await ask(), `200 ${WORLD}`);
    await setList('world:80');
    await crowd.client.call('deleteBlockList', { id: 'admins' });
  });

  test('deleted sockets and state files are back after a status', async () => {
    await setList('world:80');
    await importList('kept', '20.0.0.1');
    const paths = [
      ...['store.json', 'store.json.journal', 'firewall.json', 'block/kept.list'].map((name) =>
        join(crowd.stateDir, name),
      ),
      ...['cni.sock', 'hubble.sock'].map((name) => join(dirname(crowd.apiSocket), name)),
      crowd.pluginSocket,
    ];
    for (const path of paths) rmSync(path);
    await eventually(async () => {
      assert.match(await statusOf('drift'), /^ok/);
      assert.deepEqual(
        paths.filter((path) => !existsSync(path)),
        [],
      );
    });
    await crowd.client.call('deleteBlockList', { id: 'kept' });
  });

  test('the change of a block list is confirmed and rolled back as one of the policy is, with lines in the audit log', async () => {
    await importList('a', '20.0.0.1', { rollbackSeconds: 3600 });
    await crowd.client.call('confirmPolicy');
    await importList('a', '20.0.0.2', { rollbackSeconds: 3600 });
    await crowd.client.call('rollBackPolicy');
    await assert.rejects(crowd.client.call('confirmPolicy'));
    await importList('a', '20.0.0.3', { rollbackSeconds: 1 });
    await eventually(() =>
      assert.deepEqual(
        crowd
          .audited('block.')
          .flatMap(({ event, list }) => (list === 'a' && event !== 'block.import' ? event : [])),
        ['block.confirm', 'block.rollback', 'block.rollback'],
      ),
    );
    assert.deepEqual(await crowd.client.call('getBlockList', { id: 'a' }), [
      { list: 'a', entry: '20.0.0.1' },
    ]);
    assert.deepEqual([await statusOf('block'), await statusOf('crowdsec')], ['ok: 1 entry in 1 list', '']);
    await crowd.client.call('deleteBlockList', { id: 'a' });
  });
});
