/**
 * The second listener of a slot, which ends TLS itself and so saves the hop. It cannot let a connection pass unopened, and
 * OpenSSL refuses a handshake there before any rule runs.
 */
import {
  decideRequest,
  denialsOfName,
  hasRequest,
  passesOtherProtocols,
  selectsName,
  type TlsFilter,
} from '../../../policy/index.ts';
import { isTerminatingSlot, type RequestRecord, type SiteName, type Slot, TERMINATING } from '../engine.ts';
import { withCause } from './causes.ts';

export const TERMINATING_SLOTS = Array.from({ length: TERMINATING.count }, (_, at) => TERMINATING.first + at);

/** Returns the name of the list with the certificates of a slot. */
export function slotListName(slot: number): string {
  return `slot${slot}`;
}

function namesOf({ sites = [] }: Slot): SiteName[] {
  return sites.flatMap(({ names }) => names);
}

/** Whether the slot allows only its sites, and the server name alone finds the certificate of each. */
export function canTerminate(slot: Slot): boolean {
  const { number, egress, unopenedAt } = slot;
  if (!isTerminatingSlot(number) || egress?.isAudited !== false) return false;
  const names = namesOf(slot);
  const distinct = new Set(names.flatMap(({ name, addresses }) => (addresses === undefined ? [] : name)));
  const passesNothing = unopenedAt?.length === 0 || egress.filter.layers.some((layer) => layer.length === 0);
  return passesNothing && names.length > 0 && distinct.size === names.length;
}

export function hasSite(slot: Slot, serverName: string, address: string): boolean {
  return namesOf(slot).some(({ name, addresses }) => name === serverName && addresses?.includes(address));
}

/**
 * Adds the rule or the reason that the slot's first listener would give for refusing a connection. `serverName` is
 * undefined for another protocol than TLS.
 */
export function withRefusal(
  record: RequestRecord,
  slot: Slot,
  serverName?: string,
): RequestRecord | undefined {
  const filter = slot.egress?.filter;
  if (filter?.kind !== 'tls') return record;
  if (serverName === undefined) return withOtherProtocol(record, filter);
  const isDenied = denialsOfName(filter.denied, serverName).some(({ match }) => !hasRequest(match));
  const opened = [...(slot.opened ?? []), ...namesOf(slot).map(({ name }) => name)];
  if (!isDenied && opened.some((pattern) => selectsName(pattern, serverName)))
    return withCause(record, 'site', false);
  if (!isDenied && slot.unopenedAt !== undefined) return withCause(record, 'address', false);
  return { ...record, rule: decideRequest(filter, { kind: 'tls', serverName }).rule };
}

function withOtherProtocol(record: RequestRecord, filter: TlsFilter): RequestRecord | undefined {
  if (passesOtherProtocols(filter)) return withCause(record, 'address', false);
  return withCause({ ...record, rule: filter.layers[0]?.[0]?.rule ?? 0 }, 'protocol', true);
}
