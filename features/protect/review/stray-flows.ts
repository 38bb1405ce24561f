/**
 * Recognizes the flows that a restart on one of Docker's bridges leaves behind. They need no decision, because a rule for
 * them would never match again.
 */
import { type api, UDP } from '../../../base/core/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import { containerAt } from './sighting.ts';

/** Linux gives a client a port from this one on. */
const FIRST_CLIENT_PORT = 32_768;

export class StrayFlows {
  readonly #datapath: Pick<Datapath, 'endpoints' | 'object'>;
  /** The addresses that containers on bridges have had since the agent's start. A subnet may also be that of a LAN. */
  readonly #addresses = new Set<string>();

  constructor(datapath: Pick<Datapath, 'endpoints' | 'object'>) {
    this.#datapath = datapath;
  }

  /** Call it when containers have started. */
  update(): void {
    for (const { isBridged, addresses } of this.#datapath.endpoints.list())
      for (const address of isBridged ? addresses : []) this.#addresses.add(address);
  }

  has(flow: api.Flow): boolean {
    if (!this.#addresses.has(flow.destination.ip)) return false;
    // weir sees only the address of a neighbour that is stopped.
    if (containerAt(flow.destination) === undefined) return this.#addresses.has(flow.source.ip);
    return this.#isLateReply(flow);
  }

  /** Whether a server outside still sends to a socket that the container had before its restart. */
  #isLateReply({ source, destination: { ip: address, port = 0 }, protocol }: api.Flow): boolean {
    if (protocol !== 'UDP' || port < FIRST_CLIENT_PORT || containerAt(source) !== undefined) return false;
    return this.#datapath.object.maps.published.get({ address, port, protocol: UDP }) === undefined;
  }
}
