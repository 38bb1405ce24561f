/**
 * Follows the DNS lookups of a container, so that the report of `weir run` and the questions of `weir allow --ask` show
 * the names that its program has really asked for. It reads them from flows, and solves two problems:
 * - A resolver with the search domain `corp.example` tries both `pypi.org` and `pypi.org.corp.example`. If both are
 *   denied, `isVariant` recognizes the second as a repetition, so that the user sees one denial.
 * - Many names can share an address. `add` removes from a connection the names that only other containers have
 *   looked up.
 */
import type { api } from '../../../base/core/index.ts';
import type { Denial } from './denial.ts';

const MAX_NAMES = 2_000;

export class Lookups {
  /** The names that were looked up, each with its search domain if it ends with one. */
  readonly #names = new Map<string, string | undefined>();
  /** Names without a dot that were tried with a search domain. */
  readonly #completedShortNames = new Set<string>();
  /** The addresses in the answers. */
  readonly #resolved = new Set<string>();

  /** Notes a flow's lookup. Returns the flow with only the names that this container has looked up. */
  add(flow: api.Flow): api.Flow {
    this.#noteLookup(flow);
    return this.#withOwnNames(flow);
  }

  #noteLookup({ dns, dnsName, searchDomain }: api.Flow): void {
    const name = dnsName ?? dns?.query;
    if (name === undefined) return;
    if (dns !== undefined) this.#noteAnswer(dns);
    if (this.#names.size >= MAX_NAMES && !this.#names.has(name)) return;
    this.#names.set(name, searchDomain ?? this.#names.get(name));
    if (searchDomain !== undefined || dns !== undefined)
      this.#completedShortNames.add(name.split('.', 1)[0]!);
  }

  #noteAnswer({ addresses }: api.FlowDns): void {
    if (this.#resolved.size >= MAX_NAMES) this.#resolved.clear();
    for (const address of addresses) this.#resolved.add(address);
  }

  /**
   * The agent also adds the names that other containers have resolved to the address. If several own ones remain, the
   * first wins: the agent puts there what the container had looked up last when it connected.
   */
  #withOwnNames(flow: api.Flow): api.Flow {
    const { dnsNames } = flow.destination;
    if (dnsNames === undefined || flow.type === 'l7' || this.#names.size >= MAX_NAMES) return flow;
    const own = dnsNames.filter((name) => this.#names.has(name));
    const ownNames = this.#resolved.has(flow.destination.ip) ? own.slice(0, 1) : own;
    return { ...flow, destination: { ...flow.destination, dnsNames: ownNames } };
  }

  /** Whether a denial only repeats another lookup: with or without a search domain, or for an SRV record. */
  isVariant({ kind, name }: Denial): boolean {
    if (kind !== 'dns') return false;
    if (!name.includes('.')) return this.#completedShortNames.has(name);
    const domain = this.#names.get(name);
    const withoutDomain = domain === undefined ? name : name.slice(0, -domain.length - 1);
    const withoutSrvPrefix = withoutDomain.replace(/^_[-\w]+\._(tcp|udp)\./, '');
    return (
      withoutSrvPrefix !== name &&
      withoutSrvPrefix.includes('.') &&
      (this.#names.has(withoutSrvPrefix) || (withoutDomain !== name && this.#names.has(withoutDomain)))
    );
  }
}
