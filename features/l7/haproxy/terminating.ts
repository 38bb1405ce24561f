/**
 * A shortcut in HAProxy for containers whose TLS connections are all intercepted (decrypted to check the requests or
 * add a secret), as is common in a sandbox.
 *
 * The connections of a slot normally arrive at a listener that only reads the server name. That listener refuses the
 * connection, passes it through unchanged, or forwards it to an internal listener that decrypts it. Forwarding costs
 * time, so some slots also have a "terminating" listener, which decrypts at once. It cannot pass a connection through,
 * so `canTerminate` decides whether a slot may use it.
 *
 * The terminating listener has certificates only for the intercepted names. OpenSSL refuses a handshake for any other
 * name before HAProxy looks at the rules, so HAProxy's log does not say which rule is responsible. `withRefusal` works
 * that out, so that the connection's record in `weir observe` has the same explanation with either listener.
 */
import {
  decideRequest,
  denialsOfName,
  hasRequest,
  otherProtocolRule,
  selectsName,
  type TlsFilter,
} from '../../../policy/index.ts';
import {
  isTerminatingSlot,
  type RequestRecord,
  type InterceptedName,
  type Slot,
  TERMINATING,
} from '../engine.ts';
import { withCause } from './causes.ts';

/** The numbers of the slots that have a terminating listener. */
export const TERMINATING_SLOTS = Array.from({ length: TERMINATING.count }, (_, at) => TERMINATING.first + at);

/** Returns the name of the list with the certificates of a slot's terminating listener. */
export function slotListName(slot: number): string {
  return `slot${slot}`;
}

/** Returns the names and patterns that a slot can decrypt now. `sites` has them in groups with the same rules. */
function namesWithCertificate({ sites = [] }: Slot): InterceptedName[] {
  return sites.flatMap(({ names }) => names);
}

/**
 * Returns whether new connections of a slot may go to its terminating listener: no connection has to pass through
 * unchanged, and the server name alone identifies each certificate.
 */
export function canTerminate(slot: Slot): boolean {
  const { number, egress, passthroughTo } = slot;
  // The client needs enforced egress rules: in audit mode, a connection that the rules deny must pass through.
  if (!isTerminatingSlot(number) || egress?.isAudited !== false) return false;
  const names = namesWithCertificate(slot);
  // A pattern has no `addresses`. So this set is smaller than `names` if there is a pattern, or a name occurs twice.
  const exactNames = new Set(names.flatMap(({ name, addresses }) => (addresses === undefined ? [] : name)));
  // `passthroughTo`, if set, has the only addresses that may be reached without interception. Each layer lists the names
  // that one source of rules lets pass through, and a connection needs a match in all layers.
  const passesNothingThrough =
    passthroughTo?.length === 0 || egress.filter.layers.some((layer) => layer.length === 0);
  return passesNothingThrough && names.length > 0 && exactNames.size === names.length;
}

/** Returns whether the slot intercepts this name, and the name has resolved to this address. */
export function isInterceptedAt(slot: Slot, serverName: string, address: string): boolean {
  return namesWithCertificate(slot).some(
    ({ name, addresses }) => name === serverName && addresses?.includes(address),
  );
}

/**
 * Explains a connection that the terminating listener has refused: returns its record with the rule or the reason that
 * the slot's normal listener would have logged. `serverName` is undefined if the connection is not TLS.
 */
export function withRefusal(
  record: RequestRecord,
  slot: Slot,
  serverName?: string,
): RequestRecord | undefined {
  const filter = slot.egress?.filter;
  if (filter?.kind !== 'tls') return record;
  if (serverName === undefined) return withOtherProtocol(record, filter);
  // Whether `weir.egress-deny` denies the whole name, and not just some requests to it.
  const isDenied = denialsOfName(filter.denied, serverName).some(({ match }) => !hasRequest(match));
  // `slot.intercepted` has the patterns that must be intercepted, including those that have no certificate now.
  const intercepted = [...(slot.intercepted ?? []), ...namesWithCertificate(slot).map(({ name }) => name)];
  if (!isDenied && intercepted.some((pattern) => selectsName(pattern, serverName)))
    return withReason(record, 'site');
  if (!isDenied && slot.passthroughTo !== undefined) return withReason(record, 'address');
  return { ...record, rule: decideRequest(filter, { kind: 'tls', serverName }).rule };
}

/** Explains a refused connection that is not TLS. If the rules allow other protocols, its address was the reason. */
function withOtherProtocol(record: RequestRecord, filter: TlsFilter): RequestRecord | undefined {
  const rule = otherProtocolRule(filter);
  if (rule === undefined) return withReason(record, 'address');
  const isDecidedByRule = true;
  return withCause({ ...record, rule }, 'protocol', isDecidedByRule);
}

/**
 * Adds the reason for a refusal that no rule has decided; causes.ts has the texts.
 * - `site`: the name must be intercepted, but has not resolved to this address, or has no usable certificate.
 * - `address`: the address may not be reached without interception.
 */
function withReason(record: RequestRecord, cause: 'site' | 'address'): RequestRecord {
  return withCause(record, cause, false);
}
