/** Writes services into the maps of a running agent with the agent's own code, but without containers. */
import { join } from 'node:path';
import { openMaps } from '../bpf/index.ts';
import { Balancer, Ipcache } from '../network/datapath/index.ts';
import { BpfMap } from '../base/kernel/index.ts';
import type { LabHost } from '../test/index.ts';

function addressOf(network: number, index: number): string {
  return `10.${network}.${index >> 8}.${index & 255}`;
}

export class ServiceFiller implements Disposable {
  readonly #balancer: Balancer;
  #count = 0;

  constructor({ machine }: LabHost) {
    const folder = `/proc/${machine.pid}/root/sys/fs/bpf/weir/maps`;
    const map = (name: string): BpfMap => {
      const opened = BpfMap.openPinned(join(folder, name));
      if (opened === undefined) throw new Error(`map ${name} is not pinned in ${folder}`);
      return opened;
    };
    const maps = openMaps({ map });
    const reserve = (): Disposable => ({ [Symbol.dispose]: () => undefined });
    this.#balancer = new Balancer({
      maps,
      ipcache: new Ipcache(maps.ipcache),
      reserve,
      hasIpv6: false,
      isContainer: () => true,
    });
  }

  /** Adds or removes services with one backend each until there are `count`. */
  fill(count: number): void {
    for (; this.#count < count; this.#count++) {
      const index = this.#count;
      this.#balancer.set({
        key: String(index),
        protocol: 'tcp',
        addresses: [addressOf(240, index)],
        port: 80,
        hostPorts: [],
        affinitySeconds: 0,
        backends: [{ address: addressOf(241, index), port: 80, weight: 1 }],
      });
    }
    while (this.#count > count) this.#balancer.remove(String(--this.#count));
  }

  [Symbol.dispose](): void {
    this.fill(0);
  }
}
