/** The floating addresses that this host may hold or reach. They answer ping and their own ports, and nothing else. */
import { Listeners, UserError } from '../../../base/core/index.ts';
import type { HostPort, InterfaceAddress } from '../../../base/kernel/index.ts';
import type { Ipcache } from '../policy/ipcache.ts';

export interface FloatingOptions {
  ipcache: Pick<Ipcache, 'sources' | 'update'>;
  /** Writes weir's tables. Throws KernelError. */
  writeTables: () => void;
}

export class FloatingAddresses {
  /** Called after the addresses have changed. */
  readonly onChange = new Listeners();
  readonly #options: FloatingOptions;

  constructor(options: FloatingOptions) {
    this.#options = options;
  }

  /** Until the first `set`, returns those of an earlier process. */
  list(): readonly string[] {
    return this.#options.ipcache.sources.floating;
  }

  has(address: string): boolean {
    return this.list().includes(address);
  }

  /** Returns those addresses of devices that are not floating. */
  exclude(addresses: readonly InterfaceAddress[]): InterfaceAddress[] {
    return addresses.filter(({ address }) => !this.has(address));
  }

  /**
   * Returns the port. Throws UserError HOST_ADDRESS_UNKNOWN if its address is floating.
   * @error HOST_ADDRESS_UNKNOWN `-p` names an address that this host does not have.
   */
  requireOrdinary(port: HostPort): HostPort {
    if (!this.has(port.address)) return port;
    throw new UserError(
      'HOST_ADDRESS_UNKNOWN',
      `cannot publish with -p on the floating address ${port.address}`,
      {
        hint: `use the labels weir.service and weir.publish=${port.address}:${port.port}:PORT`,
      },
    );
  }

  /**
   * Replaces the addresses. A device may have an address only while it is among them. Throws KernelError; a new address
   * is not protected then, until a later call succeeds.
   */
  set(addresses: readonly string[]): void {
    const { ipcache, writeTables } = this.#options;
    const floating = [...new Set(addresses)].toSorted();
    if (floating.join() !== this.list().join()) {
      ipcache.update({ floating });
      this.onChange.emit();
    }
    if (floating.length > 0) writeTables();
  }
}
