/**
 * When `weir policy trace` finds a connection denied, this file tells the user how to allow it. Containers can have
 * their rules in the Docker labels `weir.ingress` and `weir.egress`, as a list of "entries" such as `web:80`. The
 * advice is the entry to add.
 *
 * The entry is the one that the map of `weir ui` advises for a denied flow. An entry does not help against every denial: a
 * deny rule, a network's option or an internal network overrides it. So the connection is traced again with the entry in
 * the label, and the entry is shown only if that side then allows the connection.
 *
 * For example, `api` has `weir.ingress=web:80`, and `guest` is denied on 80/TCP. The second trace gives `api` the label
 * `web:80, guest:80/tcp`. That allows the ingress, so the advice is to add `guest:80/tcp`.
 */
import type { api } from '../../../base/core/index.ts';
// past the index: it does not export the advice, which the map and the commands also import directly
import { findAllowance } from '../../../policy/advice/allowance.ts';
import { hostEntity, isContainer, labelValues } from '../../../policy/advice/peers.ts';
import {
  type CompiledPolicy,
  DeclaredRules,
  type Direction,
  type PolicyContext,
  STACK_LABEL,
  trace,
  type TraceQuery,
  withRules,
} from '../../../policy/index.ts';
import { partyAddress } from '../firewall/host-ports.ts';
import type { Trace } from '../result.ts';

/** A traced connection, with the names of those ends that are containers of this host. */
export interface TracedConnection {
  policy: CompiledPolicy;
  context: PolicyContext;
  query: TraceQuery;
  names: { source?: string | undefined; destination?: string | undefined };
}

/** Returns the result with a line in `advice` for each denying side that one more entry in its label would allow. */
export function withAdvice(connection: TracedConnection, result: Trace): Trace {
  const denying = (['egress', 'ingress'] as const).filter((side) =>
    ['denied', 'audited'].includes(result[side]),
  );
  const advice = denying.flatMap((side) => adviceLine(connection, side) ?? []);
  return advice.length === 0 ? result : { ...result, advice };
}

function adviceLine(connection: TracedConnection, direction: Direction): string | undefined {
  const flow = toFlow(connection, direction);
  const entry = flow && findAllowance(flow, direction).item;
  if (entry === undefined || !isAllowedWith(connection, direction, entry)) return undefined;
  const end = direction === 'egress' ? 'source' : 'destination';
  return `To allow the ${direction}, add to the label weir.${direction} of ${connection.names[end] ?? `the ${end}`}: ${entry}`;
}

/**
 * Returns whether a side allows the connection once its label has the entry. Returns false for a container without that
 * label, because a first label would deny everything else.
 */
function isAllowedWith(connection: TracedConnection, direction: Direction, entry: string): boolean {
  const { policy, context, query, names } = connection;
  const [own, other] =
    direction === 'egress' ? (['source', 'destination'] as const) : (['destination', 'source'] as const);
  const key = `container:weir.${direction}`;
  const [present] = labelValues(query[own], key);
  if (present === undefined) return false;
  const extended = `${key}=${present.trim() === 'none' ? entry : `${present}\n${entry}`}`;
  const stack = query[own].filter((label) => label.startsWith(`${STACK_LABEL}=`));
  const rules = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) }).of([extended, ...stack]);
  // An identity gets the name of its container only when a rule uses that name, as the new entry may.
  const name = names[other] === undefined ? [] : [`weir:name=${names[other]}`];
  const changed = {
    ...query,
    [own]: query[own].map((label) => (label.startsWith(`${key}=`) ? extended : label)),
    [other]: [...query[other], ...name],
  };
  return trace(withRules(policy, rules), changed, context)[direction] === 'allowed';
}

/** Returns the flow that the denial would cause. Returns undefined unless the trace is for one port and known peers. */
function toFlow({ query, names }: TracedConnection, direction: Direction): api.Flow | undefined {
  const { dports, request } = query;
  const [dport] = dports;
  if (dport === undefined || dports.length > 1 || dport.protocol.startsWith('ICMP')) return undefined;
  // For other requests, an entry without their details would allow much more than was traced.
  if (request !== undefined && (request.kind !== 'http' || request.body !== undefined)) return undefined;
  const source = toFlowPeer(query.source, names.source);
  const destination = toFlowPeer(query.destination, names.destination);
  if (source === undefined || destination === undefined) return undefined;
  return {
    ...UNUSED_FIELDS,
    direction,
    source,
    destination: { ...destination, port: dport.port },
    protocol: dport.protocol === 'ANY' ? 'TCP' : dport.protocol,
    ...(request && { request: { kind: 'http', method: request.method, path: request.path, host: '' } }),
  };
}

/** The fields of a flow on which the advice does not depend. */
const UNUSED_FIELDS = {
  time: '',
  type: 'drop',
  verdict: 'dropped',
  reason: '',
  reasonCode: 0,
  ctState: 'new',
  rule: 0,
  ruleLabels: [],
  policyRevision: 0,
  length: 0,
  interface: '',
  summary: '',
} satisfies Partial<api.Flow>;

/** Returns undefined for a peer that no narrow entry names, such as the world or a range of addresses. */
function toFlowPeer(given: readonly string[], containerName: string | undefined): api.FlowPeer | undefined {
  const labels = [...given];
  const dnsNames = labels.flatMap((label) => /^fqdn:(.+)/.exec(label)?.[1] ?? []);
  const ip = partyAddress({ labels }) ?? '';
  const peer = { ip, identity: 0, labels, dnsNames, ...(containerName !== undefined && { containerName }) };
  return isContainer(peer) || hostEntity(peer) !== undefined || ip !== '' || dnsNames.length > 0
    ? peer
    : undefined;
}
