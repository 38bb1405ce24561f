/**
 * Turns the DNS queries of containers into flows, without looking up the names and labels of client and server again
 * for each query.
 *
 * What it builds and caches is the flow's "kind": everything except the time and the source port (../occurrence.ts).
 * For example, if a container resolves `db` a hundred times with the same answer, all these flows share one kind. The
 * names are looked up once for each "batch": the events that the agent reads in one go, during which no container
 * changes.
 */
import { type api, pairText } from '../../base/core/index.ts';
import { CtState } from '../../bpf/index.ts';
import type { DnsEvent, EventEnds } from '../event.ts';
import { encryptionField, endsAt, type FlowNames, toFlowPeer } from '../flow.ts';
import type { FlowKind } from '../occurrence.ts';
import { protocolName } from '../protocol.ts';
import { RecentKinds } from './recent-kinds.ts';
import { hasSameEnds, isSameList } from './same-kind.ts';

/** The most kinds with different answers that are cached. Then the cache is cleared. */
const MAX_ANSWERS = 2_048;

interface Query extends EventEnds {
  event: DnsEvent;
}

/** Looks up the names of a client and its server once for each batch. Queries with the same answer share their kind. */
export class QueryKinds {
  readonly #names: FlowNames;
  /** The kinds by client and server. Each has the answer of the query for which it was built. */
  readonly #byClientAndServer: RecentKinds<Query>;
  /** Copies of those kinds with other answers, by query type, client and name. */
  readonly #copies = new Map<string, { original: FlowKind; kind: FlowKind }>();

  constructor(names: FlowNames, describe: (event: DnsEvent) => FlowKind) {
    this.#names = names;
    this.#byClientAndServer = new RecentKinds({
      hash: ({ event }) => event.protocol,
      isSame: (a, b) => hasSameEnds(a, b) && a.event.protocol === b.event.protocol,
      describe: ({ event }) => describe(event),
    });
  }

  kindOf(event: DnsEvent): FlowKind {
    const { client, server, dns } = event;
    // This answer gives the server's own address a name, so the cached names are stale.
    if (dns.addresses.includes(server.address)) this.#byClientAndServer.endBatch();
    const original = this.#byClientAndServer.kindOf(
      Object.assign(endsAt(client, server, this.#names), { event }),
    );
    const key = pairText(pairText(dns.type, client.address), dns.query);
    const copy = this.#copies.get(key);
    if (copy?.original === original && isSameAnswer(copy.kind.dns, dns)) return copy.kind;
    if (this.#copies.size >= MAX_ANSWERS) this.#copies.clear();
    const kind = { ...original, dns };
    this.#copies.set(key, { original, kind });
    return kind;
  }
}

function isSameAnswer(a: api.FlowDns | undefined, b: api.FlowDns): boolean {
  return a !== undefined && a.rcode === b.rcode && a.ttl === b.ttl && isSameList(a.addresses, b.addresses);
}

/**
 * Turns a DNS query with its answer into the kind of a flow. `revision` is the policy's. There is no packet, so the
 * fields of one are empty: `service: '::'` means none, and `rule: 0` no rule.
 */
export function dnsKind(event: DnsEvent, revision: number, names: FlowNames): FlowKind {
  const { client, server, protocol, dns } = event;
  const packet = {
    ...endsAt(client, server, names),
    protocol,
    ctState: CtState.CT_ESTABLISHED,
    service: '::',
  };
  const destination = toFlowPeer(packet, 'destination', names);
  return {
    type: 'dns',
    verdict: 'allowed',
    reason: 'DNS',
    reasonCode: 0,
    direction: 'egress',
    source: toFlowPeer(packet, 'source', names),
    destination,
    ...encryptionField([destination], names),
    protocol: protocolName(protocol),
    dns,
    ctState: 'established',
    rule: 0,
    ruleLabels: [],
    policyRevision: revision,
    length: 0,
    interface: '',
  };
}
