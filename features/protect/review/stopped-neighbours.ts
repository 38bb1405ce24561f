/**
 * Recognizes a flow to a container on a bridge that is restarting or gone. weir then sees only an address, and a rule for it
 * would never match. The subnet cannot tell, because a bridge may be part of a LAN.
 */
import type { api } from '../../../base/core/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import { containerAt } from './sighting.ts';

export class StoppedNeighbours {
  readonly #endpoints: Pick<Datapath['endpoints'], 'list'>;
  /** The addresses that containers on bridges have had since the agent's start. Docker uses them again and again. */
  readonly #addresses = new Set<string>();

  constructor(endpoints: Pick<Datapath['endpoints'], 'list'>) {
    this.#endpoints = endpoints;
  }

  /** Call it when containers have started. */
  update(): void {
    for (const { isBridged, addresses } of this.#endpoints.list())
      for (const address of isBridged ? addresses : []) this.#addresses.add(address);
  }

  has({ source, destination }: api.Flow): boolean {
    return (
      this.#addresses.has(source.ip) &&
      this.#addresses.has(destination.ip) &&
      containerAt(destination) === undefined
    );
  }
}
