/**
 * Finds the tunnel protocols without ports, such as GRE and ESP, that the host itself uses, and writes them to a BPF
 * map. A masqueraded container shares the host's address, and without ports nothing would tell its packets from the
 * host's. So containers cannot use a protocol that is in this map.
 */
import type { Supervisor, Task } from '../../../base/core/index.ts';
import type { Maps } from '../../../bpf/index.ts';
import { hasIpsecPolicies, rawSocketProtocols } from '../../../base/kernel/index.ts';
import type { Link, Netlink } from '../../../base/kernel/index.ts';

const [IPIP, IPV6, GRE, ESP, L2TP] = [4, 41, 47, 50, 115];
const PORTLESS = [IPIP, IPV6, GRE, ESP, L2TP];
/** The polling interval. Linux does not report new sockets. */
const EVERY_MS = 5000;

/** Protocols by kind of device. */
const OF_KIND: ReadonlyMap<string | undefined, number[]> = new Map([
  ...['gre', 'gretap', 'erspan', 'ip6gre', 'ip6gretap', 'ip6erspan'].map((kind): [string, number[]] => [
    kind,
    [GRE],
  ]),
  ...['vti', 'vti6', 'xfrm'].map((kind): [string, number[]] => [kind, [ESP]]),
  ['ipip', [IPIP]],
  ['sit', [IPIP, IPV6]],
  ['ip6tnl', [IPIP, IPV6]],
]);

export interface TunnelUsers {
  links: readonly Pick<Link, 'name' | 'kind' | 'up'>[];
  hasIpsec: boolean;
  /** Protocols of raw sockets, as programs such as pptpd open them. */
  sockets: readonly number[];
}

/** Returns the protocols in use. Devices that are down do not count: each tunnel module creates one, such as `gre0`. */
export function tunnelProtocols({ links, hasIpsec, sockets }: TunnelUsers): number[] {
  const ofLinks = links
    .filter(({ up }) => up)
    .flatMap(({ name, kind }) => OF_KIND.get(kind) ?? (name.startsWith('l2tpeth') ? [L2TP] : []));
  const used = new Set([...ofLinks, ...sockets, ...(hasIpsec ? [ESP] : [])]);
  return PORTLESS.filter((protocol) => used.has(protocol));
}

export class HostTunnels {
  readonly #map: Maps['hostTunnel'];
  readonly #netlink: Pick<Netlink, 'links'>;
  #links: TunnelUsers['links'] = [];
  readonly #task: Task;

  /** Starts to look for new sockets and IPsec policies. */
  constructor(map: Maps['hostTunnel'], netlink: Pick<Netlink, 'links'>, supervisor: Supervisor) {
    this.#map = map;
    this.#netlink = netlink;
    const run = async (): Promise<void> => this.#write();
    this.#task = supervisor.start({
      name: 'find tunnels of the host',
      afterMs: EVERY_MS,
      everyMs: EVERY_MS,
      run,
    });
  }

  /** Reads the host's devices again, and updates the map. Call it after devices have changed. */
  update(): void {
    this.#links = this.#netlink.links();
    this.#write();
  }

  async close(): Promise<void> {
    await this.#task.stop();
  }

  #write(): void {
    const users = { links: this.#links, hasIpsec: hasIpsecPolicies(), sockets: rawSocketProtocols() };
    this.#map.replace(tunnelProtocols(users).map((protocol) => [protocol, 1]));
  }
}
