/** Clients of published ports with IPv6 link-local addresses, which are valid only on their link. */
import assert from 'node:assert/strict';
import { CASTS } from '../support/cast.ts';
import { NO_MAC, Packet } from '../support/packet.ts';
import { balance } from './balanced.ts';
import { arriving, delivered, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import type { Where } from './case.ts';
import { inputOn, PORT, publish } from './published.ts';
import { sharedRig } from './rig.ts';
import type { Rig } from './rig.ts';
import { mapping, onePort, OUTSIDE_PORT } from './translation.ts';
import { WAYS } from './way.ts';

const { web, uplink } = CASTS[1];
const CLIENT = 'fe80::c1';
const HOST = 'fe80::a1';
const GATEWAY = 'fd00:210::fe';
const OTHER_MAC = '02:88:00:00:00:03';

/** Publishes the port of a container with a global gateway address, and sends the given packets. */
function published(...before: [Where, Packet][]): (rig: Rig) => void {
  return (rig) => {
    onePort(rig);
    rig.place(web, {}, { gateway6: GATEWAY });
    rig.prefix(GATEWAY, 1);
    publish(rig, web);
    for (const [where, packet] of before) pass(rig, where, packet);
  };
}

const call = new Packet()
  .ethernet({ source: '02:88:00:00:00:02', destination: uplink.mac })
  .ip({ source: CLIENT, destination: HOST })
  .tcp({ sourcePort: 5000, destinationPort: PORT });
const reply = packetFrom(web, GATEWAY).tcp({ sourcePort: 80, destinationPort: OUTSIDE_PORT, flags: 'SA' });

for (const way of WAYS) {
  const outside = inputOn(way, sharedRig());
  /** A reply goes to netfilter with the client's device in place of MAC addresses, and gets its hop limit there. */
  const shown = (ifindex: number): object => {
    const source = Buffer.alloc(6);
    source.writeUInt32LE(ifindex);
    return way === 'stack'
      ? { destination: NO_MAC, source: source.toString('hex').match(/../g)!.join(':') }
      : {};
  };
  runCases(
    [
      {
        name: 'the container sees its gateway as the client; policy and events use the client’s address',
        where: outside,
        given: published(),
        packet: call,
        verdict: 'redirect',
        becomes: delivered(packetTo(web, GATEWAY), web).tcp({
          sourcePort: OUTSIDE_PORT,
          destinationPort: 80,
        }),
        check: (rig, { events }) => {
          for (const { source, destination } of events)
            assert.deepEqual([source, destination], [CLIENT, web.ip]);
          assert.equal(mapping(rig)[1].address, CLIENT);
        },
      },
      {
        name: 'the reply leaves on the client’s link, from the published port',
        where: leaving(web),
        given: published([outside, call]),
        packet: reply,
        verdict: 'redirect',
        becomes: (rig) =>
          packetFrom(web, GATEWAY)
            .ethernet(shown(rig.ifindex(uplink.name)))
            .ip({ source: HOST, destination: CLIENT, ttl: way === 'direct' ? 63 : 64 })
            .tcp({ sourcePort: PORT, destinationPort: 5000, flags: 'SA' }),
        events: ['trace TO_NETWORK egress'],
        check: (rig) => {
          const links = [...rig.maps.ct.entries()].map(([, { link }]) => link);
          assert.deepEqual(links, [rig.ifindex(uplink.name)]);
        },
      },
      {
        name: 'drops a second client if no masquerade port is free',
        where: outside,
        given: published([outside, call.udp({ destinationPort: 5353 })]),
        packet: call.udp({ sourcePort: 40001, destinationPort: 5353 }),
        verdict: 'DROP_NO_MASQUERADE_PORT',
      },
      {
        name: 'a client gets no backend of another host',
        way: 'direct',
        where: outside,
        given: (rig) =>
          balance(rig, CASTS[1], [{ address: 'fd00:210:9::5', port: 80 }], {
            address: '::',
            port: PORT,
            far: 1,
          }),
        packet: call,
        verdict: 'untouched',
      },
      {
        name: 'drops a reply whose connection entry is gone',
        where: leaving(web),
        given: (rig) => {
          published([outside, call])(rig);
          for (const [key] of [...rig.maps.ct.entries()]) rig.maps.ct.delete(key);
        },
        packet: reply,
        verdict: 'DROP_NO_CONNECTION',
      },
      {
        name: 'leaves ports that are not published to the host',
        where: arriving,
        given: published(),
        packet: call.tcp({ destinationPort: 22 }),
        verdict: 'untouched',
      },
      {
        name: 'leaves a packet for another machine alone',
        where: arriving,
        given: published(),
        packet: call.ethernet({ source: '02:88:00:00:00:02', destination: OTHER_MAC }),
        verdict: 'untouched',
      },
    ],
    undefined,
    way,
  );
}
