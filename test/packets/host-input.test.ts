/** Packets that pass the loopback device or weir0 on their way through the host's stack, and the host's resets. */
import assert from 'node:assert/strict';
import { ConfigFlag, EndpointFlag, IpcacheFlag, StackTag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import {
  arriving,
  caseOf,
  delivered,
  entering,
  inOrder,
  leaving,
  packetFrom,
  packetTo,
  runCases,
  translated,
} from './case.ts';
import type { Step, Where } from './case.ts';
import { IDENTITY, setAddress } from './cluster.ts';
import { inputOn, PORT, publicationOf, publish } from './published.ts';
import { sharedRig } from './rig.ts';
import type { Rig, Sent } from './rig.ts';

const HOST_MAC = '02:77:00:00:00:01';
const GRE = 47;
const marked =
  (expected: number) =>
  (_rig: Rig, { mark }: Sent) =>
    assert.equal(mark, expected);

for (const cast of CASTS) {
  const { family, web, webBack, host, native, uplink, world, beyond, icmp } = cast;
  const { call, callInside, reply } = publicationOf(cast);
  const input = inputOn('stack', sharedRig());
  const after = (...steps: Step[]) => ({
    given: inOrder(
      (rig) => publish(rig, web),
      (rig) => rig.configure({ hostMac: HOST_MAC }),
      ...steps,
    ),
  });
  /** rp_filter exists only for IPv4. */
  const byHostDevice = (name: string, where: Where, [packet, becomes]: [Packet, Packet], more = after()) =>
    family === 'IPv4'
      ? caseOf(
          `${name} enters the stack by weir0`,
          [where, packet],
          becomes.ethernet({ destination: HOST_MAC }),
          more,
        )
      : caseOf(`${name} enters the stack`, [where, packet], 'stack', { ...more, becomes });
  const outward = reply.ip({ source: uplink.ip }).tcp({ sourcePort: PORT });
  const error = call.ip({ source: beyond }).icmp({ type: icmp.unreachable });
  const foreign = packetFrom(web, world.ip).ip({ source: webBack.ip }).tcp();
  const crossed = reply.ethernet({ source: webBack.mac, destination: webBack.gatewayMac });
  const noting: Where = { program: 'to_loopback', device: 'bridge', from: uplink.name, mark: 77 };
  const hostError = packetTo(web, host.ip).icmp({ type: icmp.unreachable });
  const tunnel = packetFrom(web, world.ip).ip({ protocol: GRE }).payload(Buffer.alloc(8));
  const hostTunnel = (rig: Rig): void => rig.maps.hostTunnel.set(GRE, 1);

  runCases(
    [
      caseOf(
        'a client that the host’s rules for input have passed reaches the container',
        [input, call],
        delivered(callInside, web),
        { ...after(), check: marked(0) },
      ),
      byHostDevice(
        'the reply to such a client gets the published port, and',
        leaving(web),
        [reply, outward],
        after([input, call]),
      ),
      byHostDevice('a packet with the address of another interface', leaving(web), [foreign, foreign]),
      byHostDevice(
        'a reply with the address of another interface',
        leaving(webBack),
        [crossed, crossed],
        after([translated(web), callInside]),
      ),
      caseOf(
        'an error about the reply to such a client reaches the container',
        [input, error.quoting(outward)],
        delivered(error.ip({ destination: web.ip }).quoting(reply), web),
        after([input, call]),
      ),
      caseOf(
        'an error from the rules for input is discarded without a connection',
        [input, error.quoting(outward)],
        'discarded',
        after(),
      ),
      caseOf(
        'a packet from the rules for input is discarded if its port is not published',
        [input, call.tcp({ destinationPort: 22 })],
        'discarded',
        after(),
      ),
      caseOf(
        'a malformed packet from the rules for input is discarded',
        [input, call.tcp({ flags: '' })],
        'discarded',
        after(),
      ),
      caseOf(
        'a first packet that the rules for input have accepted arrives again as a multicast frame',
        [{ ...input, priority: StackTag.STACK_ACCEPTED }, call],
        'reply',
        {
          ...after(),
          becomes: call.ethernet({ destination: `01${uplink.mac.slice(2)}` }),
          check: marked(0),
        },
      ),
      caseOf(
        'the host’s error about the reply of a published port reaches the container',
        [entering(web), hostError.quoting(reply)],
        'stack',
        after([translated(web), callInside]),
      ),
      caseOf(
        'a tunnel of the host leaves its protocol to a native CIDR',
        [leaving(web), tunnel.ip({ destination: native.ip })],
        'stack',
        after(hostTunnel),
      ),
      caseOf(
        'a tunnel of the host leaves its protocol to a routed container',
        [leaving(web), tunnel],
        'stack',
        after(hostTunnel, (rig) => rig.place(web, { flags: EndpointFlag.ENDPOINT_ROUTED })),
      ),
    ],
    family,
    'stack',
  );
  runCases(
    [StackTag.STACK_INPUT, StackTag.STACK_ACCEPTED, StackTag.STACK_OUTPUT].map((priority) => {
      const isNoted = priority !== StackTag.STACK_OUTPUT;
      return caseOf(
        `the loopback device ${isNoted ? 'notes the device' : 'keeps the mark'} of a packet with priority ${priority}`,
        [{ ...noting, priority }, call],
        'untouched',
        {
          check: (rig, { mark }) => assert.equal(mark, isNoted ? rig.ifindex(uplink.name) : noting.mark),
        },
      );
    }),
    family,
    'stack',
  );

  const sending: Where = { program: 'to_uplink', device: uplink.name };
  const reset = outward.tcp({ flags: 'R' });
  const floating = (rig: Rig): void =>
    setAddress(rig, uplink.ip, { identity: IDENTITY.host, flags: IpcacheFlag.IPCACHE_FLOATING });
  runCases(
    [
      caseOf(
        'a reset that the host forwards leaves',
        [{ ...sending, from: web.name }, reset],
        'untouched',
        after(),
      ),
      caseOf('a reset with data leaves', [sending, reset.payload('data')], 'untouched', after()),
      caseOf(
        'a datagram that looks like a reset leaves',
        [sending, reset.ip({ protocol: 17 })],
        'untouched',
        after(),
      ),
      caseOf(
        'a frame of another protocol that looks like a reset leaves',
        [sending, reset.ethernet({ type: 0x88b5 })],
        'untouched',
        after(),
      ),
      caseOf(
        'on the direct way, the host resets no client of a floating address',
        [sending, reset.tcp({ sourcePort: 22 })],
        'DROP_STRAY_RESET',
        { ...after(floating), way: 'direct' },
      ),
      caseOf(
        'on the direct way, the host’s reset from a published port leaves',
        [sending, reset],
        'untouched',
        { ...after(), way: 'direct' },
      ),
      caseOf(
        'a port that is published on one address has no resets there',
        [sending, reset],
        'DROP_STRAY_RESET',
        { given: (rig) => publish(rig, web, uplink.ip), way: 'stack' },
      ),
      caseOf(
        'a tunnel device leaves its packets to the stack',
        [{ program: 'from_tunnel', device: uplink.name }, call],
        'untouched',
        { ...after(), way: 'stack' },
      ),
      caseOf(
        'a frame of a VLAN is left to the device of the VLAN',
        [{ ...arriving, metadata: { vlan: 5 } }, call],
        'untouched',
        { ...after(), way: 'direct' },
      ),
      caseOf(
        'a frame with only a priority in its tag reaches a published port',
        [{ ...arriving, metadata: { vlan: 0x2000 } }, call],
        delivered(callInside, web),
        { ...after(), way: 'direct' },
      ),
      caseOf(
        'a published port waits for netfilter while it does not know older connections yet',
        [arriving, call],
        'untouched',
        { ...after((rig) => rig.setFlags(ConfigFlag.CONFIG_HOST_STACK)), way: 'direct' },
      ),
    ],
    family,
  );
}
