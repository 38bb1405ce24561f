/**
 * A cluster with floating addresses that are announced by routes, and a neighbour whose routes choose the host. The second
 * host has `host-routing: direct`. The network `shop` has both families.
 */
import { ClusterLab } from './cluster-lab.ts';
import { CrowdServer } from './crowd.ts';
import type { LabHost } from './host.ts';
import type { LabNamespace } from './namespace.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';

export const NEIGHBOUR = { 4: '192.168.80.67', 6: 'fd80::67' } as const;
export const FAMILIES = [4, 6] as const;

/** Returns the floating addresses with a number from 1 to 9. */
export function floatingOf(number: number): Record<4 | 6, string> {
  return { 4: `203.0.113.${number}`, 6: `2001:db8:f::${number}` };
}

/** Returns the labels of a service with TCP and UDP on port 80 of both addresses. */
export function labelsOf(service: string, number: number): string[] {
  const { 4: ipv4, 6: ipv6 } = floatingOf(number);
  const ports = [ipv4, `[${ipv6}]`].flatMap((address) => [`${address}:80:80`, `${address}:80:80/udp`]);
  return [`weir.service=${service}:80,${service}:80/udp`, `weir.publish=${ports.join()}`];
}

export class RouteLab implements AsyncDisposable {
  readonly cluster: ClusterLab;
  readonly neighbour: LabNamespace;
  readonly #servers: CrowdServer[] = [];

  private constructor(cluster: ClusterLab, neighbour: LabNamespace) {
    this.cluster = cluster;
    this.neighbour = neighbour;
  }

  static async start(...names: string[]): Promise<RouteLab> {
    const cluster = await ClusterLab.start(...names);
    const addresses = [`${NEIGHBOUR[4]}/24`, `${NEIGHBOUR[6]}/64`];
    return new RouteLab(cluster, await cluster.segment.neighbour(`${names[0]}-next`, ...addresses));
  }

  get hosts(): LabHost[] {
    return this.cluster.hosts;
  }

  async prepare(): Promise<void> {
    for (const [index, host] of this.hosts.entries()) {
      await host.run(['ip', 'address', 'add', `fd80::${index + 1}/64`, 'dev', 'eth0', 'nodad']);
      await host.run(['ip', 'route', 'add', 'default', 'via', NEIGHBOUR[6]]);
      await host.image('lab');
      await this.startAgent(index);
    }
    await createOnAll(this.hosts, 'shop', '--ipv6');
    for (const family of FAMILIES) {
      const range = `${floatingOf(1)[family]}-${floatingOf(9)[family]}`;
      await this.hosts[0]!.weir('floating', 'add', `edge${family}`, range, '--announce', 'route');
    }
  }

  startAgent(index: number, ...flags: string[]): Promise<void> {
    const mode = index === 1 ? ['--host-routing', 'direct'] : [];
    return this.cluster.startAgent(index, [...this.cluster.flags, ...mode, ...flags]);
  }

  async serve(index: number, name: string, labels: string[]): Promise<CrowdServer> {
    const server = await CrowdServer.start(this.hosts[index]!, name, labels);
    this.#servers.push(server);
    return server;
  }

  /** Waits until all hosts have both addresses, and this number of backends in each of their four tables. */
  async settled(number: number, backends: number): Promise<void> {
    const isReady = async (host: LabHost, family: 4 | 6): Promise<boolean> => {
      const address = floatingOf(number)[family];
      const listings = [6, 17].map((protocol) => {
        const map = `slots-${protocol}-80-${address.replaceAll(':', '_')}`;
        return host.attempt(['nft', 'list', 'map', family === 4 ? 'ip' : 'ip6', 'weir', map]);
      });
      const counts = (await Promise.all(listings)).map(
        ({ stdout }) => new Set(stdout.match(/\S+ \. 80\b/g)).size,
      );
      const held = await host.run(['ip', 'address', 'show', 'to', address]);
      return held !== '' && counts.every((count) => count === backends);
    };
    for (const host of this.hosts)
      for (const family of FAMILIES) await until('the host has the backends', () => isReady(host, family));
  }

  /** Makes the neighbour send packets for all floating addresses to this host. */
  async routeTo(index: number): Promise<void> {
    const replace = (range: string, via: string): Promise<string> =>
      this.neighbour.run(['ip', 'route', 'replace', range, 'via', via]);
    await replace('203.0.113.0/24', `192.168.80.${index + 1}`);
    await replace('2001:db8:f::/64', `fd80::${index + 1}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const server of this.#servers) server[Symbol.dispose]();
    await this.cluster[Symbol.asyncDispose]();
  }
}
