/** IPv6 clients of a container without IPv6: datagrams in fragments, and packets that cannot be translated. */
import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { test } from 'node:test';
import { PacketSocket } from '../../base/kernel/index.ts';
import { ConfigFlag, IpcacheFlag, StackTag } from '../../bpf/index.ts';
import { CASTS, GATEWAY, web } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import { balance } from './balanced.ts';
import { caseOf, delivered, inOrder, leaving, packetFrom, packetTo, runCases } from './case.ts';
import type { Step, Where } from './case.ts';
import { IDENTITY, setAddress } from './cluster.ts';
import { inputOn, PORT, publicationOf, publish } from './published.ts';
import { sharedRig } from './rig.ts';
import { onePort, OUTSIDE_PORT } from './translation.ts';
import { icmpError } from './unreachable.ts';
import { titleOn, WAYS } from './way.ts';

const { uplink, world, beyond } = CASTS[1];
const SCTP = 132;
const [SHOT, REDIRECT] = [2, 7];
const LOOPBACK = 1;
/** Offsets of the number of a datagram in frames of both families. */
const [ID4, ID6] = [18, 58];
const looping: Where = { program: 'from_loopback', device: 'uplink' };
const DATA = Buffer.from(Array.from({ length: 2000 }, (_, at) => at % 251));

const rig = sharedRig();
const after = (...steps: Step[]) => ({ given: inOrder(onePort, () => publish(rig, web, '::'), ...steps) });
const withSctp = (): void =>
  rig.maps.service.set(
    { address: '::', port: 9, protocol: SCTP },
    { address: web.ip, port: 9, flags: 0, id: 1, slots: 0, affinity: 0 },
  );

const { call } = publicationOf(CASTS[1]);
const query = call.udp({ sourcePort: 5000, destinationPort: 5353 });
const seen = delivered(packetTo(web, GATEWAY[4]), web).udp({ sourcePort: OUTSIDE_PORT, destinationPort: 53 });
const response = packetFrom(web, GATEWAY[4]).udp({ sourcePort: 53, destinationPort: OUTSIDE_PORT });
const heard = new Packet()
  .ip({ source: uplink.ip, destination: world.ip })
  .udp({ sourcePort: 5353, destinationPort: 5000 });

function send(where: Where, packet: Packet): Buffer {
  const { action, bytes } = rig.send(where.program, where.device, packet.bytes(), where);
  assert.equal(action, REDIRECT);
  return bytes;
}

const halves = (packet: Packet): Packet[] =>
  [0, 1008].map((offset) => packet.payload(DATA).fragment(offset, 1008));

for (const way of WAYS) {
  const outside = inputOn(way, rig);
  const start = (...steps: Step[]): void => {
    rig.reset(way);
    after(...steps).given(rig);
  };

  test(titleOn(way, 'fragments of an IPv6 client become IPv4 fragments with one number'), () => {
    start();
    const frames = halves(query).map((fragment) => send(outside, fragment));
    const id = frames[0]!.readUInt16BE(ID4);
    assert.deepEqual(
      frames,
      halves(seen.ip({ id })).map((fragment) => fragment.bytes()),
    );
  });

  test(
    titleOn(way, 'fragments of a reply become IPv6 fragments with one number, which the host sends'),
    () => {
      start([outside, query]);
      const frames = halves(response).map((fragment) => send(leaving(web), fragment));
      const id = frames[0]!.readUInt32BE(ID6);
      assert.deepEqual(
        frames,
        halves(heard.ip({ id })).map((fragment) => fragment.bytes()),
      );
    },
  );

  test(
    titleOn(way, 'a reply that is too large as IPv6 gets a fragment header, and a fragment keeps its offset'),
    () => {
      start([outside, query]);
      const full = DATA.subarray(0, 1472);
      const frames = [response.payload(full), response.payload(full)].map((packet) =>
        send(leaving(web), packet),
      );
      const [id, next] = frames.map((frame) => frame.readUInt32BE(ID6)) as [number, number];
      assert.deepEqual(frames[0], heard.ip({ id }).payload(full).fragment(0, 1480).bytes());
      assert.notEqual(next, id, 'datagrams with one IPv4 number get different ones');
      send(leaving(web), response.payload(DATA).fragment(0, 528));
      const last = send(leaving(web), response.payload(DATA).fragment(528, 1480));
      assert.deepEqual(
        last,
        heard
          .ip({ id: last.readUInt32BE(ID6) })
          .payload(DATA)
          .fragment(528, 1480)
          .bytes(),
      );
    },
  );

  const asked: Step = [outside, query];
  const segmented = response.payload(Buffer.alloc(2944));
  const noUplink = (): unknown => rig.maps.uplink.delete(rig.ifindex(uplink.name));
  const named = (): void => rig.setFlags(ConfigFlag.CONFIG_NAMED_UPLINKS);
  const leaves =
    way === 'direct'
      ? heard.ethernet({ source: web.mac, destination: web.gatewayMac }).ip({ ttl: 63 })
      : heard;
  runCases(
    [
      caseOf('drops SCTP of an IPv6 client', [outside, call.sctp()], 'DROP_NOT_TRANSLATED', after(withSctp)),
      caseOf(
        'drops an atomic fragment of an IPv6 client',
        [outside, query.fragment(0, 8)],
        'DROP_NOT_TRANSLATED',
        after(),
      ),
      caseOf(
        'drops a datagram of an IPv6 client if no port is free',
        [outside, query.ip({ source: beyond })],
        'DROP_NO_MASQUERADE_PORT',
        after(asked),
      ),
      caseOf(
        'drops a reply to an IPv6 client without a checksum',
        [leaving(web), response.udp({ checksum: 0 })],
        'DROP_NOT_TRANSLATED',
        after(asked),
      ),
      caseOf(
        'drops an error of the container for an IPv6 client',
        [leaving(web), response.icmp({ type: 3, code: 3 }).quoting(seen)],
        'DROP_NOT_TRANSLATED',
        after(asked),
      ),
      caseOf(
        'drops several datagrams in one reply if each is too large as IPv6',
        [{ ...leaving(web), segmentSize: 1472 }, segmented],
        'DROP_FRAGMENTATION_NEEDED',
        {
          ...after(asked),
          hasReply: true,
          becomes: icmpError(web, segmented, { type: 3, code: 4, mtu: 1480 }),
          since: ['5.12', 'the size in the answer of bpf_fib_lookup'],
        },
      ),
      caseOf(
        'a reply to an IPv6 client leaves by a named uplink',
        [leaving(web), response],
        leaves,
        after(asked, named),
      ),
      caseOf(
        'a reply to an IPv6 client leaves by any device if the uplinks are not named',
        [leaving(web), response],
        leaves,
        after(asked, noUplink),
      ),
      caseOf(
        'a reply to an IPv6 client leaves by no other device if the uplinks are named',
        [leaving(web), response],
        'DROP_NO_UPLINK',
        after(asked, named, noUplink),
      ),
    ],
    undefined,
    way,
  );
}

