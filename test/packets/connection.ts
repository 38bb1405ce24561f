/**
 * Connections for tests: web is the client and db the server. Contains their packets, and functions to check the
 * connection entry.
 */
import assert from 'node:assert/strict';
import { CtFlag } from '../../bpf/index.ts';
import type { CtEntry, CtKey } from '../../bpf/index.ts';
import type { Cast, Role } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { delivered, fieldsOf, leaving, packetFrom, pass } from './case.ts';
import type { Case } from './case.ts';
import { selecting } from './policy-entries.ts';
import { tick } from './rig.ts';
import type { Rig } from './rig.ts';

export const TCP = 6;
/** Events of a packet that the destination's policy allows for its port, or denies. */
export const ALLOWED_BY_PORT = [
  'verdict egress allow rule 0 L3-Only',
  'verdict ingress allow rule 1 L3-L4',
  'trace TO_ENDPOINT egress',
];
export const DENIED = [
  'verdict egress allow rule 0 L3-Only',
  'verdict ingress deny 133 rule 0 none',
  'drop 133 ingress',
];

/** Returns the only connection. */
export function only(rig: Rig): [CtKey, CtEntry] {
  const entries = [...rig.maps.ct.entries()];
  assert.equal(entries.length, 1, `${entries.length} connections where there should be one`);
  return entries[0] as [CtKey, CtEntry];
}

/** Changes the only connection. */
export function alter(rig: Rig, change: Partial<CtEntry>): void {
  const [key, entry] = only(rig);
  rig.maps.ct.set(key, { ...entry, ...change });
}

/** Makes the connection expire. */
export function expire(rig: Rig): void {
  alter(rig, { expires: tick() - 1, stamp: 0 });
}

/** Checks the timeout of the only connection. A packet has set it at some time since the reset. */
export function lives(rig: Rig, ticks: number): void {
  const [, { expires }] = only(rig);
  const setAt = expires - ticks;
  assert.ok(
    setAt >= rig.resetAt - 1 && setAt <= tick() + 1,
    `expires in ${expires - tick()} ticks, not ${ticks}`,
  );
}

/** Returns a check for fields of the only connection. */
export function entryHas(fields: Partial<CtEntry>): (rig: Rig) => void {
  return (rig) => assert.deepEqual(fieldsOf(only(rig)[1], fields), fields);
}

export function flagsAre(rig: Rig, flags: number): void {
  assert.equal(only(rig)[1].flags & ~CtFlag.CT_INITIATOR_HIGH, flags);
}

type Sending = Partial<Case> & { packet: Packet };

/** A case whose packet is forwarded, unless `more` has another verdict. */
function sending([from, to]: [Role, Role], name: string, more: Sending): Case {
  const passing = { verdict: 'redirect', becomes: delivered(more.packet, to) } as const;
  return {
    name,
    where: leaving(from),
    ...(more.verdict === undefined ? passing : { verdict: more.verdict }),
    ...more,
  };
}

export function connectionOf({ db, web }: Cast) {
  const syn = packetFrom(web, db.ip).tcp({ sourcePort: 40000, destinationPort: 80 });
  const reply = packetFrom(db, web.ip).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' });
  /** Policy that allows web to connect to port 80 of db, and denies db all egress. */
  const oneWay = selecting(db.identity, 'ingress', [{ peer: web.identity, protocol: TCP, port: 80 }]).filter(
    (entry) => entry.subject !== db.identity || entry.direction !== 'egress',
  );
  return {
    syn,
    ack: syn.tcp({ flags: 'A' }),
    reply,
    data: reply.tcp({ flags: 'PA' }).payload('hello'),
    request: packetFrom(web, db.ip).udp({ destinationPort: 53 }),
    response: packetFrom(db, web.ip).udp({ sourcePort: 53, destinationPort: 40000 }),
    oneWay,
    /** Policy that denies all ingress to db. */
    denied: selecting(db.identity, 'ingress', []),
    /** web has connected to db under `oneWay`. */
    connected(rig: Rig): void {
      rig.policy(oneWay);
      pass(rig, leaving(web), syn);
      pass(rig, leaving(db), reply);
    },
    toDb: (name: string, more: Sending): Case => sending([web, db], name, more),
    toWeb: (name: string, more: Sending): Case => sending([db, web], name, more),
  };
}
