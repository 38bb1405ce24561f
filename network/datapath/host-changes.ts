/**
 * Watches the host's network interfaces, addresses and routes, and starts the datapath's `PromptRepairs` shortly
 * after they have changed. Another program, such as a network manager, may have deleted something that weir needs.
 */
import type { Netlink } from '../../base/kernel/index.ts';

/** The delay after the first change, so that one check covers several. */
const SETTLE_MS = 200;
/** The names of both ends of the veth pair of an endpoint: weir7 and weir7c. */
const ENDPOINT_DEVICE = /^weir[1-9]\d*c?$/;
/** The names of the veth pairs that Docker makes for its own bridges. */
const DOCKER_DEVICE = /^veth[\da-f]{7}$/;

export interface HostChangesOptions {
  netlink: Pick<Netlink, 'watch'>;
  /** Checks everything soon. */
  checkAll: () => void;
  /** Repairs the links with these names, which have changed. If it throws, everything is checked. */
  repairEndpoints: (links: ReadonlySet<string>) => void;
  /** Called at once, with the names of the links if all of them belong to endpoints. */
  onLink: (endpointLinks?: readonly string[]) => void;
}

/**
 * Watches the host's links, addresses and routes. Each container that starts or stops changes only its own link, routes
 * and settings. In that case only this link is checked, because a full check would take CPU time from the container's
 * start.
 */
export class HostChanges {
  readonly #options: HostChangesOptions;
  readonly #watch: Disposable;
  #timer: NodeJS.Timeout | undefined;
  #links = new Set<string>();
  /** Whether a pending change concerns more than the links of endpoints, and so needs the full check. */
  #needsFullCheck = false;

  constructor(options: HostChangesOptions) {
    this.#options = options;
    this.#watch = options.netlink.watch((what, links) => {
      const endpointLinks = links?.every((name) => ENDPOINT_DEVICE.test(name)) === true ? links : undefined;
      const isOfContainer = (name: string): boolean => ENDPOINT_DEVICE.test(name) || DOCKER_DEVICE.test(name);
      if (what !== 'address' && links?.every(isOfContainer)) this.#scheduleCheck(links);
      else this.note();
      if (what === 'link') options.onLink(endpointLinks);
    });
  }

  /** Checks everything when the changes have settled. */
  note(): void {
    this.#needsFullCheck = true;
    this.#scheduleCheck([]);
  }

  close(): void {
    this.#watch[Symbol.dispose]();
    clearTimeout(this.#timer);
  }

  #scheduleCheck(links: readonly string[]): void {
    for (const name of links) this.#links.add(name);
    this.#timer ??= setTimeout(() => {
      const [needsFullCheck, changed] = [this.#needsFullCheck, this.#links];
      this.#links = new Set();
      this.#timer = undefined;
      this.#needsFullCheck = false;
      if (needsFullCheck || !this.#repairEndpoints(changed)) this.#options.checkAll();
    }, SETTLE_MS).unref();
  }

  #repairEndpoints(links: ReadonlySet<string>): boolean {
    try {
      this.#options.repairEndpoints(links);
      return true;
    } catch {
      return false; // The full check reports the error.
    }
  }
}
