/** Tells the programs which ports Docker publishes, and for which containers (bpf/lib/bridge/published.h). */
import { isLoopbackServer } from '../../base/core/index.ts';
import type { Maps, Service, ServiceKey } from '../../bpf/index.ts';
import type { DockerPort } from '../../driver/index.ts';

const PLAIN = { flags: 0, id: 0, slots: 0, affinity: 0 };

export class PublishedPorts {
  readonly #map: Maps['published'];
  #written: string | undefined;

  constructor(map: Maps['published']) {
    this.#map = map;
  }

  write(ports: readonly DockerPort[]): void {
    const text = JSON.stringify(ports);
    if (text === this.#written) return;
    // Of the entries for a container's port, the last one stays, which must be a public one if there is any.
    const rank = ({ hostAddress }: DockerPort): number => (isLoopbackServer(hostAddress) ? 0 : 1);
    this.#map.replace(ports.toSorted((a, b) => rank(a) - rank(b)).flatMap(bothEnds));
    this.#written = text;
  }
}

function bothEnds({ protocol, hostAddress, hostPort, ...inside }: DockerPort): [ServiceKey, Service][] {
  const outside = { address: hostAddress, port: hostPort };
  return [
    [
      { ...outside, protocol },
      { ...inside, ...PLAIN },
    ],
    [
      { ...inside, protocol },
      { ...outside, ...PLAIN },
    ],
  ];
}
