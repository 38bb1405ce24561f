/** The random frames of fuzz.test.ts and the random policies of verdict-equality.test.ts, on Docker's bridges. */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { sized } from '../../base/core/long.test-support.ts';
import { StackTag } from '../../bpf/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import { model, type ModelPeer } from '../../policy/resolve/model.test-support.ts';
import * as random from '../../policy/resolve/random-policy.test-support.ts';
import { type Cast, CASTS, db, type Role, ROLES, web } from '../support/cast.ts';
import { readFrame } from '../support/frame.ts';
import { ipBytes, macBytes } from '../support/packet.ts';
import { Random } from '../support/random.ts';
import { packetFrom, packetTo } from './case.ts';
import { EnforcedRig } from './enforced-rig.ts';
import { FrameSource } from './frame-source.ts';
import { PEER_ANY } from './policy-entries.ts';
import { between, type Outcome, PortRig } from './port-rig.ts';
import { sharedRig } from './rig.ts';
import { SEED } from './seed.ts';

const FRAMES = sized(2000, 20_000, 100_000);
const POLICIES = sized(15, 100, 2000);
/** The datapath also takes the IPv4-mapped form of an address for the host's. */
const HOST_ADDRESSES = CASTS.flatMap(({ host, uplink }) => [host.ip, uplink.ip])
  .flatMap((ip) => (ip.includes(':') ? [ip] : [ip, `::ffff:${ip}`]))
  .map((ip) => ipBytes(ip));
const rig = sharedRig();
const ports = new PortRig(rig);

/** Whether a frame is ARP, neighbour discovery or group membership, to which no rules apply. */
function isOfLink(frame: Buffer): boolean {
  return (
    frame.readUInt16BE(12) === 0x0806 || [133, 135, 136].includes(icmp6Type(frame)) || isMembership(frame)
  );
}

/** Whether a frame is IGMP or MLD for a multicast group, with a TTL of 1. MLD follows a hop-by-hop header. */
function isMembership(frame: Buffer): boolean {
  if (frame.readUInt16BE(12) === 0x0800) return frame[22] === 1 && frame[23] === 2 && frame[30]! >> 4 === 0xe;
  const isMld = frame[20] === 0 && frame[54] === 58 && [130, 131, 132, 143].includes(frame[62] ?? 0);
  return frame.readUInt16BE(12) === 0x86dd && isMld && frame[21] === 1 && frame[38] === 0xff;
}

/** Returns 0 for a frame without ICMPv6. */
function icmp6Type(frame: Buffer): number {
  return frame.readUInt16BE(12) === 0x86dd && frame[20] === 58 ? (frame[54] ?? 0) : 0;
}

/** The host gets only packets whose port is known, because it may be a published one. */
function mayBeForHost(frame: Buffer): boolean {
  const address = frame.readUInt16BE(12) === 0x86dd ? frame.subarray(38, 54) : frame.subarray(30, 34);
  return address[0] === 0xfe || HOST_ADDRESSES.some((each) => address.equals(each));
}

/** Checks frames that have their sender's MAC address. Every second one is for that of db. */
function assertOfFrames(holds: (sender: Role, frame: Buffer) => boolean): void {
  const source = new FrameSource(new Random(SEED), 'stack');
  for (let count = 0; count < FRAMES; count++) {
    const { role = web, frame } = source.next();
    frame.set(macBytes(role.mac), 6);
    if (count % 2 === 0) frame.set(macBytes(db.mac));
    if (role !== db && !isOfLink(frame) && !holds(role, frame))
      assert.fail(`frame ${count} of ${role.name}: ${JSON.stringify(readFrame(frame))}`);
  }
}

