/**
 * Decides which Service gets an address if several Services list it, as a ClusterIP, an external IP or a load
 * balancer's address. Each such listing is a "claim". The decision depends only on the Services, so all nodes come to
 * the same result.
 */
import type { Service, ServicePort } from './kinds.ts';

function claimedAddresses(service: Service | undefined): string[] {
  if (service === undefined || service.hasOtherProxy || service.clusterIps.length === 0) return [];
  const { clusterIps, externalIps = [], loadBalancer } = service;
  return [...clusterIps, ...externalIps, ...(loadBalancer?.addresses ?? [])];
}

export class Claims {
  /** The keys of the Services that name an address. */
  readonly #byAddress = new Map<string, string[]>();
  readonly #find: (key: string) => Service | undefined;

  constructor(find: (key: string) => Service | undefined) {
    this.#find = find;
  }

  /** Records a change of a Service. Returns the keys of all Services that it may affect. */
  change(key: string, before: Service | undefined, now: Service | undefined): string[] {
    const [former, present] = [claimedAddresses(before), claimedAddresses(now)];
    const affected = [key];
    for (const address of new Set([...former, ...present])) {
      const others = (this.#byAddress.get(address) ?? []).filter((other) => other !== key);
      const keys = present.includes(address) ? [...others, key] : others;
      if (keys.length === 0) this.#byAddress.delete(address);
      else this.#byAddress.set(address, keys);
      affected.push(...others);
    }
    return affected;
  }

  /** Returns the Service with this ClusterIP, or else the only one that names the address. */
  serviceAt(address: string): string | undefined {
    const keys = this.#byAddress.get(address) ?? [];
    return keys.length === 1 ? keys[0] : keys.find((key) => this.#find(key)?.clusterIps.includes(address));
  }

  /**
   * Returns the Service that gets a port of an address. A ClusterIP belongs to its Service on all ports. The address of
   * a load balancer comes before `externalIPs`, which any author can write. Among equals, the oldest wins.
   */
  ownerOf(address: string, { port, protocol }: ServicePort): string | undefined {
    const ranks = (this.#byAddress.get(address) ?? []).flatMap((key) => {
      const service = this.#find(key);
      if (service === undefined) return [];
      const { clusterIps, loadBalancer, ports, createdAt } = service;
      // 0 for a ClusterIP, 1 for a load balancer's address, and 2 for an external IP. The lowest rank wins.
      const level = [clusterIps, loadBalancer?.addresses ?? [], [address]].findIndex((each) =>
        each.includes(address),
      );
      const hasPort = ports.some((each) => each.port === port && each.protocol === protocol);
      return level === 0 || hasPort ? { key, rank: `${level} ${createdAt} ${key}` } : [];
    });
    return ranks.toSorted((a, b) => (a.rank < b.rank ? -1 : 1))[0]?.key;
  }
}
