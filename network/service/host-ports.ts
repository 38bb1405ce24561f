/**
 * Ports of the host that services publish. If several services declare the same one, it belongs to the first until that
 * releases it. A port on one address is a text such as "192.168.1.240:80".
 */
import type { BalancedPort } from './contract.ts';

export class HostPorts {
  /** Keys of the service ports that declare each host port, the owner first. */
  readonly #claims = new Map<string, string[]>();

  /** Returns the owner of a host port. */
  ownerOf(port: number | string, protocol: BalancedPort['protocol']): string | undefined {
    return this.#claims.get(`${port}/${protocol}`)?.[0];
  }

  /**
   * Sets the host ports that the service port `key` declares. Returns the keys of other service ports that now own one
   * of its former host ports.
   */
  claim(key: string, ports: readonly (number | string)[], protocol: BalancedPort['protocol']): string[] {
    const wanted = new Set(ports.map((port) => `${port}/${protocol}`));
    const newOwners: string[] = [];
    for (const [port, claims] of this.#claims) {
      if (wanted.has(port) || !claims.includes(key)) continue;
      const others = claims.filter((other) => other !== key);
      if (others.length === 0) this.#claims.delete(port);
      else this.#claims.set(port, others);
      if (claims[0] === key && others[0] !== undefined) newOwners.push(others[0]);
    }
    for (const port of wanted) {
      const claims = this.#claims.get(port) ?? [];
      if (!claims.includes(key)) this.#claims.set(port, [...claims, key]);
    }
    return newOwners;
  }
}