const local = new Packet()
  .ip({ source: '::1', destination: '::1' })
  .tcp({ sourcePort: 5000, destinationPort: PORT });
const localQuery = local.udp({ sourcePort: 5000, destinationPort: 5353 });
const floating = (): void =>
  setAddress(rig, beyond, { identity: IDENTITY.host, flags: IpcacheFlag.IPCACHE_FLOATING });
const withoutBackend = (): void => {
  balance(rig, CASTS[0], [], { address: '::', port: PORT });
};
const output = { ...looping, device: 'lo', priority: StackTag.STACK_OUTPUT };
const outgoing = new Packet()
  .ip({ source: '::1', destination: '::1' })
  .udp({ sourcePort: 5353, destinationPort: 5000 });

runCases([
  caseOf(
    'a datagram of the host reaches a container without IPv6 at ::1',
    [looping, localQuery],
    seen.ip({ id: 0 }),
    after(),
  ),
  caseOf(
    'policy applies to an IPv6 socket of the host',
    [looping, local],
    'DROP_POLICY',
    after(() => rig.policy([])),
  ),
  caseOf(
    'drops a packet of an IPv6 socket of the host to a removed container',
    [looping, local],
    'DROP_STALE_OR_UNROUTABLE',
    after(() => rig.maps.endpoint.delete(web.ip)),
  ),
  caseOf(
    'drops a reply without a checksum to an IPv6 socket of the host',
    [leaving(web), response.udp({ checksum: 0 })],
    'DROP_NOT_TRANSLATED',
    after([looping, localQuery]),
  ),
  caseOf(
    'leaves SCTP on the loopback device to the host',
    [looping, local.sctp()],
    'untouched',
    after(withSctp),
  ),
  caseOf(
    'leaves a malformed segment on the loopback device to the host',
    [looping, local.tcp({ flags: '' })],
    'untouched',
    after(),
  ),
  caseOf(
    'leaves a link-local address on the loopback device to the host',
    [looping, local.ip({ destination: 'fe80::a1' })],
    'untouched',
    after(),
  ),
  caseOf(
    'leaves a floating address on the loopback device to the host',
    [looping, local.ip({ destination: beyond })],
    'untouched',
    after(floating),
  ),
  caseOf(
    'leaves a port without a backend on the loopback device to the host',
    [looping, local],
    'untouched',
    after(withoutBackend),
  ),
  caseOf(
    'leaves a whole reply on the loopback device to netfilter',
    [output, outgoing.payload(DATA)],
    'untouched',
  ),
  caseOf(
    'leaves a fragment of 1280 bytes on the loopback device to netfilter',
    [output, outgoing.payload(DATA).fragment(0, 1232)],
    'untouched',
  ),
]);

test(
  'a larger fragment on the loopback device is split in two that make up the datagram',
  { timeout: 60_000 },
  async () => {
    await using receiver = createSocket('udp6');
    await once(receiver.bind(5000, '::1'), 'listening');
    const whole = outgoing.payload(DATA);
    const { action, bytes } = rig.send(
      output.program,
      output.device,
      whole.fragment(0, 2008).bytes(),
      output,
    );
    assert.notEqual(action, SHOT);
    const rest = whole.fragment(1232, 776).bytes();
    assert.deepEqual(bytes.subarray(0, rest.length), rest);
    using loopback = new PacketSocket(LOOPBACK);
    loopback.send(bytes);
    assert.deepEqual((await once(receiver, 'message'))[0], DATA);
  },
);
