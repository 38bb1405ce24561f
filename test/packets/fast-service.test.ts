/** Connections to a service with a backend on this host use the fast path, with the results of the slow path. */
import assert from 'node:assert/strict';
import type { CtEntry } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { balance, serviceAddress } from './balanced.ts';
import { delivered, leaving, packetFrom, pass, runCases } from './case.ts';
import type { Case } from './case.ts';
import { selecting } from './policy-entries.ts';
import { TCP } from './published.ts';
import type { Rig } from './rig.ts';

function connection(rig: Rig): CtEntry {
  const [[, entry] = []] = [...rig.maps.ct.entries()];
  assert.ok(entry);
  return entry;
}

function keepsBackendAsLongAsConnection(rig: Rig): void {
  const choices = Array.from(rig.maps.balance.entries(), ([, { expires }]) => expires);
  assert.deepEqual(choices, [connection(rig).expires]);
}

for (const cast of CASTS) {
  const { family, client, web, db } = cast;
  const address = serviceAddress(cast);
  const backend = { address: db.ip, port: 8080 };
  const syn = packetFrom(web, address).tcp({ sourcePort: 40000, destinationPort: 80 });
  const ack = syn.tcp({ flags: 'A' }).payload('data');
  const reply = packetFrom(db, web.ip).tcp({ sourcePort: 8080, destinationPort: 40000, flags: 'SA' });
  const direct = (packet: Packet): Packet => packet.ip({ destination: db.ip }).tcp({ destinationPort: 8080 });
  const outside = (packet: Packet, ttl?: number): Packet =>
    delivered(packet.ip({ source: address }).tcp({ sourcePort: 80 }), web, ttl);

  function opened(rig: Rig): void {
    balance(rig, cast, [backend]);
    pass(rig, leaving(web), syn);
  }

  function connected(rig: Rig): void {
    opened(rig);
    pass(rig, leaving(db), reply);
    pass(rig, leaving(web), ack);
  }

  /** The client's next segment after a change. */
  const after = (name: string, change: (rig: Rig) => unknown, verdict: Case['verdict']): Case => ({
    name,
    where: leaving(web),
    given: (rig) => {
      connected(rig);
      change(rig);
    },
    packet: ack,
    verdict,
  });
  const midway = { where: leaving(web), given: connected };
  /** Puts both containers on one link. */
  const neighbours = (rig: Rig): void => {
    rig.place(db, { network: web.network });
    opened(rig);
  };

  runCases(
    [
      {
        name: 'the first reply of a backend gets the address of the service, and stores the choice',
        where: leaving(db),
        given: opened,
        packet: reply,
        verdict: 'redirect',
        becomes: outside(reply),
        events: ['trace TO_ENDPOINT egress'],
        check: keepsBackendAsLongAsConnection,
      },
      {
        name: 'a backend on the link of its client replies with its TTL',
        where: leaving(db),
        given: neighbours,
        packet: reply,
        verdict: 'redirect',
        becomes: outside(reply, 64),
      },
      {
        name: 'a service counts as a hop for a client on the link of its backend',
        where: leaving(web),
        given: (rig) => {
          neighbours(rig);
          pass(rig, leaving(db), reply);
        },
        packet: ack,
        verdict: 'redirect',
        becomes: delivered(direct(ack), db),
      },
      {
        ...midway,
        name: 'a connection to a service has both ends for the fast path',
        packet: ack,
        verdict: 'redirect',
        becomes: delivered(direct(ack), db),
        events: [],
        check: (rig) => {
          const { low, high } = connection(rig);
          const devices = [rig.ifindex(web.name), rig.ifindex(db.name)];
          assert.deepEqual(new Set([low.ifindex, high.ifindex]), new Set(devices));
          keepsBackendAsLongAsConnection(rig);
        },
      },
      {
        ...midway,
        name: 'the trace of a reset names the service',
        packet: syn.tcp({ flags: 'RA' }),
        verdict: 'redirect',
        becomes: delivered(direct(syn.tcp({ flags: 'RA' })), db),
        check: (rig, { events }) => {
          const ends = events.map(({ service, destination }) => [service, destination]);
          assert.deepEqual(ends, [[address, db.ip]]);
          keepsBackendAsLongAsConnection(rig);
        },
      },
      {
        ...midway,
        name: 'a segment to the backend’s own address does not use the connection through the service',
        packet: direct(ack),
        verdict: 'DROP_PORT_CLASH',
      },
      {
        ...midway,
        name: 'another container cannot use a connection to a service',
        where: leaving(client),
        packet: ack,
        verdict: 'DROP_INVALID_SOURCE_MAC',
      },
      after(
        'a new policy applies to the next segment to a service',
        (rig) => rig.policy(selecting(db.identity, 'ingress', []), 8),
        'DROP_POLICY',
      ),
      after(
        'the next segment to a removed port of a service is dropped',
        (rig) => rig.maps.service.delete({ address, port: 80, protocol: TCP }),
        'DROP_NO_BACKEND',
      ),
    ],
    family,
  );
}
