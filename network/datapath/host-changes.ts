/** Starts repairs after the host's network has changed. */
import type { Netlink } from '../../base/kernel/index.ts';

const SETTLE_MS = 200;
/** Both ends of an endpoint's veth pair. */
const OF_ENDPOINT = /^weir[1-9]\d*c?$/;

export interface HostChangesOptions {
  netlink: Pick<Netlink, 'watch'>;
  /** Checks everything soon. */
  checkAll: () => void;
  /** Gets the names of the links that have changed. If it throws, everything is checked. */
  repairEndpoints: (links: ReadonlySet<string>) => void;
  /** Called at once. */
  onLink: () => void;
}

/**
 * Each container that starts or ends changes its own link, with routes and settings. That affects nothing else, and a check
 * of everything would take CPU time from its start.
 */
export class HostChanges {
  readonly #options: HostChangesOptions;
  readonly #watch: Disposable;
  #timer: NodeJS.Timeout | undefined;
  #links = new Set<string>();
  #isGeneral = false;

  constructor(options: HostChangesOptions) {
    this.#options = options;
    this.#watch = options.netlink.watch((what, links) => {
      if (what !== 'address' && links?.every((name) => OF_ENDPOINT.test(name)) === true) this.#settle(links);
      else this.note();
      if (what === 'link') options.onLink();
    });
  }

  /** Checks everything when the changes have settled. */
  note(): void {
    this.#isGeneral = true;
    this.#settle([]);
  }

  close(): void {
    this.#watch[Symbol.dispose]();
    clearTimeout(this.#timer);
  }

  #settle(links: readonly string[]): void {
    for (const name of links) this.#links.add(name);
    this.#timer ??= setTimeout(() => {
      const [isGeneral, changed] = [this.#isGeneral, this.#links];
      this.#links = new Set();
      this.#timer = undefined;
      this.#isGeneral = false;
      if (isGeneral || !this.#repairEndpoints(changed)) this.#options.checkAll();
    }, SETTLE_MS).unref();
  }

  #repairEndpoints(links: ReadonlySet<string>): boolean {
    try {
      this.#options.repairEndpoints(links);
      return true;
    } catch {
      return false; // the check of everything reports the error
    }
  }
}
