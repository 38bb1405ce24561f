/**
 * Divides the traffic to an outside address among the domains that share it. The datapath counts by address, so only
 * the flows of new connections show which domains a client has used. Connections are divided as their flows are, and
 * bytes in the same proportion.
 */
import type { api } from '../../base/core/index.ts';
import type { FlowKind } from '../occurrence.ts';

/** The most combinations of client, address and port that are remembered, and the most domains of each in one count. */
const MAX_SERVERS = 4_096;
const MAX_DOMAINS = 1_000;

export type Ends = Pick<FlowKind, 'source' | 'destination' | 'protocol'>;

/** The part of some traffic that belongs to one domain. */
export interface Share {
  domain: string;
  /** Returns this domain's part of a total. The parts of all shares add up to the total. */
  of: (total: number) => number;
}

interface Server {
  /** The number of connections to each domain since the last count. */
  opened: Map<string, number>;
  /** The domain of the newest connection. */
  latest: string;
}

function serverKey({ source, destination, protocol }: Ends, verdict: api.Edge['verdict']): string {
  return `${source.containerName} ${source.ip} ${destination.ip} ${destination.port} ${protocol} ${verdict}`;
}

export class DomainShares {
  readonly #servers = new Map<string, Server>();

  /** Notes a flow if it is that of a new connection which the rules have let pass. */
  add(kind: FlowKind, verdict: api.Edge['verdict']): void {
    if (kind.type !== 'policy-verdict' || kind.dnsName !== undefined || verdict === 'denied') return;
    const domain = kind.destination.dnsNames?.[0];
    if (domain === undefined) return;
    const key = serverKey(kind, verdict);
    let server = this.#servers.get(key);
    if (server === undefined) {
      if (this.#servers.size >= MAX_SERVERS) this.#servers.delete(this.#servers.keys().next().value!);
      this.#servers.set(key, (server = { opened: new Map(), latest: domain }));
    }
    server.latest = domain;
    if (server.opened.size < MAX_DOMAINS) server.opened.set(domain, (server.opened.get(domain) ?? 0) + 1);
  }

  /**
   * Returns the shares of a count that has `opened` new connections, or none if their flows are unknown. A count without
   * new connections belongs to the domain of the newest one.
   */
  take(ends: Ends, verdict: api.Edge['verdict'], opened: number): Share[] {
    const server = ends.destination.dnsNames && this.#servers.get(serverKey(ends, verdict));
    if (server === undefined) return [];
    if (opened === 0) return [{ domain: server.latest, of: (total) => total }];
    const counts = [...server.opened];
    server.opened.clear();
    const all = counts.reduce((sum, [, count]) => sum + count, 0);
    let sum = 0;
    return counts.map(([domain, count]): Share => {
      const [from, to] = [sum, (sum += count)];
      return { domain, of: (total) => Math.ceil((total * to) / all) - Math.ceil((total * from) / all) };
    });
  }
}
