/** The process in events. This process takes the place of a container: it has the other end of the veth pair. */
import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { readFileSync, readlinkSync } from 'node:fs';
import { connect } from 'node:net';
import { after, before, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { attachSockets, EventType } from '../../bpf/index.ts';
import type { Event } from '../../bpf/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { CASTS } from '../support/cast.ts';
import { packetFrom } from './case.ts';
import { PortRig, SETTINGS } from './port-rig.ts';
import { Rig } from './rig.ts';

/** PROC_PID_INIT_INO of Linux. */
const FIRST_PID_NAMESPACE = 'pid:[4026531836]';
const rig = new Rig();
const command = readFileSync('/proc/self/comm', 'latin1').trimEnd();

before(async () => {
  attachSockets(rig.folder, () => {});
  await rig.attach('from_container', CASTS[0].web.name);
  await rig.attach('from_bridged', CASTS[0].client.name);
  await rig.attach('to_bridged', CASTS[0].client.name);
});
after(() => rig.close());

/** Events have the number from the first PID namespace, which a process in another one cannot know. */
function assertIsOfThisProcess(event: Event): void {
  assert.equal(event.command, command);
  if (readlinkSync('/proc/self/ns/pid') === FIRST_PID_NAMESPACE) assert.equal(event.pid, process.pid);
  else assert.notEqual(event.pid, 0);
}

/** Waits for an event of a packet to a port. */
async function eventOf(type: number, port: number): Promise<Event> {
  for (;;) {
    const event = rig.events().find((item) => item.type === type && item.destinationPort === port);
    if (event !== undefined) return event;
    await setTimeout(5);
  }
}

for (const { family, web, db } of CASTS) {
  const is6 = db.ip.includes(':');

  test(`${family}: verdicts and drops name the process of the socket`, { timeout: 60_000 }, async () => {
    rig.reset();
    const netlink = Netlink.open();
    const ifindex = rig.ifindex(`${web.name}-c`);
    netlink.addAddress(ifindex, `${web.ip}/${is6 ? 64 : 24}`);
    netlink.addNeighbour({ ifindex, address: db.ip, mac: web.gatewayMac });
    netlink.close();

    const stream = connect(7001, db.ip).on('error', () => {});
    const verdict = await eventOf(EventType.EVENT_POLICY_VERDICT, 7001);
    stream.destroy();
    assertIsOfThisProcess(verdict);

    rig.policy([]);
    const datagrams = createSocket(is6 ? 'udp6' : 'udp4');
    datagrams.send('x', 7002, db.ip);
    const drop = await eventOf(EventType.EVENT_DROP, 7002);
    datagrams.close();
    assertIsOfThisProcess(drop);
  });

  test(`${family}: a packet of an unknown socket has no process`, () => {
    rig.reset();
    const { events } = rig.send('from_container', web.name, packetFrom(web, db.ip).tcp().bytes());
    const event = events.find(({ destination }) => destination === db.ip); // not one of the kernel's own packets
    assert.deepEqual([event?.pid, event?.command], [0, '']);
  });
}

/** Gives this process an address on one end of the pair of `client`, and a route to a peer at the other end. */
function reach(device: string, own: string, peer: string, mac: string): void {
  const netlink = Netlink.open();
  const ifindex = rig.ifindex(device);
  netlink.addAddress(ifindex, `${own}/32`);
  netlink.addRoute({ destination: `${peer}/32`, ifindex });
  netlink.addNeighbour({ ifindex, address: peer, mac });
  netlink.close();
}

/** Returns the verdict on a new connection of this process. */
async function verdictOf(localAddress: string, host: string, port: number): Promise<Event> {
  const stream = connect({ localAddress, host, port }).on('error', () => {});
  try {
    return await eventOf(EventType.EVENT_POLICY_VERDICT, port);
  } finally {
    stream.destroy();
  }
}

const [{ client, host, world, partner }] = CASTS;

test(
  'on a bridge, a connection of the host is the world if its process is docker-proxy',
  { timeout: 60_000 },
  async () => {
    const ports = new PortRig(rig);
    ports.reset();
    reach(client.name, host.ip, client.ip, client.mac);
    const names = [command, `?${command.slice(1)}`, `${command.slice(0, -1)}?`];
    const identities: number[] = [];
    for (const [at, relayCommand] of names.entries()) {
      ports.publish({ address: '0.0.0.0', port: 8000 + at }, { address: client.ip, port: 7010 + at });
      rig.maps.bridges.set(0, { ...SETTINGS, relayCommand });
      identities.push((await verdictOf(host.ip, client.ip, 7010 + at)).sourceIdentity);
    }
    assert.deepEqual(identities, [world.identity, host.identity, host.identity]);
  },
);

test('on a bridge, a verdict names the process of the socket', { timeout: 60_000 }, async () => {
  new PortRig(rig).reset();
  reach(`${client.name}-c`, world.ip, partner.ip, client.gatewayMac);
  assertIsOfThisProcess(await verdictOf(world.ip, partner.ip, 7020));
});
