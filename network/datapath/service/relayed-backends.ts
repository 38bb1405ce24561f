/**
 * A service's port can be published on one host while its backend, the container that serves it, runs on another. The
 * first host then "relays" the client: it forwards the client's packets to the backend's host. There, the BPF programs
 * accept relayed packets only for the backends in the map `relayed`, so that they reach no unpublished port
 * (bpf/lib/service/relayed.h). This file writes that map.
 *
 * Several services can have the same backend, so it counts the uses of each. An entry also says whether one of these
 * services has a floating address, so that a connection may continue through another host.
 */
import { RelayedFlag } from '../../../bpf/index.ts';
import type { Maps, ServiceKey } from '../../../bpf/index.ts';

/** The backends of one port of a service. */
export interface Relayed {
  keys: readonly ServiceKey[];
  isFloating: boolean;
}

export class RelayedBackends {
  readonly #map: Maps['relayed'];
  /** For each backend, one element for each service port that uses it: whether that port has a floating address. */
  readonly #uses = new Map<string, boolean[]>();

  constructor(map: Maps['relayed']) {
    this.#map = map;
  }

  /** Adds the backends of a service port. If it throws, they count as added. */
  add({ keys, isFloating }: Relayed): void {
    this.#change(keys, (uses) => [...uses, isFloating]);
  }

  /** Reverts `add`. Backends that another service port has stay. */
  remove({ keys, isFloating }: Relayed): void {
    this.#change(keys, (uses) => uses.filter((_, at) => at !== uses.indexOf(isFloating)));
  }

  /** Deletes what an earlier process left and nothing has added since. */
  sweep(): void {
    const keys = [...this.#map.entries()].map(([key]) => key);
    this.#map.deleteAll(keys.filter((key) => !this.#uses.has(serviceKeyText(key))));
  }

  #change(keys: readonly ServiceKey[], next: (uses: boolean[]) => boolean[]): void {
    const changes = keys.flatMap((key): [ServiceKey, number][] => {
      const before = this.#uses.get(serviceKeyText(key)) ?? [];
      const uses = next(before);
      if (uses.length === 0) this.#uses.delete(serviceKeyText(key));
      else this.#uses.set(serviceKeyText(key), uses);
      return relayFlags(uses) === relayFlags(before) ? [] : [[key, relayFlags(uses)]];
    });
    this.#map.deleteAll(changes.flatMap(([key, flags]) => (flags === 0 ? [key] : [])));
    this.#map.setAll(changes.filter(([, flags]) => flags !== 0));
  }
}

function relayFlags(uses: readonly boolean[]): number {
  if (uses.length === 0) return 0;
  return RelayedFlag.RELAYED_PUBLISHED | (uses.includes(true) ? RelayedFlag.RELAYED_FLOATING : 0);
}

export function serviceKeyText({ address, port, protocol }: ServiceKey): string {
  return `${address} ${port} ${protocol}`;
}
