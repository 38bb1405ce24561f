/**
 * Attaches the BPF programs that drop packets from blocked addresses (`weir block`) to network interfaces. The kernel
 * has several ways to do so: tcx links, tc filters on older kernels, and XDP links. `Hook` hides the difference from
 * dropper.ts. Each way keeps the program attached while the agent is stopped. `program` is the file descriptor of a
 * loaded program.
 */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import * as kernel from '../../../base/kernel/index.ts';

export interface Hook {
  has(ifindex: number): boolean;
  /** Replaces the program of an earlier call or process without a gap. */
  attach(program: number, ifindex: number): Promise<void>;
  /** Detaches the program from all devices but these. */
  keepOnly(ifindexes: readonly number[]): Promise<void>;
}

/**
 * Attaches a program with a pinned tcx or XDP link, which remains when the agent exits. The pin is named after the
 * interface index, which a rename does not change.
 */
export class LinkHook implements Hook {
  readonly #folder: string;
  readonly #create: (program: number, ifindex: number) => Promise<number>;

  constructor(folder: string, create: (program: number, ifindex: number) => Promise<number>) {
    this.#folder = folder;
    this.#create = create;
  }

  has(ifindex: number): boolean {
    return kernel.pinnedTarget(this.#pin(ifindex)) === ifindex;
  }

  async attach(program: number, ifindex: number): Promise<void> {
    // A pin may be left whose link is no longer attached to this device.
    if (!this.has(ifindex)) await this.#detach(ifindex);
    const present = kernel.openPinnedLink(this.#pin(ifindex));
    const link = present ?? (await this.#create(program, ifindex));
    try {
      if (present === undefined) kernel.pinObject(link, this.#pin(ifindex));
      else kernel.updateLink(link, program);
    } finally {
      kernel.closeFd(link);
    }
  }

  async keepOnly(ifindexes: readonly number[]): Promise<void> {
    const pinned = existsSync(this.#folder) ? readdirSync(this.#folder).map(Number) : [];
    for (const ifindex of pinned) if (!ifindexes.includes(ifindex)) await this.#detach(ifindex);
  }

  async #detach(ifindex: number): Promise<void> {
    const link = kernel.openPinnedLink(this.#pin(ifindex));
    if (link !== undefined) await kernel.detachLink(link);
    kernel.unpin(this.#pin(ifindex));
  }

  #pin(ifindex: number): string {
    return join(this.#folder, String(ifindex));
  }
}

/**
 * Returns a hook that attaches the program as a tc filter, for kernels without tcx. `'front'` puts it before the
 * datapath's own filter.
 */
export function filterHook(netlink: Pick<kernel.Netlink, 'links'>, direction: kernel.Direction): Hook {
  return {
    has: (ifindex) => kernel.hasClsact(ifindex, direction, 'front'),
    attach: async (program, ifindex) => kernel.attachClsact(program, ifindex, direction, 'front'),
    keepOnly: async (ifindexes) => {
      const others = netlink.links().filter(({ index }) => !ifindexes.includes(index));
      for (const { index } of others) kernel.detachClsact(index, direction, 'front');
    },
  };
}
