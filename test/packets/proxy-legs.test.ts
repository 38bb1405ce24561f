/** Connections with rules on requests: which slot they get, both legs through the proxy, and changes of the rules. */
import assert from 'node:assert/strict';
import { CtFlag, EndpointFlag } from '../../bpf/index.ts';
import type { RequestEntry, SlotKey } from '../../bpf/index.ts';
import { CASTS, GATEWAY } from '../support/cast.ts';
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
import type { Case, Step, Where } from './case.ts';
import { clusterOf, fromVxlan, IDENTITY, setAddress } from './cluster.ts';
import { only } from './connection.ts';
import { PEER_ANY, PEER_NETWORK, PEER_WORLD } from './policy-entries.ts';
import { sentByProxy } from './proxy-frame.ts';
import {
  after,
  EGRESS,
  fromProxy,
  INGRESS,
  keyOf,
  LATER,
  nextPolicy,
  proxied,
  rules,
  slots,
} from './proxy-rules.ts';
import { publicationOf, publish } from './published.ts';
import type { Rig } from './rig.ts';
import { masqueraded, OUTSIDE_PORT } from './translation.ts';
import { icmpError } from './unreachable.ts';

const NEAR_1_FAR_2 = { near: 1, far: 2, group: 0 };
const ofProxy = (packet: Packet): [Where, Packet] => [fromProxy, sentByProxy(packet)];

