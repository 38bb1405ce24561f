/** A cluster on its own segment, whose router has a link to the Internet of a `MeshLab`. */
import { ClusterLab } from './cluster-lab.ts';
import { importLabImage } from './containers.ts';
import type { LabHost } from './host.ts';
import type { LabNamespace } from './namespace.ts';
import { create, hasNetwork } from './network-tests.ts';
import { run, until } from './run.ts';

export interface SiteOptions {
  /** The name of the cluster in the mesh. */
  name: string;
  /** Default: 1. */
  hosts?: number;
  /** Its hosts can only connect outwards. All such sites have the same host addresses. */
  isBehindNat?: boolean;
  /** Its hosts have only IPv6 addresses. */
  isIpv6?: boolean;
  /** Starts no dockerd; use `CniContainer`. */
  isWithoutDocker?: boolean;
  /** Uses `weir cluster init` instead of an etcd server of the user. */
  hasOwnEtcd?: boolean;
  /** Further flags of its agents. */
  agentFlags?: readonly string[];
  /** Further programs in the image of the tests, by host. */
  binaries?: (host: LabHost) => Promise<string[]>;
}

/** What a router drops. Without a field: all traffic between the site and the others. */
export interface Cut {
  /** Index in `hosts`. */
  host?: number;
  /** As source or destination port, of TCP and UDP. */
  port?: number;
}

const UPLINK = 'uplink';

/** Returns the addresses of the site with this number: its segment, and its link, which has the Internet at 1. */
function planOf({ isIpv6, isBehindNat }: SiteOptions, number: number) {
  const segment = isBehindNat === true ? 80 : 80 + number;
  return isIpv6 === true
    ? { start: `fd${segment}::`, bits: 64, subnet: `fd${segment}::/64`, link: `2001:db8:${number}::` }
    : {
        start: `192.168.${segment}.`,
        bits: 24,
        subnet: `192.168.${segment}.0/24`,
        link: `198.18.${number}.`,
      };
}

export class MeshSite implements AsyncDisposable {
  readonly name: string;
  /** The range of its mesh networks that `MeshLab.init` uses by default. */
  readonly cidr: string;
  readonly cluster: ClusterLab;
  readonly #options: SiteOptions;
  readonly #plan: ReturnType<typeof planOf>;

  private constructor(options: SiteOptions, number: number, cluster: ClusterLab) {
    this.name = options.name;
    this.cidr = `10.${220 + number}.0.0/16`;
    this.cluster = cluster;
    this.#options = options;
    this.#plan = planOf(options, number);
  }

  /** Starts the machines of the site with this number, from 1 on, without agents. */
  static async start(options: SiteOptions, number: number, prefix: string): Promise<MeshSite> {
    const { name, hosts = 1, isWithoutDocker = false, hasOwnEtcd = false } = options;
    const names = Array.from({ length: hosts }, (_, index) => `${prefix}-${name}${index + 1}`);
    const addresses = planOf(options, number);
    const cluster = await ClusterLab.startWith(names, {
      addresses,
      isWithoutDocker,
      isWithoutEtcd: hasOwnEtcd,
    });
    return new MeshSite(options, number, cluster);
  }

  /** Their names in the cluster are node1 and following. */
  get hosts(): readonly LabHost[] {
    return this.cluster.hosts;
  }

  /** The first host. */
  get host(): LabHost {
    return this.hosts[0]!;
  }

  /** Returns the address of the host with this index. */
  addressOf(index = 0): string {
    return `${this.#plan.start}${index + 1}`;
  }

