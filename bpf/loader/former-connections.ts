/**
 * Keeps connections open across an upgrade from a version of weir that stored them differently. An upgrade copies the
 * entries of the old BPF maps into new ones, field by field under the same name (map-migration.ts). This file has the
 * corrections for the cases in which that is not enough. An `Amendment` gets the old and the new layout, and returns a
 * function that corrects one copied entry, or returns false to leave it out. That function gets the new `key` and
 * `value`, and the old value as `former`. The fields are those of `struct ct_entry` in bpf/lib/connection/conntrack.h.
 */
import { TCP } from '../../base/core/index.ts';
import type { MapLayout } from '../../base/kernel/index.ts';
import { CtFlag } from '../layout.gen.ts';
import type { Amendment } from './conversion.ts';

/** In layouts with the field `acknowledged`, two bits of `flags` record the FIN of each end. */
const [FIN_INITIATOR, FIN_RESPONDER] = [4, 8];

interface Field {
  get(bytes: Buffer): number;
  set(bytes: Buffer, value: number): void;
}

/** Returns access to a numeric field. If the layout does not have it, it is 0 and cannot be set. */
function findField(fields: MapLayout['value'], name: string): Field {
  const field = fields.find(({ path }) => path === name);
  if (field === undefined) return { get: () => 0, set: () => {} };
  return {
    get: (bytes) => bytes.readUIntLE(field.offset, field.size),
    set: (bytes, value) => void bytes.writeUIntLE(value, field.offset, field.size),
  };
}

function findFields<Name extends string>(fields: MapLayout['value'], ...names: Name[]): Record<Name, Field> {
  return Object.fromEntries(names.map((name) => [name, findField(fields, name)])) as Record<Name, Field>;
}

/**
 * Adjusts an entry of the connection table, weir_ct. The programs delete an ended connection only if it has a "ticket"
 * in an eviction queue (bpf/lib/connection/table.h), and the new queues start empty. `serial` 0 means that the entry
 * has no ticket, and `stamp` 0 sends its next packet to the slow path, which issues one.
 */
export const amendConnection: Amendment = (from, to) => {
  const { serial, stamp } = findFields(to.value, 'serial', 'stamp');
  const splitState = from.value.some(({ path }) => path === 'acknowledged')
    ? convertOldState(from, to)
    : undefined;
  return (entry) => {
    serial.set(entry.value, 0);
    stamp.set(entry.value, 0);
    return splitState?.(entry) ?? true;
  };
};

/**
 * Converts an entry from the old layout that has the field `acknowledged`. There, two bits of `flags` recorded the
 * FINs, which now have a field each. And `expected` held one of three numbers that now have a field each:
 * - TCP with `acknowledged` set: the sequence number against which resets are checked. It stays in `expected`.
 * - Other TCP: the number that acknowledges the server's SYN-ACK, now `handshake`.
 * - Other protocols: the time of the last reply, now `replied_at`.
 */
const convertOldState: Amendment = (from, to) => {
  const old = findFields(from.value, 'flags', 'acknowledged', 'answered', 'expected');
  const state = findFields(to.value, 'flags', 'answered', 'initiator_closed', 'responder_closed');
  const numbers = findFields(to.value, 'expected', 'handshake', 'replied_at');
  const protocol = findField(to.key, 'protocol');
  return ({ key, value, former }) => {
    const flags = old.flags.get(former);
    const isTcp = protocol.get(key) === TCP;
    const isAcknowledged = isTcp && old.acknowledged.get(former) !== 0;
    const isAnswered =
      old.answered.get(former) !== 0 || (isAcknowledged && (flags & CtFlag.CT_REPLIED) !== 0);
    state.flags.set(value, flags & ~(FIN_INITIATOR | FIN_RESPONDER));
    state.initiator_closed.set(value, Number((flags & FIN_INITIATOR) !== 0));
    state.responder_closed.set(value, Number((flags & FIN_RESPONDER) !== 0));
    state.answered.set(value, Number(isAnswered));
    if (isAcknowledged) return true;
    numbers.expected.set(value, 0);
    (isTcp ? numbers.handshake : numbers.replied_at).set(value, old.expected.get(former));
    return true;
  };
};

/**
 * Selects the entries of the old weir_balance that now belong in weir_affinity. With session affinity, all connections
 * of a client go to the same backend of a service. Former versions stored that backend in weir_balance, among those of
 * single connections, under the client port 0.
 */
export const selectAffinity: Amendment = (_, to) => {
  const port = findField(to.key, 'remote_port');
  return ({ key }) => port.get(key) === 0;
};
