/**
 * A denied client stays cut when conntrack has lost its connection and the server sends first. Most tests write the
 * firewall's table without its guard, so that they can empty its sets as the passing of time would.
 */
import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { after, before, describe, test, type TestContext } from 'node:test';
import { UDP } from '../../base/core/index.ts';
import { until } from '../../base/core/wait.test-support.ts';
import {
  KernelError,
  Netlink,
  NftTable,
  openServer,
  readChains,
  readCounters,
  TrackedConnections,
  writeSysctl,
} from '../../base/kernel/index.ts';
import { MASQUERADE_PORTS, ruleOf } from '../../features/firewall/firewall.test-support.ts';
import { FirewallTable, savedContent } from '../../features/firewall/index.ts';
import { dial, flushConntrack, inside, type Place } from '../lab/sockets.ts';
import { needsLinux } from '../support/needs.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { nft } from './firewall-rig.ts';
import { Sandbox } from './sandbox.ts';
import { openWorld, UPLINK, WORLD } from './world.ts';

await enterEmptyNamespace();

const NAME = { family: 'inet', table: 'weir-firewall' } as const;
const [BEHIND_NAT, ROUTED] = ['198.51.100.2', '198.51.101.2'];
const dropped = (): number =>
  readChains()
    .filter(({ name }) => name === 'dropped')
    .reduce((sum, table) => sum + (readCounters(table).get('dropped')?.packets ?? 0), 0);
const forgetClients = (): string => nft('flush set inet weir-firewall udp-clients-ipv4');

/** Creates a machine with this address behind a device of the host. */
async function openBehind(netlink: Netlink, device: string, address: string): Promise<Sandbox> {
  const [machine, gateway] = [await Sandbox.open(), address.replace(/2$/, '1')];
  const macs = { mac: '02:77:00:00:01:01', peerMac: '02:77:00:00:01:02' };
  const { index } = netlink.createVeth({ name: device, peer: 'far', mtu: 1500, ...macs });
  machine.take('far');
  writeSysctl(`net.ipv4.conf.${device}.forwarding`, '1');
  netlink.setLinkUp(index);
  netlink.addAddress(index, `${gateway}/24`);
  machine.ip('address', 'add', `${address}/24`, 'dev', 'eth0');
  machine.ip('route', 'add', 'default', 'via', gateway);
  return machine;
}

