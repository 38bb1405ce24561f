/**
 * A floating address belongs to a service, and moves to another host when the host that has it fails. While it is on a
 * device of this host, Linux would treat it like any other address, so that sshd, for example, would be reachable on
 * it. But it must answer only ping and the ports of its service.
 *
 * So this file keeps the list of the floating addresses that this host may get or connect to. It writes the list to the
 * ipcache, the BPF map that classifies addresses, and has the nftables rules for them written (rules.ts). It also tells
 * them from the host's ordinary addresses, and refuses `docker run -p` on them.
 */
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

  /**
   * Returns the floating addresses. Until the first `set`, these are the ones that the previous agent left in the
   * ipcache.
   */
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
   * @error HOST_ADDRESS_UNKNOWN A port is to be published on an address that this host does not have, as with
   * `-p 192.0.2.99:8080:80`. Write an address of this host, or leave the address out to publish on all of them. `-p`
   * cannot use a [floating address](floating.md) either: publish there with the labels `weir.service` and
   * `weir.publish`.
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
   * Replaces the floating addresses. An address must be in this list for as long as a device has it. Throws
   * KernelError; a new address is then unprotected until a later call succeeds.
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
