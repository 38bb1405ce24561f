/** Whole conversations at the ports of Docker's bridges: their events and counters, on the fast and on the slow path. */
import assert from 'node:assert/strict';
import { StackTag } from '../../bpf/index.ts';
import { Traffic } from '../../network/datapath/index.ts';
import { type Cast, CASTS, type Role } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { describeEvent, packetFrom, packetTo } from './case.ts';
import { PEER_ANY } from './policy-entries.ts';
import { assertVerdict, between, type Outcome, PortRig } from './port-rig.ts';
import { sharedRig } from './rig.ts';

const rig = sharedRig();
const ports = new PortRig(rig);
const traffic = new Traffic({ maps: rig.maps, isMigrating: false });
const DATA = 'data that fills the headers of the fast path';
const ASKING = { sourcePort: 40000, destinationPort: 80 };
const ANSWERING = { sourcePort: 80, destinationPort: 40000 };
const OUTSIDE = { from: 'uplink' };

/** One direction of a connection. */
interface End {
  packet: Packet;
  /** The containers whose ports the packet passes. */
  sender?: Role;
  receiver?: Role;
  /** The device on which the packet reaches the host. */
  from?: string;
  /** The event of a packet that changes the state of its connection. */
  trace: string;
}

function kindsOf({ web, db, host, world }: Cast): Record<string, [client: End, server: End]> {
  const local = (sender: Role, receiver: Role): End => ({
    ...{ packet: between(sender, receiver), sender, receiver, from: sender.name },
    trace: 'trace TO_ENDPOINT egress',
  });
  const out = (ip: string): End => ({
    packet: packetFrom(web, ip),
    sender: web,
    trace: 'trace TO_STACK egress',
  });
  const back = (ip: string): End => ({
    packet: packetTo(web, ip),
    receiver: web,
    trace: 'trace TO_ENDPOINT ingress',
  });
  const ofWorld = { ...back(world.ip), ...OUTSIDE };
  return {
    'to a neighbour': [local(web, db), local(db, web)],
    'to the world': [out(world.ip), ofWorld],
    'of the world': [ofWorld, out(world.ip)],
    'to the host': [out(host.ip), back(host.ip)],
    'of the host': [back(host.ip), out(host.ip)],
  };
}

/** Takes a packet through the ports of its direction, and calls `atPort` before each. */
function convey({ sender, receiver, from, packet }: End, atPort = (): void => {}): Outcome[] {
  const outcomes: Outcome[] = [];
  if (sender !== undefined) outcomes.push((atPort(), ports.send(sender, packet)));
  const how = { ...(from !== undefined && { from }), tcIndex: outcomes[0]?.tcIndex ?? 0 };
  if (receiver !== undefined) outcomes.push((atPort(), ports.receive(receiver, packet, how)));
  return outcomes;
}

/** Returns the packets of a TCP connection up to its first FIN, and those that close it. */
function conversation([client, server]: [End, End]): Record<'open' | 'close', End[]> {
  const of = (end: End, flags: string): End => ({
    ...end,
    packet: end.packet
      .tcp({ ...(end === client ? ASKING : ANSWERING), flags })
      .payload(flags === 'PA' ? DATA : ''),
  });
  const data = [of(client, 'PA'), of(server, 'PA')];
  return {
    open: [of(client, 'S'), of(server, 'SA'), of(client, 'A'), ...data, ...data],
    close: [of(client, 'FA'), of(server, 'FA')],
  };
}

const PATHS = { usual: (): void => {}, slow: (): void => void rig.maps.endpoint.delete('::') };
const forwarded = (): bigint[] => [1, 2].map((direction) => rig.metric(0, direction).bytes);
const size = (ends: End[]): number => ends.reduce((sum, { packet }) => sum + packet.bytes().length, 0);

/**
 * Whether the last packet passes while the maps have no ports, which only the fast path does not notice. It ends whenever a
 * coarse clock advances, so there are several attempts.
 */
function isFast(packets: End[], attempts: number): boolean {
  return Array.from({ length: attempts }).some(() => {
    ports.reset();
    for (const end of packets.slice(0, -1)) convey(end);
    const { map } = rig.maps.device;
    for (const key of [...map.keys()]) map.delete(key);
    return convey(packets.at(-1)!).every(({ verdict }) => verdict === 'passes');
  });
}

