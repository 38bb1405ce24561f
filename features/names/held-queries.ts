/**
 * Keeps the queries of a container from Docker's DNS server while the container waits for its rules on one of Docker's
 * bridges, or is cut off there. That server may forward them from the host, where no gate stops them.
 *
 * The filters store the queries under the ID of an endpoint. Such a container has none yet, so it borrows a free one.
 */
import { randomInt } from 'node:crypto';
import { KernelError } from '../../base/kernel/index.ts';
import { ADMITTED, type DockerResolvers, isNamespace } from '../../network/datapath/index.ts';
import type { NamesOptions } from './options.ts';

const IDS = 0x1_0000;

type Options = Pick<NamesOptions, 'datapath' | 'runtime'> & { resolvers: DockerResolvers };

export class HeldQueries {
  readonly #options: Options;
  /** The borrowed IDs, by network namespace. */
  readonly #ids = new Map<string, number>();

  constructor(options: Options) {
    this.#options = options;
  }

  /** Attaches the filters, unless Docker has not set up the namespace yet. Idempotent. */
  hold(sandbox: string): void {
    const { datapath, resolvers, runtime } = this.#options;
    const path = this.#ids.has(sandbox) ? undefined : runtime.namespaceOf(sandbox);
    if (path === undefined) return;
    const used = new Set([
      ...this.#ids.values(),
      ...datapath.endpoints.list().map((each) => each.endpointId),
    ]);
    let endpointId = randomInt(1, IDS);
    while (used.has(endpointId)) endpointId = randomInt(1, IDS);
    try {
      resolvers.attach(path, { endpointId, guarded: 'all' });
      this.#ids.set(sandbox, endpointId);
    } catch (error) {
      if (!(error instanceof KernelError) && isNamespace(path)) throw error;
    }
  }

  /**
   * Whether the queries of a container must stay held although it has the endpoint with this address. Docker would
   * forward them through a port that the gate still closes, and would give up only after seconds.
   */
  isEarly(sandbox: string, address: string): boolean {
    const { endpoints, netlink } = this.#options.datapath;
    const endpoint = this.#ids.has(sandbox) ? endpoints.withAddress(address) : undefined;
    return endpoint?.isBridged === true && netlink.link(endpoint.hostInterface)?.group !== ADMITTED;
  }

  /** Returns the queries that have waited. Call it once the filters are replaced or detached. */
  release(sandbox: string): ReturnType<DockerResolvers['takeUnanswered']> {
    const id = this.#ids.get(sandbox);
    this.#ids.delete(sandbox);
    return id === undefined ? [] : this.#options.resolvers.takeUnanswered(id);
  }
}
