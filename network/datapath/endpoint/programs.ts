/**
 * Attaches the two BPF programs that check a container's packets, one for each direction, to the host's end of its veth
 * pair, without slowing down the start of containers. Linux has two ways to attach them, and both survive the agent:
 * - tc filters (clsact) are quick to attach. A new device gets these.
 * - Pinned tcx links cannot be removed by accident and cost less per packet. But creating one blocks all other network
 *   changes of the host for about 12 ms.
 *
 * So the filters are replaced by links later, when no endpoint was created for two seconds. While a device has both,
 * the links take precedence.
 */
import { describeError } from '../../../base/core/index.ts';
import type { Log } from '../../../base/core/index.ts';
import type { DatapathObject } from '../../../bpf/index.ts';
import { detachClsact, KernelError } from '../../../base/kernel/index.ts';

/** Time without new endpoints before filters are replaced by links. */
const QUIET_MS = 2_000;
const HOOKS = [
  ['from_container', 'ingress'],
  ['to_container', 'egress'],
] as const;

export interface Device {
  name: string;
  ifindex: number;
}

/** Attaches and detaches tc filters. */
export interface Filters {
  attach: DatapathObject['attachFilter'];
  detach: typeof detachClsact;
}

export interface EndpointProgramsOptions {
  object: Pick<
    DatapathObject,
    'program' | 'attach' | 'attachFilter' | 'isAttached' | 'isLinked' | 'forget' | 'isMigrating'
  >;
  /** Whether the kernel supports tcx. Otherwise the programs stay filters. */
  tcx: boolean;
  log: Log;
  filters?: Filters;
}

export class EndpointPrograms {
  readonly #options: EndpointProgramsOptions;
  readonly #filters: Filters;
  /** The devices whose filters are still to be replaced by links, by name. */
  readonly #awaitingLinks = new Map<string, Device>();
  #timer: NodeJS.Timeout | undefined;
  #linking: Promise<void> | undefined;

  constructor(options: EndpointProgramsOptions) {
    this.#options = options;
    const { object } = options;
    const attach: Filters['attach'] = (...where) => object.attachFilter(...where);
    this.#filters = options.filters ?? { attach, detach: detachClsact };
  }

  /** Attaches the programs and replaces those of an earlier process without a gap. */
  async attach(device: Device): Promise<void> {
    const { object, tcx } = this.#options;
    const isPinned = tcx && object.isAttached(device.name);
    if (isPinned && this.areLinked(device)) this.#detachFilters(device);
    else if (isPinned || !this.#attachFilters(device)) await this.#attachLinks(device);
    else if (tcx) this.#linkSoon(device);
  }

  /** Whether a device has pinned links to both programs of this process, as after a restart of the same build. */
  areLinked(device: Device): boolean {
    return HOOKS.every(([program, direction]) => this.#options.object.isLinked(program, device, direction));
  }

  /** Removes the pins of a device. Call it after the device was deleted. */
  async forget(name: string): Promise<void> {
    this.#awaitingLinks.delete(name);
    await this.#linking;
    this.#options.object.forget(name);
  }

  async close(): Promise<void> {
    clearTimeout(this.#timer);
    this.#awaitingLinks.clear();
    await this.#linking;
  }

  /** Attaches the programs as filters. Returns false if the kernel supports links but no filters. */
  #attachFilters({ ifindex }: Device): boolean {
    const { object, tcx } = this.#options;
    try {
      for (const [program, direction] of HOOKS)
        this.#filters.attach(object.program(program), ifindex, direction);
      return true;
    } catch (error) {
      if (tcx && error instanceof KernelError && error.errno !== 'ENODEV') return false;
      throw error;
    }
  }

  async #attachLinks(device: Device): Promise<void> {
    const { object } = this.#options;
    await Promise.all(HOOKS.map(([program, direction]) => object.attach(program, device, direction)));
    this.#detachFilters(device);
  }

  #detachFilters({ ifindex }: Device): void {
    for (const [, direction] of HOOKS) this.#filters.detach(ifindex, direction);
  }

  #linkSoon(device: Device): void {
    this.#awaitingLinks.set(device.name, device);
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => void this.#linkNext(), QUIET_MS);
    this.#timer.unref();
  }

  /** Replaces filters by links, one device at a time, until a new endpoint is created. */
  async #linkNext(): Promise<void> {
    const [device] = this.#awaitingLinks.values();
    if (device === undefined) return;
    // Wait while an upgrade copies the BPF maps to a new layout.
    if (this.#options.object.isMigrating) {
      this.#linkSoon(device);
      return;
    }
    this.#awaitingLinks.delete(device.name);
    const timer = this.#timer;
    this.#linking = this.#tryLinks(device);
    await this.#linking;
    this.#linking = undefined;
    // Another timer means that an endpoint was created meanwhile. That timer continues the work.
    if (timer === this.#timer) await this.#linkNext();
  }

  /**
   * Replaces a device's filters by links. If that fails, for example because the device was deleted, the filters stay.
   */
  async #tryLinks(device: Device): Promise<void> {
    try {
      await this.#attachLinks(device);
    } catch (error) {
      this.#options.log.debug('cannot replace tc filters by tcx links', {
        device: device.name,
        reason: describeError(error),
      });
    }
  }
}