for (const cast of CASTS) {
  const { family, web, db, client, world } = cast;
  const test = (title: string, run: () => void): void => ports.test(`${title} (${family})`, run);
  const kinds = kindsOf(cast);

  for (const [name, kind] of Object.entries(kinds)) {
    const { open, close } = conversation(kind);
    const all = [...open, ...close];

    for (const [path, atPort] of Object.entries(PATHS)) {
      test(`a connection ${name} passes unchanged on the ${path} path, and each change of its state has one trace`, () => {
        for (const [at, end] of all.entries()) {
          const outcomes = convey(end, atPort);
          for (const { verdict, data } of outcomes)
            assert.deepEqual([verdict, data], ['passes', end.packet.bytes()]);
          const events = outcomes.flatMap((outcome) => outcome.events.map(describeEvent));
          const verdicts =
            at === 0 ? [end.sender && 'egress', end.receiver && 'ingress'].filter(Boolean) : [];
          assert.deepEqual(
            events.map((event) => event.replace(/ rule .*/, '')),
            [
              ...verdicts.map((direction) => `verdict ${direction} allow`),
              ...(at < 2 || close.includes(end) ? [end.trace] : []),
            ],
          );
        }
      });

      test(`each packet of a connection ${name} is counted once on the ${path} path`, () => {
        traffic.take();
        const before = forwarded();
        for (const end of all) convey(end, atPort);
        const sizes = [false, true].map((isSent) =>
          size(all.filter(({ sender }) => isSent === (sender !== undefined))),
        );
        assert.deepEqual(
          forwarded().map((bytes, at) => Number(bytes - before[at]!)),
          sizes,
        );
        const ofClient = size(all.filter((end) => end.sender === kind[0].sender));
        assert.deepEqual(
          traffic.take().map(({ opened, accepted, sent, received }) => [opened, accepted, sent, received]),
          [[1, 1, ofClient, size(all) - ofClient]],
        );
      });
    }

    test(`the data of a connection ${name} takes the fast path in both directions`, () => {
      for (const packets of [open, open.slice(0, -1)]) assert.ok(isFast(packets, 100));
    });
  }

  test('a FIN to a neighbour takes the fast path, and datagrams to the world do after a reply', () => {
    const { open, close } = conversation(kinds['to a neighbour']!);
    assert.ok(isFast([...open, close[0]!], 100));
    const [question, answer] = kinds['to the world']!.map((end, at) => ({
      ...end,
      packet: end.packet.udp(at === 0 ? ASKING : ANSWERING).payload(DATA),
    })) as [End, End];
    assert.equal(isFast([question, question], 1), false);
    assert.ok(isFast([question, answer, question, question], 100));
  });

  test('a flooded segment of an open connection does not pass the rules of a third container', () => {
    ports.restrict(client, 'ingress');
    for (const end of conversation(kinds['to a neighbour']!).open) convey(end);
    assertVerdict(ports.carry(web, client, between(web, db).tcp({ flags: 'A' })), 'silent');
  });

  test('a segment of an open connection is kept from the host if it is sent to all', () => {
    ports.restrict(web, 'egress', { peer: world.identity });
    for (const end of conversation(kinds['to the world']!).open) convey(end);
    const segment = packetFrom(web, world.ip)
      .tcp({ flags: 'A' })
      .ethernet({ destination: 'ff:ff:ff:ff:ff:ff' });
    assert.equal(ports.send(web, segment).priority, StackTag.STACK_FOR_NEIGHBOURS);
  });

  test("a frame to which its sender's port could not apply policy continues no connection of the world", () => {
    ports.restrict(web, 'ingress', { peer: PEER_ANY });
    for (const end of conversation(kinds['to the world']!).open) convey(end);
    const forged = between(client, web)
      .ip({ source: world.ip })
      .tcp({ ...ANSWERING, flags: 'A' });
    const { tcIndex } = ports.send(client, between(client, web).payload('of protocol 253'));
    assertVerdict(ports.receive(web, forged, { from: client.name, tcIndex }), 'DROP_INVALID_SOURCE_IP');
  });
}