ports.test('random and mutated frames pass unchanged without rules', () => {
  assertOfFrames((sender, frame) => {
    const all = [ports.receive(sender, frame, { from: 'uplink' })];
    if (!mayBeForHost(frame)) all.push(ports.carry(sender, db, frame));
    // A message that configures an IPv6 link announces its source address, which may be that of a neighbour.
    if (icmp6Type(frame) >= 130 && icmp6Type(frame) < 154) return true;
    return all.every(({ verdict, data }) => verdict === 'passes' && data.equals(frame));
  });
});

ports.test('no random or mutated frame leaves a container that may reach nothing', () => {
  for (const role of ROLES) ports.restrict(role, 'egress');
  assertOfFrames((sender, frame) => {
    const { verdict, priority } = ports.send(sender, frame);
    if (verdict !== 'passes') return true;
    return priority === StackTag.STACK_FOR_NEIGHBOURS && ports.carry(sender, db, frame).verdict !== 'passes';
  });
});

ports.test(
  'no random or mutated frame of a denied neighbour reaches a container that accepts all others',
  () => {
    ports.restrict(db, 'ingress', { peer: PEER_ANY }, { peer: web.identity, verdict: 'deny' });
    assertOfFrames((_, frame) => {
      frame.set(macBytes(web.mac), 6);
      return ports.carry(web, db, frame).verdict !== 'passes';
    });
  },
);

const container = random.subject.filter((peer) => peer.kind === 'endpoint' && peer.networks.length > 0);
const scene = fc.tuple(random.rulesWithAuthentication, container, container, random.context);
const OUTSIDE = { IPv4: ['10.1.2.3', '10.2.0.1', '192.0.2.7'], IPv6: ['fd00:1::5', 'fd77::1'] };

/** Opens connections from web to db, and between these and others. Returns each one's client, server and outcome. */
function openAll(
  cast: Cast,
  destinationPort: number,
  client: ModelPeer,
  server: ModelPeer,
): [ModelPeer, ModelPeer, Outcome][] {
  const tcp = { destinationPort };
  const others = [cast.host.ip, ...OUTSIDE[cast.family]].flatMap(
    (address, at): ReturnType<typeof openAll> => {
      const peer: ModelPeer = at === 0 ? { kind: 'reserved', name: 'host' } : { kind: 'address', address };
      return [
        [client, peer, ports.send(web, packetFrom(web, address).tcp(tcp))],
        [peer, server, ports.receive(db, packetTo(db, address).tcp(tcp), at === 0 ? {} : { from: 'uplink' })],
      ];
    },
  );
  return [[client, server, ports.carry(web, db, between(cast.web, cast.db).tcp(tcp))], ...others];
}

ports.test('datapath and model agree on random policies', async () => {
  const enforced = new EnforcedRig(rig, { isBridge: true });
  const seen = new Set<string>();
  const agree = fc.property(scene, ([texts, client, server, context]) => {
    const rules = parsePolicy(JSON.stringify(texts), 'random');
    enforced.become(rules, [client, server], context);
    ports.moveCast();
    rig.forgetFlows();
    for (const port of [1, 64, 80, 81, 443, 1024])
      for (const [from, to, { verdict }] of CASTS.flatMap((cast) => openAll(cast, port, client, server))) {
        // Docker isolates its bridges, so the default isolation is that of a published port.
        const packet = {
          protocol: 6,
          port,
          published: true,
          ...(to.kind === 'endpoint' && { network: to.networks.at(-1)! }),
        };
        const allows = (direction: 'ingress' | 'egress', subject: ModelPeer, peer: ModelPeer): boolean =>
          subject.kind !== 'endpoint' ||
          model(rules, { direction, subject, peer, ...packet }, context).reason === 0;
        assert.equal(
          verdict === 'passes',
          allows('egress', from, to) && allows('ingress', to, from),
          JSON.stringify({ from, to, port, verdict }),
        );
        seen.add(verdict);
      }
  });
  try {
    await fc.assert(agree, { numRuns: POLICIES, seed: SEED });
  } finally {
    enforced.close();
  }
  assert.ok(seen.has('passes') && seen.has('DROP_POLICY'));
});
