/** The links of a host with Docker's bridges, and Docker's records of them, without a kernel. */
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { Link, Netlink } from '../../base/kernel/index.ts';
import type { BridgeEndpoint, DockerBridge } from '../../driver/index.ts';

export const BRIDGE: DockerBridge = {
  id: 'shop-id',
  name: 'shop',
  device: 'br-shop',
  internal: false,
  prefixes: ['172.18.0.1/16'],
  options: {},
};
export const GATEWAY_MAC = '02:00:00:00:00:01';

/** Returns the name of the port with this index. */
export function portName(index: number): string {
  return `veth${String(index).padStart(7, '0')}`;
}

/** Returns Docker's record of the endpoint behind the port with this index. */
export function endpointAt(index: number, change: Partial<BridgeEndpoint> = {}): BridgeEndpoint {
  return {
    id: `endpoint-${index}`,
    bridge: BRIDGE,
    addresses: { ipv4: `172.18.0.${index}` },
    mac: '',
    peerName: `peer${index}`,
    sandbox: `sandbox-${index}`,
    containerId: `container-${index}`,
    name: `web${index}`,
    ports: [],
    options: {},
    ...change,
  };
}

/** It begins with two bridges: that of `BRIDGE` has the index 1, and one that is not Docker's has 2. */
export class HostLinks {
  readonly links = new Map<number, Link>();
  readonly netlink = sketchOf<Netlink>({
    links: () => [...this.links.values()],
    link: (key) => [...this.links.values()].find(({ name, index }) => key === name || key === index),
    setGroup: (index, group) => void Object.assign(this.links.get(index)!, { group }),
    neighbours: () => [],
  });

  constructor() {
    this.add({ index: 1, name: BRIDGE.device, kind: 'bridge', mac: GATEWAY_MAC });
    this.add({ index: 2, name: 'lxcbr0', kind: 'bridge', mac: '02:00:00:00:00:02' });
  }

  add(link: Partial<Link> & { index: number }): void {
    this.links.set(link.index, sketchOf<Link>({ kind: 'veth', group: 0, mtu: 1500, ...link }));
  }

  /** Adds a port whose other end is still on the host. */
  addPort(index: number, change: Partial<Link> = {}): void {
    this.add({ index, name: portName(index), master: 1, peerIndex: 100 + index, ...change });
    this.add({ index: 100 + index, name: `peer${index}` });
  }
}
