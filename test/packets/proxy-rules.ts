/** Sets up rules on requests and their slots for packet tests. */
import type { RequestEntry, SlotKey } from '../../bpf/index.ts';
import type { Packet } from '../support/packet.ts';
import { inOrder, type Step, type Where } from './case.ts';
import { allowingAll, PEER_ANY } from './policy-entries.ts';
import { withSlot } from './proxy-frame.ts';
import { TCP } from './published.ts';
import type { Rig } from './rig.ts';
import { onePort } from './translation.ts';

export const [INGRESS, EGRESS] = [1, 2];
/** The identity of `web` after an allow. */
export const LATER = 2001;
export const fromProxy: Where = { program: 'from_l7', device: 'bridge' };

/** The slot for sets 1 to 9 has the digits of both. Audit mode adds 0x100 for egress, and 0x200 for ingress. */
function slotOf({ egress, ingress, egressAudited, ingressAudited }: SlotKey): number {
  return (ingressAudited << 9) | (egressAudited << 8) | (egress << 4) | ingress;
}

export const keyOf = (sets: Partial<SlotKey>): SlotKey => ({
  egress: 0,
  ingress: 0,
  egressAudited: 0,
  ingressAudited: 0,
  ...sets,
});
export const slots =
  (...all: Partial<SlotKey>[]) =>
  (rig: Rig): void => {
    for (const sets of all) rig.maps.slot.set(keyOf(sets), slotOf(keyOf(sets)));
  };

/** Gives an identity rules on requests for port 80. */
export const rules =
  (subject: number, direction: number, sets: number | RequestEntry, { peer = PEER_ANY, port = 80 } = {}) =>
  (rig: Rig): void => {
    const { generation } = rig;
    const key = { prefixLength: 128, generation, subject, peer, direction, protocol: TCP, port };
    rig.maps.request.set(key, typeof sets === 'number' ? { far: sets, near: sets, group: 0 } : sets);
  };

/** Begins a generation that allows everything, and has no rules on requests. */
export function nextPolicy(rig: Rig): void {
  rig.policy([...allowingAll(), { subject: LATER, peer: PEER_ANY, direction: 'egress' }], rig.generation + 1);
}

function start(rig: Rig): void {
  nextPolicy(rig);
  onePort(rig);
  rig.configure({ proxy: rig.ifindex(fromProxy.device) });
  slots({ ingress: 1 }, { ingress: 2 }, { ingress: 3 }, { egress: 1 }, { egress: 2 })(rig);
}

export const after = (...steps: Step[]) => ({ given: inOrder(start, ...steps) });

/** Returns a packet as the proxy receives it. */
export function proxied(packet: Packet, sets: Partial<SlotKey> = {}, ttl = 63): Packet {
  return withSlot(packet, slotOf(keyOf(sets))).ip({ ttl });
}
