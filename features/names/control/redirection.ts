/** Keeps the namespace to which the datapath redirects queries intact, and gives the resolver its sockets there. */
import { fchownSync } from 'node:fs';
import { HostError, type Repair } from '../../../base/core/index.ts';
import { USERS } from '../../../base/process/index.ts';
import { type Datapath, DnsRedirect } from '../../../network/datapath/index.ts';
import type { BlockedNames } from '../blocked/blocked-names.ts';
import type { ResolverItems } from './items.ts';

interface Options {
  datapath: Datapath;
  blockedNames: BlockedNames;
  /** Called when the namespace has been replaced, and with it the sockets that the resolver had there. */
  onReplaced: () => void;
}

export class Redirection {
  readonly #options: Options;
  #redirect: DnsRedirect | undefined;
  #repair: Repair | undefined;

  constructor(options: Options) {
    this.#options = options;
    options.blockedNames.onChange.add(() => this.#redirect?.setFiltering(options.blockedNames.isActive));
  }

  /** The descriptor of the namespace. Throws while there is none. */
  get namespace(): number {
    if (this.#redirect === undefined)
      throw new HostError('PROXY_FAILED', 'start the resolver: its network namespace is missing');
    return this.#redirect.namespace;
  }

  /** Continues with the namespace at `path`, which a running resolver has open, or else creates one. Never rejects. */
  async open(path: string | undefined): Promise<void> {
    const { datapath } = this.#options;
    const [first] = await Promise.allSettled([this.#replace(path)]);
    this.#repair = datapath.repairs.add({
      name: 'redirect DNS queries',
      differences: () => this.#redirect?.faults() ?? [],
      repair: () => this.#replace().then(this.#options.onReplaced),
    });
    // The repair tries again, and reports the error.
    if (first.status === 'rejected') this.#repair.request();
  }

  holdSockets(items: ResolverItems): void {
    for (const family of this.#redirect?.families ?? []) {
      items.hold('redirect', String(family), () => {
        const sockets = this.#redirect?.openSockets(family) ?? [];
        // Only the owner of a socket can bind further ones to its port, as the resolver does for each server.
        for (const fd of sockets) fchownSync(fd, USERS.resolver, USERS.resolver);
        return sockets;
      });
    }
  }

  async close(): Promise<void> {
    await this.#repair?.stop();
    this.#redirect?.close();
    this.#redirect = undefined;
  }

  async #replace(path?: string): Promise<void> {
    const { blockedNames, datapath } = this.#options;
    const adopted = path === undefined ? undefined : DnsRedirect.adopt(datapath.object, path);
    const redirect = adopted ?? (await DnsRedirect.open(datapath.object));
    this.#redirect?.close();
    this.#redirect = redirect;
    redirect.setFiltering(blockedNames.isActive);
  }
}
