/**
 * Decides whether weir's BPF programs or the kernel's VXLAN device add and remove the tunnel headers of packets between
 * hosts (the setting `tunnel`). The programs are faster, but their packets do not pass the host's firewall and IPsec
 * policies. So by default they are used only while the host has neither.
 */
import { describeError } from '../../../base/core/index.ts';
import type { Log } from '../../../base/core/index.ts';
import { findPacketFilter, watchPacketFilters } from '../../../base/kernel/index.ts';
import { isOwnTable } from '../stack/marks.ts';
import type { Netlink } from '../../../base/kernel/index.ts';
import type { Segment } from './host-path.ts';

/**
 * What adds and removes the tunnel headers: BPF programs (`direct`) or the VXLAN device (`device`). `auto` means
 * `direct`, unless a firewall or IPsec handles packets of the host.
 */
export type TunnelMode = 'auto' | 'direct' | 'device';

export interface TunnelUseOptions {
  /** Default: auto. */
  mode: TunnelMode | undefined;
  netlink: Pick<Netlink, 'resolveNeighbour'>;
  /** Returns a description of the firewall or IPsec policy that handles packets of this host, if there is one. */
  findFilter?: () => string | undefined;
  watchFilters?: (onChange: () => void) => Disposable;
  /** Called when the result of `skipsDevice` may have changed. */
  onChange: () => void;
  log: Log;
}

/** Delay after a change of rules, so that several changes in a row cause one check. */
const SETTLE_MS = 50;

export class TunnelUse {
  readonly #options: Required<TunnelUseOptions> & { mode: TunnelMode };
  /** Resolved MAC addresses of hosts, by IP address. */
  readonly #resolvedMacs = new Map<string, string>();
  /** The description of the firewall or IPsec policy that was found last; undefined if there is none. */
  #foundFirewall: string | undefined;
  #watch: Disposable | undefined;
  #settling: NodeJS.Timeout | undefined;

  constructor(options: TunnelUseOptions) {
    const { mode = 'auto' } = options;
    this.#options = {
      findFilter: () => findPacketFilter(isOwnTable),
      watchFilters: watchPacketFilters,
      ...options,
      mode,
    };
  }

  /**
   * Checks the firewall and IPsec policies, and watches them from the first call on. Call it before hosts are
   * connected, and regularly afterwards, because iptables-legacy reports no changes.
   */
  check(): void {
    if (this.#options.mode !== 'auto') return;
    this.#watch ??= this.#options.watchFilters(() => {
      this.#settling ??= setTimeout(() => this.#handleChange(), SETTLE_MS).unref();
    });
    this.#search();
  }

  /** Remembers the MAC addresses in the kernel's neighbour table, which `skipsDevice` needs. */
  note(neighbours: readonly { address: string; mac: string }[]): void {
    for (const { address, mac } of neighbours) if (mac !== '') this.#resolvedMacs.set(address, mac);
  }

  /**
   * Whether the programs add and remove the tunnel headers for the host with this address. They would send frames to
   * the MAC address that the other host has published (`mac`). So in the mode `auto`, the result is false until ARP or
   * NDP confirms it. In some clouds they give another one.
   */
  skipsDevice(address: string, { ifindex, mac }: Segment): boolean {
    const { mode, netlink } = this.#options;
    if (mode !== 'auto') return mode === 'direct';
    const resolvedMac = this.#resolvedMacs.get(address);
    // Start ARP or NDP. The caller passes the result to `note` later.
    if (resolvedMac === undefined) netlink.resolveNeighbour({ ifindex, address });
    return this.#foundFirewall === undefined && resolvedMac === mac;
  }

  close(): void {
    this.#watch?.[Symbol.dispose]();
    clearTimeout(this.#settling);
  }

  /** Handles a change of rules. After an error, the next `check` tries again. */
  #handleChange(): void {
    this.#settling = undefined;
    try {
      if (this.#search()) this.#options.onChange();
    } catch (error) {
      this.#options.log.warn('cannot read the rules of the firewall', { reason: describeError(error) });
    }
  }

  /** Searches for firewall rules and IPsec policies. Returns whether the result has changed. */
  #search(): boolean {
    const reason = this.#options.findFilter();
    if (reason === this.#foundFirewall) return false;
    this.#foundFirewall = reason;
    if (reason !== undefined)
      this.#options.log.info("packets to other hosts use the kernel's VXLAN device", { reason });
    return true;
  }
}
