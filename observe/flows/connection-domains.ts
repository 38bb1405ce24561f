/**
 * Finds the "domain" of a connection to an outside address: the name that its container had last resolved to that
 * address when the connection began. Many names can share an address, and the container may have resolved further ones
 * by the time that the agent reads the event, or that the datapath reports a later packet of the connection.
 */
import { CtState } from '../../bpf/index.ts';
import type { FlowEvent } from '../event.ts';
import type { ResolvedNames } from './resolved-names.ts';

/** The number of connections in each of the two generations that are remembered. */
const GENERATION = 4_096;

export class ConnectionDomains {
  readonly #resolved: ResolvedNames;
  readonly #containerOf: (endpoint: number) => string | undefined;
  /** The domains of the latest connections. Dropping a whole generation is cheaper than evicting single entries. */
  #newer = new Map<string, string>();
  #older = new Map<string, string>();

  constructor(resolved: ResolvedNames, containerOf: (endpoint: number) => string | undefined) {
    this.#resolved = resolved;
    this.#containerOf = containerOf;
  }

  /** Returns the domain of a packet's connection. If its start is unknown, the time of the packet counts. */
  domainOf(event: FlowEvent): string | undefined {
    const { source, sourcePort, destination, destinationPort, protocol, ctState } = event;
    const isReply = ctState === CtState.CT_REPLY;
    const container = this.#containerOf(isReply ? event.destinationEndpoint : event.sourceEndpoint);
    if (container === undefined) return undefined;
    const domain = this.#resolved.nameAt(container, isReply ? source : destination, event.time);
    if (domain === undefined) return undefined;
    const key = isReply
      ? `${protocol} ${destination} ${destinationPort} ${source} ${sourcePort}`
      : `${protocol} ${source} ${sourcePort} ${destination} ${destinationPort}`;
    if (ctState !== CtState.CT_NEW) return this.#newer.get(key) ?? this.#older.get(key) ?? domain;
    if (this.#newer.size >= GENERATION) [this.#older, this.#newer] = [this.#newer, new Map()];
    this.#newer.set(key, domain);
    return domain;
  }
}