for (const cast of CASTS) {
  const { family, web, db, stranger, host, partner, unused, uplink, world, icmp } = cast;
  const { other, join } = clusterOf(cast, cast);
  const back = { sourcePort: 80, destinationPort: 40000 };
  const syn = packetFrom(web, db.ip).tcp();
  const synAck = packetFrom(db, web.ip).tcp({ ...back, flags: 'SA' });
  const [data, answer] = [
    syn.tcp({ flags: 'A' }).payload('data'),
    synAck.tcp({ flags: 'A' }).payload('data'),
  ];
  const [out, ofWorld] = [syn.ip({ destination: world.ip }), synAck.ip({ source: world.ip })];
  const ofDb = (sets: number | RequestEntry, peer = PEER_ANY): Step =>
    rules(db.identity, INGRESS, sets, { peer });
  const ofWeb = (set: number, peer = PEER_ANY): Step => rules(web.identity, EGRESS, set, { peer });
  const gets = (name: string, packet: Packet, sets: Partial<SlotKey>, ...steps: Step[]): Case =>
    caseOf(name, [leaving(web), packet], proxied(packet, sets), after(...steps));
  const ofStranger = packetFrom(stranger, db.ip).tcp();
  const [ofHost, ofOther] = [packetTo(db, host.ip).tcp(), packetTo(db, other).tcp()];
  const byOther = (name: string, ingress: number, range: number, ...steps: Step[]): Case =>
    caseOf(
      name,
      [fromVxlan(other, IDENTITY.node), ofOther],
      proxied(ofOther, { ingress }, 64),
      after(
        join(),
        (rig) => setAddress(rig, other, { identity: IDENTITY.node, tunnel: other, range }),
        ...steps,
      ),
    );
  const audit =
    (role = web) =>
    (rig: Rig) =>
      rig.place(role, { flags: EndpointFlag.ENDPOINT_AUDIT });
  const both = { egress: 1, ingress: 2 };
  const datagram = syn.udp({ destinationPort: 80 });

  const choices = [
    gets('a client of the same network gets the near set', syn, { ingress: 1 }, ofDb(NEAR_1_FAR_2)),
    caseOf(
      'a client of another network gets the far set',
      [leaving(stranger), ofStranger],
      proxied(ofStranger, { ingress: 2 }),
      after(ofDb(NEAR_1_FAR_2)),
    ),
    gets(
      'the set for a client’s network precedes that for all',
      syn,
      { ingress: 2 },
      ofDb(1),
      ofDb(2, PEER_NETWORK),
    ),
    gets(
      'the set for a client’s identity precedes that for its network',
      syn,
      { ingress: 3 },
      ofDb(1),
      ofDb(2, PEER_NETWORK),
      ofDb(3, web.identity),
    ),
    gets(
      'the set for the world applies to a CIDR',
      out.ip({ destination: partner.ip }),
      { egress: 2 },
      ofWeb(1),
      ofWeb(2, PEER_WORLD),
    ),
    byOther('another host gets the near set', 1, 0, ofDb(NEAR_1_FAR_2)),
    byOther('the set for other hosts precedes that for all', 2, 0, ofDb(1), ofDb(2, IDENTITY.node)),
    byOther(
      'the set for other hosts applies to one in a CIDR',
      2,
      partner.identity,
      ofDb(1),
      ofDb(2, IDENTITY.node),
    ),
    byOther(
      'the set for the CIDR of another host precedes that for all hosts',
      3,
      partner.identity,
      ofDb(1),
      ofDb(2, IDENTITY.node),
      ofDb(3, partner.identity),
    ),
    gets('the sets of both sides share a slot', syn, both, ofWeb(1), ofDb(2), slots(both)),
    gets(
      'a client in audit mode has a slot of its own',
      syn,
      { ...both, egressAudited: 1 },
      ofWeb(1),
      ofDb(2),
      audit(),
      slots({ ...both, egressAudited: 1 }),
    ),
    gets(
      'a server in audit mode has a slot of its own',
      syn,
      { ...both, ingressAudited: 1 },
      ofWeb(1),
      ofDb(2),
      audit(db),
      slots({ ...both, ingressAudited: 1 }),
    ),
    gets(
      'audit mode of a client without rules does not change the slot',
      syn,
      { ingress: 1 },
      ofDb(1),
      audit(),
    ),
    gets(
      'audit mode of a server without rules does not change the slot',
      syn,
      { egress: 1 },
      ofWeb(1),
      audit(db),
    ),
    caseOf(
      'a connection of the host goes to the proxy',
      [entering(db), ofHost],
      proxied(ofHost, { ingress: 1 }, 64),
      after(ofDb(1)),
    ),
    caseOf(
      'a datagram to a port with rules on requests goes to its server',
      [leaving(web), datagram],
      delivered(datagram, db),
      after(ofDb(1)),
    ),
    caseOf(
      'drops a connection with rules while there is no proxy',
      [leaving(web), syn],
      'DROP_NO_REQUEST_PROXY',
      after(ofDb(1), (rig) => rig.configure({ proxy: 0 })),
    ),
  ];

  const connect = inOrder(
    ofDb(1),
    [leaving(web), syn],
    ofProxy(syn),
    [leaving(db), synAck],
    ofProxy(synAck),
    [leaving(web), data],
    ofProxy(data),
  );
  const ofClient = packetTo(db, world.ip).tcp();
  const toClient = synAck.ip({ destination: world.ip });
  const toPort = out.ip({ destination: uplink.ip }).tcp({ destinationPort: 8080 });
  const toUnused = ofProxy(out.ip({ destination: unused.ip }));
  const error = packetTo(web, host.ip).icmp({ type: icmp.unreachable }).quoting(out);
  const reset = ofWorld.tcp({ flags: 'R', sequence: 2 ** 30 });

  const legs = [
    gets('data of the client goes to the proxy', data, { ingress: 1 }, connect),
    caseOf('data of the proxy goes to the server', ofProxy(data), delivered(data, db), after(connect)),
    caseOf('data of the server goes to the proxy', [leaving(db), answer], proxied(answer), after(connect)),
    caseOf('data of the proxy goes to the client', ofProxy(answer), delivered(answer, web), after(connect)),
    caseOf(
      'a container with the proxy’s MAC address cannot send on its leg',
      [leaving(web), sentByProxy(data)],
      'DROP_INVALID_SOURCE_MAC',
      after(connect),
    ),
    caseOf(
      'the proxy cannot send on the client’s leg in its place',
      ofProxy(data),
      'DROP_NO_CONNECTION',
      after(ofDb(1), [leaving(web), syn]),
    ),
    caseOf('the proxy sends nothing but TCP', ofProxy(datagram), 'discarded', after()),
    caseOf(
      'the proxy sends nothing that is malformed',
      ofProxy(syn.tcp({ headerLength: 16 })),
      'discarded',
      after(),
    ),
    caseOf(
      'the proxy sends only for containers',
      ofProxy(out.ip({ source: partner.ip })),
      'DROP_STALE_OR_UNROUTABLE',
      after(),
    ),
    caseOf('the proxy’s connection to the world passes the stack', ofProxy(out), 'stack', {
      ...after(),
      way: 'stack',
      events: [],
    }),
    caseOf(
      'the proxy’s connection to the world is masqueraded',
      ofProxy(out),
      masqueraded(sentByProxy(out)).tcp({ sourcePort: OUTSIDE_PORT }),
      { ...after(), way: 'direct' },
    ),
    caseOf(
      'the proxy’s connection to a port of the host is not translated again',
      ofProxy(toPort),
      'stack',
      after((rig) => publish(rig, db)),
    ),
    caseOf('the proxy gets an error for an unused address', toUnused, 'DROP_STALE_OR_UNROUTABLE', {
      ...after(),
      hasReply: true,
      becomes: icmpError(web, toUnused[1], family === 'IPv4' ? { type: 3, code: 1 } : { type: 1, code: 3 }),
    }),
    caseOf(
      'the host’s error about the proxy’s connection goes to the proxy',
      [entering(web), error],
      proxied(error, {}, 64),
      after(ofWeb(1), [leaving(web), out], ofProxy(out)),
    ),
    caseOf(
      'the server’s reply for a client outside goes to the proxy',
      [leaving(db), toClient],
      proxied(toClient),
      after(ofDb(1), [translated(db), ofClient], ofProxy(ofClient)),
    ),
    caseOf(
      'a reset of the proxy closes the client’s leg with any sequence number',
      ofProxy(reset),
      delivered(reset, web),
      {
        ...after(ofWeb(1), [leaving(web), out], ofProxy(ofWorld), [leaving(web), out.tcp({ flags: 'A' })]),
        check: (rig) => assert.ok(only(rig)[1].flags & CtFlag.CT_RESET),
      },
    ),
    caseOf(
      'a server cannot reverse a connection past the rules of its client',
      [leaving(db), synAck.tcp({ flags: 'S' })],
      'DROP_PORT_CLASH',
      after(
        rules(web.identity, INGRESS, 1, { port: 40000 }),
        [leaving(web), syn],
        [leaving(db), synAck],
        [leaving(web), data],
      ),
    ),
  ];

  const release = (rig: Rig): void => rig.maps.released.set(1, 0);
  const noSlot = (rig: Rig): unknown => rig.maps.slot.delete(keyOf({ ingress: 1 }));
  const opened = inOrder(ofDb(1), [leaving(web), syn]);
  const allowed = inOrder(ofWeb(1), [leaving(web), syn], nextPolicy, rules(LATER, EGRESS, 2), (rig) =>
    rig.place(web, { identity: LATER }),
  );
  const former = (rig: Rig): void => rig.maps.former.set(LATER, web.identity);
  const changes = [
    gets('an open connection follows new rules', data, { ingress: 2 }, opened, nextPolicy, ofDb(2), release),
    gets(
      'an open connection stays with the proxy while its rules are released',
      data,
      { ingress: 1 },
      opened,
      nextPolicy,
      release,
    ),
    gets(
      'an open connection stays with the proxy while its egress rules are released',
      data,
      { egress: 1 },
      ofWeb(1),
      [leaving(web), syn],
      nextPolicy,
      release,
    ),
    caseOf(
      'an open connection goes to its server if its rules are gone',
      [leaving(web), data],
      delivered(data, db),
      after(opened, nextPolicy),
    ),
    caseOf(
      'an open connection goes to its server if its released rules have no slot',
      [leaving(web), data],
      delivered(data, db),
      after(opened, nextPolicy, release, noSlot),
    ),
    caseOf(
      'a connection goes to a container of this host if its egress rules are gone',
      [leaving(web), data],
      delivered(data, db),
      after(ofWeb(1), [leaving(web), syn], nextPolicy),
    ),
    caseOf('a repeated SYN goes to the world if its rules are gone', [leaving(web), out], 'stack', {
      ...after(ofWeb(1), [leaving(web), out], nextPolicy),
      way: 'stack',
    }),
    caseOf(
      'an open connection stops while its slot is missing',
      [leaving(web), data],
      'DROP_NO_REQUEST_PROXY',
      after(opened, noSlot),
    ),
    gets(
      'an open connection keeps the rules of its client’s former identity',
      data,
      { egress: 1 },
      allowed,
      former,
      ofWeb(1),
    ),
    gets(
      'an open connection leaves rules that the former identity no longer has',
      data,
      { egress: 2 },
      allowed,
      former,
      ofWeb(3),
    ),
    gets(
      'an open connection follows a new identity that has no former one',
      data,
      { egress: 2 },
      allowed,
      ofWeb(1),
    ),
  ];
  runCases([...choices, ...legs, ...changes], family);
}

const web4 = CASTS[0].web;
const seen = packetTo(web4, GATEWAY[4]).ip({ id: 0 }).tcp({ sourcePort: OUTSIDE_PORT });
runCases([
  caseOf(
    'the proxy sees an IPv6 client of a container without IPv6 as its gateway',
    [arriving, publicationOf(CASTS[1]).call],
    proxied(seen, { ingress: 1 }),
    {
      ...after(rules(web4.identity, INGRESS, 1), (rig) => publish(rig, web4, '::')),
      way: 'direct',
    },
  ),
]);