  /** Connects the router to the Internet, where its device has the name of the site. */
  async link(internet: LabNamespace): Promise<void> {
    const { router } = this.cluster;
    const { link, bits, subnet } = this.#plan;
    const far = ['peer', 'name', this.name, 'netns', String(internet.pid)];
    await run(['ip', 'link', 'add', UPLINK, 'netns', String(router.pid), 'type', 'veth', ...far]);
    const up = (device: string, last: number): string =>
      `sysctl -qw net.ipv6.conf.all.forwarding=1 net.ipv6.conf.${device}.accept_dad=0
       ip addr add ${link}${last}/${bits} dev ${device} ${link.includes(':') ? 'nodad' : ''}
       ip link set dev ${device} up`;
    await internet.run(['sh', '-ec', up(this.name, 1)]);
    await router.run(['sh', '-ec', `${up(UPLINK, 2)}; ip route add default via ${link}1`]);
    if (this.#options.isBehindNat !== true)
      await internet.run(['ip', 'route', 'add', subnet, 'via', `${link}2`]);
    else
      await this.#nft(`table inet nat {
        chain out { type nat hook postrouting priority srcnat; oifname ${UPLINK} masquerade; }
        chain in { type filter hook input priority filter; iifname ${UPLINK} meta l4proto { tcp, udp } drop; }
      }`);
  }

  /** Imports the image of the tests, and starts the cluster. */
  async prepare(): Promise<void> {
    const { isWithoutDocker, hasOwnEtcd, binaries } = this.#options;
    for (const [index, host] of this.hosts.entries()) {
      if (isWithoutDocker !== true) await importLabImage(host, await binaries?.(host));
      await this.startAgent(index);
    }
    if (hasOwnEtcd === true) await this.cluster.unite();
  }

  /** Starts the agent of a host with the flags of the site, for example after `killAgent`. */
  startAgent(index = 0): Promise<void> {
    const { hasOwnEtcd, agentFlags = [] } = this.#options;
    return this.cluster.startAgent(index, [
      ...(hasOwnEtcd === true ? [] : this.cluster.flags),
      ...agentFlags,
    ]);
  }

  /** Creates a mesh network, and waits until each host has it. Flags: of Docker, or else of `weir network create`. */
  async createNetwork(name: string, ...flags: string[]): Promise<void> {
    const hasDocker = this.#options.isWithoutDocker !== true;
    const all = ['--opt', 'weir.span=mesh', ...flags];
    await (hasDocker ? create(this.host, name, ...all) : this.host.weir('network', 'create', ...all, name));
    if (hasDocker)
      for (const host of this.hosts) await until('the host has the network', () => hasNetwork(host, name));
  }

  /** Drops packets between this site and the others in its router, until `restore`. */
  async cut({ host, port }: Cut = {}): Promise<void> {
    const family = this.#options.isIpv6 === true ? 'ip6' : 'ip';
    const hosts =
      host === undefined ? [''] : ['saddr', 'daddr'].map((end) => `${family} ${end} ${this.addressOf(host)}`);
    const ports =
      port === undefined
        ? ['']
        : ['sport', 'dport'].map((end) => `meta l4proto { tcp, udp } th ${end} ${port}`);
    const rules = hosts.flatMap((first) => ports.map((second) => `${first} ${second} drop;`));
    await this.#nft(
      `table inet cut { chain cut { type filter hook forward priority filter; ${rules.join(' ')} }; }`,
    );
  }

  /** Ends all cuts. */
  restore(): Promise<void> {
    return this.#nft('add table inet cut; delete table inet cut');
  }

  /** Sets the MTU of both ends of the link. The routers report larger packets with ICMP. */
  async setMtu(internet: LabNamespace, mtu: number): Promise<void> {
    await this.cluster.router.run(['ip', 'link', 'set', 'dev', UPLINK, 'mtu', String(mtu)]);
    await internet.run(['ip', 'link', 'set', 'dev', this.name, 'mtu', String(mtu)]);
  }

  /** Kills the user's etcd. Members of weir's own are frozen instead, because the agents would start them again. */
  async killEtcd(): Promise<void> {
    if (this.#options.hasOwnEtcd === true) await this.#signalMembers('STOP');
    else this.cluster.killEtcd();
  }

  async startEtcd(): Promise<void> {
    if (this.#options.hasOwnEtcd === true) await this.#signalMembers('CONT');
    else this.cluster.startEtcd();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cluster[Symbol.asyncDispose]();
  }

  async #signalMembers(signal: 'STOP' | 'CONT'): Promise<void> {
    const script = `[ ! -e "$0" ] || kill -${signal} $(cat "$0")`;
    for (const host of this.hosts) await host.run(['sh', '-c', script, '/var/lib/weir/cluster/etcd.pid']);
  }

  async #nft(input: string): Promise<void> {
    await this.cluster.router.run(['nft', '-f', '-'], { input: `${input}\n` });
  }
}
