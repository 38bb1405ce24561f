/** Services with several backends for tests. */
import { IpcacheFlag, ServiceFlag } from '../../bpf/index.ts';
import type { ServiceKey } from '../../bpf/index.ts';
import type { Cast } from '../support/cast.ts';
import { is6 } from '../support/packet.ts';
import { TCP } from './published.ts';
import type { Rig } from './rig.ts';

export interface Target {
  address: string;
  port: number;
  /** Number of the backend. Default: its position, from 1 on. */
  number?: number;
}

export interface Frontend extends Partial<ServiceKey> {
  /** Id of the set of backends. */
  id?: number;
  affinity?: number;
  /** Number of the last backends that are on other hosts. */
  far?: number;
  /** The peers of the service's address and name, in the fields of the ipcache. */
  peers?: { range: number; announced: number };
}

const DEFAULTS = { port: 80, protocol: TCP, id: 5, affinity: 0, far: 0 };

/** Returns the address of the service in a family. */
export function serviceAddress({ family }: Pick<Cast, 'family'>): string {
  return family === 'IPv4' ? '10.210.0.77' : 'fd00:210::77';
}

/** Gives a frontend (default: port 80 of the service's address) these backends, and makes them the only active ones. */
export function balance(rig: Rig, cast: Cast, targets: readonly Target[], frontend: Frontend = {}): void {
  const { service, backend } = rig.maps;
  const own = serviceAddress(cast);
  const { address, port, protocol, id, affinity, far, peers } = { ...DEFAULTS, address: own, ...frontend };
  const prefixLength = 128;
  const flags = IpcacheFlag.IPCACHE_SERVICE;
  rig.maps.ipcache.set(
    { prefixLength, address: own },
    { identity: 0, flags, network: 0, tunnel: '::', range: 0, announced: 0, groups: [], ...peers },
  );
  for (const [key] of [...backend.entries()].filter(([key]) => key.service === 0)) backend.delete(key);
  for (const [position, target] of targets.entries()) {
    const value = { number: position + 1, ...target };
    backend.set({ service: id, slot: position }, value);
    backend.set({ service: 0, slot: value.number }, value);
  }
  const family = is6(targets[0]?.address ?? own) ? '::' : '0.0.0.0';
  const value = { flags: ServiceFlag.SERVICE_BALANCED, id, slots: targets.length, affinity };
  service.set({ address, port, protocol }, { address: family, port: far, ...value });
}