describe('after conntrack has lost a connection', () => {
  let world: Sandbox, behindNat: Sandbox, routed: Sandbox, table: NftTable;
  let [lastPort, capacity] = [7000, undefined as number | undefined];

  /** If this is set, it writes the table and its guard, as in an agent. */
  let guarded: FirewallTable | undefined;

  const setList = (list: string): void => {
    const rules = [{ number: 1, rule: ruleOf(list) }];
    const host = { name: 'one', clusterHosts: [], ownBridges: [], storePorts: [] };
    const ports = { ownPorts: { cluster: [], world: [] }, masqueradePorts: MASQUERADE_PORTS };
    const content = savedContent({ mode: 'enforce', rules, ...host, ...ports }, () => undefined)!;
    const sets = content.sets.map((set) => (set.capacity && capacity ? { ...set, capacity } : set));
    if (guarded) guarded.write({ ...content, sets });
    else table.update({ ...content, sets });
  };
  /** Begins a new table, whose sets hold this many clients. */
  const replaceTable = (clients?: number): void => {
    table.close();
    nft('add table inet weir-firewall; delete table inet weir-firewall');
    [table, capacity] = [new NftTable(NAME), clients];
  };

  const restart = (): void => {
    guarded?.close();
    guarded = new FirewallTable();
  };
  /** Lets the test use a table with a guard. There is none until the next `setList`. */
  const beginGuarded = (context: TestContext, clients?: number): void => {
    replaceTable(clients);
    restart();
    context.after(() => {
      guarded!.write(undefined);
      [guarded, capacity] = [undefined, undefined];
    });
  };

  before(async () => {
    const netlink = Netlink.open();
    netlink.setLinkUp(1);
    world = await openWorld(netlink);
    behindNat = await openBehind(netlink, 'lan0', BEHIND_NAT);
    routed = await openBehind(netlink, 'br-routed', ROUTED);
    netlink.close();
    world.ip('route', 'add', ROUTED, 'via', UPLINK);
    nft(`table ip published {
      chain in { type nat hook prerouting priority dstnat; ip daddr ${UPLINK} udp dport 8000-8999 dnat to ${BEHIND_NAT}; }
      chain out { type nat hook postrouting priority srcnat; ip saddr ${BEHIND_NAT} masquerade; }
    }\n`);
    table = new NftTable(NAME);
  });
  after(async () => {
    table.close();
    for (const each of [world, behindNat, routed]) await each[Symbol.asyncDispose]();
  });

  const SERVERS = {
    process: { place: (): Place => process, address: UPLINK, offset: 0 },
    'server behind NAT': { place: (): Place => behindNat, address: UPLINK, offset: 1000 },
    'container on a routed bridge': { place: (): Place => routed, address: ROUTED, offset: 0 },
  };

  /** Starts a UDP server on an allowed port. `peer` creates a socket in the world that can talk with it. */
  function serve(context: TestContext, { place, address, offset }: (typeof SERVERS)['process']) {
    const port = ++lastPort + offset;
    let received = 0;
    const bind = (where: Place, own: number) => {
      const socket = createSocket('udp4').bind({
        fd: inside(where, () => openServer('0.0.0.0', own, 'UDP')),
      });
      context.after(() => socket.close());
      return socket.on('message', () => received++);
    };
    const server = bind(place(), port);
    /** Resolves to whether a datagram arrives, or is counted as dropped. */
    const passes = async (send: () => void): Promise<boolean> => {
      const [receivedBefore, droppedBefore] = [received, dropped()];
      send();
      await until('an outcome', () => received > receivedBefore || dropped() > droppedBefore);
      return received > receivedBefore;
    };
    setList(`all:${port}/udp`);
    const peer = () => {
      const own = ++lastPort;
      const socket = bind(world, own);
      return {
        sends: () => passes(() => socket.send('request', port, address)),
        receives: async () => assert.ok(await passes(() => server.send('news', own, WORLD))),
      };
    };
    return peer;
  }
  type Peer = ReturnType<ReturnType<typeof serve>>;

  const assertStaysCut = async (client: Peer): Promise<void> => {
    flushConntrack();
    await client.receives();
    setList('all:22');
    assert.equal(await client.sends(), false);
  };

  /** What has happened before the loss. Each story ends with the only datagram that the table can remember. */
  const STORIES: Record<string, ((client: Peer) => unknown)[]> = {
    'it has had no answer yet': [(client) => client.sends()],
    'it has sent for a long time without an answer': [
      (client) => client.sends(),
      forgetClients,
      (client) => client.sends(),
    ],
    'it has only listened for a long time': [
      (client) => client.sends(),
      forgetClients,
      (client) => client.receives(),
    ],
    'the server was silent for a long time': [
      (client) => client.sends(),
      (client) => client.receives(),
      forgetClients,
      (client) => client.sends(),
    ],
    'it was denied while the server was silent': [
      (client) => client.sends(),
      (client) => client.receives(),
      () => setList('all:22'),
      forgetClients,
      (client) => client.sends(),
    ],
    'it has only listened since an earlier loss': [
      (client) => client.sends(),
      () => flushConntrack(),
      (client) => client.receives(),
      forgetClients,
      (client) => client.receives(),
    ],
  };

  const deny = (): void => setList('all:22');
  /** In these stories, no set has the client at the end, unless it is filled from conntrack. */
  const NEW_SETS: Record<string, ((client: Peer) => unknown)[]> = {
    'it came before the first rule': [(client) => client.sends(), deny],
    'only the guard of the former agent has seen it lately': [
      (client) => client.sends(),
      deny,
      forgetClients,
      (client) => client.sends(),
      restart,
      deny,
    ],
    'the table was deleted and written again': [
      (client) => client.sends(),
      deny,
      () => nft('delete table inet weir-firewall'),
      deny,
    ],
  };
  /** In these stories, only the sets of a new guard have the client at the end. */
  const NEW_GUARD: typeof NEW_SETS = {
    'the table was deleted before and after a restart': [
      (client) => client.sends(),
      deny,
      () => nft('delete table inet weir-firewall'),
      restart,
      deny,
      () => nft('delete table inet weir-firewall'),
    ],
    'its flow was turned around before a restart': [
      (client) => client.sends(),
      deny,
      () => flushConntrack(),
      (client) => client.receives(),
      forgetClients,
      restart,
      deny,
    ],
  };

  for (const [kind, server] of Object.entries(SERVERS)) {
    for (const [story, steps] of Object.entries({ ...NEW_SETS, ...NEW_GUARD })) {
      const options = story in NEW_GUARD ? needsLinux('5.12', 'owned tables') : {};
      test(`a UDP client of a ${kind} can be cut if ${story}`, options, async (context) => {
        const client = serve(context, server)();
        beginGuarded(context);
        for (const step of steps) await step(client);
        await assertStaysCut(client);
      });
    }

    for (const [story, steps] of Object.entries(STORIES))
      test(`a UDP client of a ${kind} can be cut if ${story}`, async (context) => {
        const client = serve(context, server)();
        for (const step of steps) await step(client);
        await assertStaysCut(client);
      });

    test(`a ${kind} can start a UDP flow from its port, also to a peer whose datagram was denied`, async (context) => {
      const peer = serve(context, server);
      const [client, other] = [peer(), peer()];
      assert.ok(await client.sends());
      setList('all:22');
      assert.equal(await other.sends(), false);
      for (let round = 0; round < 2; round++) {
        await other.receives();
        assert.ok(await other.sends());
        flushConntrack();
      }
    });

    test(`a UDP client of a ${kind} can be cut if the set of clients is full`, async (context) => {
      replaceTable(1);
      context.after(() => replaceTable());
      const peer = serve(context, server);
      const [first, second] = [peer(), peer()];
      assert.deepEqual([await first.sends(), await second.sends()], [true, true]);
      await assertStaysCut(second);
    });
  }

  test('clients from before the first rule can be cut if they do not fit into the set', async (context) => {
    const peer = serve(context, SERVERS.process);
    const clients = [peer(), peer()];
    beginGuarded(context, 1);
    flushConntrack();
    for (const client of clients) await client.sends();
    deny();
    for (const client of clients) await assertStaysCut(client);
  });

  test('new sets get thousands of clients in parts, of both IP versions, with the port behind NAT', async (context) => {
    beginGuarded(context);
    flushConntrack();
    const tracked = new TrackedConnections(0);
    context.after(() => (tracked.close(), flushConntrack()));
    for (const address of ['203.0.113.9', '2001:db8::9'])
      for (let port = 1; port <= 1200; port++) {
        const [published, server] = [address.replace(/9$/, '1'), address.replace(/9$/, '2')];
        const ends = {
          source: { address, port },
          destination: { address: published, port: 5300 },
          newDestination: { address: server, port: 53 },
        };
        tracked.replace({ ...ends, protocol: UDP, hasLabel: false }, 600);
      }
    const counts = (): number[] =>
      [4, 6].map(
        (family) => nft(`list set inet weir-firewall udp-clients-ipv${family}`).split(' . 53 ').length - 1,
      );
    deny();
    assert.deepEqual([counts(), guarded!.isBehind], [[1000, 0], true]);
    while (guarded!.catchUp());
    assert.deepEqual([counts(), guarded!.isBehind], [[1200, 1200], false]);
    nft('delete table inet weir-firewall');
    deny();
    assert.deepEqual(counts(), [1000, 0], 'a restored table begins again');

    // The next part fails, because another program has just deleted the table.
    nft('delete table inet weir-firewall');
    assert.throws(() => guarded!.recallPart(), KernelError);
    assert.throws(() => guarded!.recallPart(), KernelError, 'a failure does not count as the end');
    assert.ok(guarded!.isRecalling);
    deny();
    while (guarded!.recallPart());
    assert.deepEqual([counts(), guarded!.isRecalling], [[1200, 1200], false]);
  });

  test('a datagram in either direction renews a client whose connection has a stamp', async (context) => {
    nft(`table inet stamping {
      chain stamps { type filter hook prerouting priority -140; ip saddr ${WORLD} ct label set 64; }
    }\n`);
    context.after(() => nft('delete table inet stamping'));
    for (const step of ['sends', 'receives'] as const) {
      const client = serve(context, SERVERS.process)();
      await client.sends();
      forgetClients();
      await client[step]();
      assert.match(nft('list set inet weir-firewall udp-clients-ipv4'), /elements/, step);
    }
  });

  test('the table remembers a stream for three minutes, and a short exchange for 30 seconds', async (context) => {
    const client = serve(context, SERVERS.process)();
    const listed = (): string => nft('list set inet weir-firewall udp-clients-ipv4');
    await client.sends();
    assert.match(listed(), /timeout 30s/);
    await until('conntrack sees a stream', async () => {
      await client.receives();
      forgetClients();
      await client.receives();
      return listed().includes('timeout 3m');
    });
    // Conntrack takes the next datagram for a new exchange.
    flushConntrack();
    await client.receives();
    forgetClients();
    await client.receives();
    assert.match(listed(), /timeout 3m/);
  });

  test('a TCP client of a container on a routed bridge can be cut', async (context) => {
    const listener = createServer().listen({ fd: inside(routed, () => openServer('0.0.0.0', 80, 'TCP')) });
    setList('all:80');
    const client = dial(world, ROUTED, 80);
    const [accepted] = (await once(listener, 'connection')) as [Socket];
    context.after(
      () => (listener.close(), [client, accepted].map((each) => each.on('error', () => {}).destroy())),
    );
    flushConntrack();
    accepted.write('news');
    await once(client, 'data');
    client.write('allowed');
    await once(accepted, 'data');
    setList('all:22');
    const before = dropped();
    client.write('denied');
    await until('an outcome', () => dropped() > before || accepted.bytesRead > 'allowed'.length);
    assert.equal(accepted.bytesRead, 'allowed'.length);
  });

  test('a masqueraded TCP connection of a container on a bridge continues', async (context) => {
    nft(`add rule ip published out ip saddr ${ROUTED} tcp dport 443 masquerade\n`);
    const listener = createServer().listen({ fd: inside(world, () => openServer('0.0.0.0', 443, 'TCP')) });
    setList('all:22');
    const client = dial(routed, WORLD, 443);
    const [accepted] = (await once(listener, 'connection')) as [Socket];
    context.after(
      () => (listener.close(), [client, accepted].map((each) => each.on('error', () => {}).destroy())),
    );
    flushConntrack();
    client.write('request');
    await once(accepted, 'data');
    accepted.write('reply');
    await until('the reply', () => client.bytesRead > 0);
  });
});
