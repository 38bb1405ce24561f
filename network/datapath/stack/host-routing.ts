/**
 * By default, traffic between containers and other machines ("the world") passes the host's network stack, so that the
 * host's routes, firewall and IPsec policies apply to it. The stack forwards and translates it only with weir's
 * nftables tables (tables.ts) and an accept rule in the FORWARD chain of iptables (accept-rule.ts). Other programs,
 * such as dockerd, ufw and firewalld, can reorder or flush these at any time.
 *
 * So this class watches the firewall: nf_tables sends notifications, and iptables-legacy is polled. After a change it
 * reads all chains, derives `HostFacts` from them and from the host's devices, and writes what differs. Then it deletes
 * the conntrack entries that no longer match the tables (stale-connections.ts).
 *
 * For example, a script runs `iptables -F`, which removes the jump to WEIR-FORWARD. The next check notices it, but
 * waits until the firewall has been unchanged for 500 ms, so that the script's `iptables -X` still succeeds. Then it
 * adds the chain and the jump again.
 *
 * With `host-routing: direct` (`skipsStack`), the BPF programs forward that traffic themselves. "Exposed" ports are
 * Kubernetes' node ports and external addresses.
 */
import { describeError, Listeners, parseCidr } from '../../../base/core/index.ts';
import type { Family, Log, Supervisor, Task } from '../../../base/core/index.ts';
import { ConfigFlag } from '../../../bpf/index.ts';
import type { Maps } from '../../../bpf/index.ts';
import {
  legacyFingerprint,
  PolledFiles,
  readChains,
  readSysctl,
  sysctlPath,
  TrackedConnections,
  watchPacketFilters,
} from '../../../base/kernel/index.ts';
import type { Chain, Netlink } from '../../../base/kernel/index.ts';
import type { Conntrack } from '../conntrack.ts';
import { openSubnets, specialSubnets } from '../network/subnet-options.ts';
import type { SubnetWithOptions } from '../network/subnet-options.ts';
import type { Frontend } from '../service/frontend.ts';
import type { PortRange } from '../service/reserved-ports.ts';
import type { Uplinks } from '../uplink/uplinks.ts';
import { ensureAcceptRule, restrictsByMark } from './accept-rule.ts';
import { findDockerPortMode, guardsBridges } from './docker-rules.ts';
import type { DockerPortMode } from './docker-rules.ts';
import { DockerSettings } from './docker-settings.ts';
import { enableIpv4Forwarding, enableIpv6Forwarding, forwardedForWeir } from './forwarding.ts';
import { ipv4ForwardingSetting, IPV6_FORWARDING, ipv6Forwarding, unforwardedDevices } from './forwarding.ts';
import { consentPorts, usesFlag, canAsk } from './host-consent.ts';
import type { ConsentPort } from './host-consent.ts';
import { DESKTOP_DEVICE, PUBLISHED } from './marks.ts';
import { keepsAddress } from './masquerade-rules.ts';
import { OwnTables, removeTables } from './own-tables.ts';
import type { Published } from './own-tables.ts';
import { StaleConnections } from './stale-connections.ts';
import type { StaleOptions } from './stale-connections.ts';
import { isPublic } from './tables.ts';
import type { HostFacts } from './tables.ts';
import { takeOver } from './takeover.ts';

/**
 * With `direct`, traffic to and from the world bypasses the host's stack. With `auto` and `kernel`, it passes through
 * it.
 */
export type HostRoutingMode = 'auto' | 'kernel' | 'direct';

/** Which runtimes have networks on this host. For those of `others`, no dockerd enables IPv4 forwarding. */
export interface NetworkOwners {
  docker: boolean;
  others: boolean;
  /** Returns the addresses of this host's containers that are not Docker's. */
  otherAddresses?: () => string[];
}

export interface HostRoutingOptions extends Pick<StaleOptions, 'isOurs' | 'isLive'> {
  skipsStack: boolean;
  maps: Pick<Maps, 'config'>;
  netlink: Pick<Netlink, 'link' | 'links' | 'addresses'>;
  uplinks: Pick<Uplinks, 'current' | 'exits'>;
  namedUplinks: readonly string[];
  conntrack: Conntrack;
  /** Returns the published ports. */
  frontends: () => Frontend[];
  /** Returns the floating addresses. */
  floating: () => readonly string[];
  /** Returns the subnets of the networks. */
  subnets: () => SubnetWithOptions[];
  /** Returns which runtimes have networks on this host. Default: Docker. */
  owners?: () => NetworkOwners;
  /** Destinations that are reached without masquerading. */
  nativeCidrs: readonly string[];
  masqueradePorts: PortRange;
  supervisor: Supervisor;
  log: Log;
}

export interface HostRoutingState {
  skipsStack: boolean;
  chains: readonly Chain[];
  /**
   * Whether the kernel has refused weir's chains for the hook input, which need the nftables expression `dup`. IPv6
   * clients then do not reach containers without IPv6.
   */
  lacksInput: boolean;
  /** What the last check could not do, as "cannot …". */
  problem?: string;
}

/**
 * iptables-legacy reports no changes, so it is polled. The sizes of its tables are compared every `POLL_MS`, and all
 * its rules are read every `LEGACY_READ_MS`.
 */
const POLL_MS = 1000;
const LEGACY_READ_MS = 10_000;
/**
 * The accept rule is repaired when the firewall has been unchanged for `QUIET_MS`, or at the latest after
 * `MAX_DEFERRAL_MS`. Without the wait, a script that runs `iptables -F` and then `iptables -X` would fail, because
 * weir's chain would be in use again.
 */
const QUIET_MS = 500;
const MAX_DEFERRAL_MS = 5000;
/** The pause after a check is this multiple of its duration, so that a series of changes takes little CPU time. */
const PAUSE_FACTOR = 10;
const MIN_PAUSE_MS = 20;
/** The interval at which connections to removed backends are checked. */
const DRAIN_MS = 2000;
/**
 * The flags of a host on which all connections with the world pass the stack. CONFIG_HOST_STACK covers new connections,
 * and CONFIG_HANDED_OVER those that began with direct host routing.
 */
const STACK_FLAGS = ConfigFlag.CONFIG_HOST_STACK | ConfigFlag.CONFIG_HANDED_OVER;

/** Whether another runtime has networks or containers here. Such a container can also be on a network of Docker. */
function hasOthers({ others, otherAddresses }: NetworkOwners): boolean {
  return others || (otherAddresses?.().length ?? 0) > 0;
}

export class HostRouting {
  /** Called when the host has got its first REDIRECT rule, or has lost its last one. */
  readonly onRedirects = new Listeners<[hasRedirects: boolean]>();
  /** Called with all chains after they may have changed. If a listener throws, the check is repeated. */
  readonly onChains = new Listeners<[readonly Chain[]]>();
  /** Called at each change of nf_tables, before the pause between two checks. Listeners must be quick, and not throw. */
  readonly onNotified = new Listeners();
  readonly #options: HostRoutingOptions;
  readonly #tables = new OwnTables();
  readonly #docker = new DockerSettings();
  /**
   * The published ports whose new connections the host's own firewall rules must accept (host-consent.ts), as last
   * written.
   */
  #consentPorts: readonly ConsentPort[] = [];
  readonly #tracked = new TrackedConnections(PUBLISHED);
  readonly #stale: StaleConnections;
  #state: HostRoutingState;
  /** What the tables were last built from. Undefined until `start`. */
  #facts: HostFacts | undefined;
  #watch: Disposable | undefined;
  #task: Task | undefined;
  #cleanupTask: Task | undefined;
  readonly #polled = new PolledFiles();
  readonly #ipv6Forwarding = sysctlPath(IPV6_FORWARDING);
  /** A summary of the forwarding settings and the firewalls' state. If it changes, the rules are read again. */
  #fingerprint = '';
  /** The last result of `OwnTables.foreignChanges`, or undefined if it must be read again. */
  #foreignChanges: number | undefined;
  /** Whether there are, or have been, node ports or external addresses of Kubernetes. */
  #hasExposed = false;
  /** Times of `performance.now()`: the earliest check after an event, and the next one without an event. */
  #pauseEnd = 0;
  #nextCheckAt = 0;
  /** Since when the repair of the accept rule waits for the end of a series of changes. */
  #deferredSince: number | undefined;

  constructor(options: HostRoutingOptions) {
    this.#options = options;
    const ownAddresses = (): Set<string> =>
      new Set([...options.netlink.addresses().map(({ address }) => address), ...options.floating()]);
    this.#stale = new StaleConnections(this.#tracked, { ...options, ownAddresses });
    this.#state = { skipsStack: options.skipsStack, chains: [], lacksInput: false };
  }

  /** Whether the host has a REDIRECT rule, which needs an address on the device of a container. */
  get #hasRedirects(): boolean {
    return this.#state.chains.some(({ rules }) => rules.some(({ redirects }) => redirects));
  }

  /**
   * Writes the tables, and sets whether new connections pass the stack. Until then, the previous agent's tables stay in
   * force.
   */
  start(): void {
    const { skipsStack, supervisor } = this.#options;
    this.#watch = watchPacketFilters(() => {
      this.#foreignChanges = undefined;
      this.onNotified.emit();
      this.#task?.wake();
    });
    this.#docker.refresh();
    this.#facts = this.#readFacts([]);
    if (skipsStack) this.#setFlags(0);
    this.update();
    // The flag is set even if the tables could not be written, so that the host's rules are never bypassed.
    if (!skipsStack) this.#setFlags(this.#flags | ConfigFlag.CONFIG_HOST_STACK);
    this.#task = supervisor.start({
      name: "follow the host's firewall",
      // `weir status` reports a failure, not a warning, if this task keeps failing.
      isVital: true,
      run: () => this.#poll(),
    });
    this.#cleanupTask = supervisor.start({
      name: 'delete outdated connections of netfilter',
      everyMs: 60_000,
      run: () => this.#deleteStaleConnections(),
    });
  }

  /**
   * Moves open connections from direct host routing to the stack. Call it once all attached programs are those of this
   * process.
   */
  async takeOver(): Promise<void> {
    const { skipsStack, conntrack, isOurs, log } = this.#options;
    this.#attempt('remove the table inet weir', () => removeTables(this.#state.chains, ['inet']));
    if (skipsStack || this.#flags === STACK_FLAGS) return;
    const result = await takeOver(conntrack, this.#tracked, isOurs);
    this.#setFlags(STACK_FLAGS);
    if (result.refused > 0)
      log.warn('netfilter has refused some open connections, which will be reset', result);
    else if (result.taken > 0)
      log.info('netfilter translates the open connections now', { connections: result.taken });
  }

  /** Updates the tables after uplinks, bridges, networks or addresses may have changed. Does not throw. */
  noteDevices(): void {
    if (this.#facts === undefined) return;
    if (JSON.stringify(this.#readFacts(this.#state.chains)) === JSON.stringify(this.#facts)) return;
    this.#nextCheckAt = 0;
    this.update();
  }

  /**
   * Updates the tables after published ports have changed. Does not throw: the next check retries, and `weir status`
   * shows the error.
   */
  notePorts(): void {
    this.#noteDockerd();
    const facts = this.#facts;
    if (facts === undefined) return;
    this.#attempt("write weir's tables", () => {
      const published = this.#published(facts);
      // The first port of another runtime's container can make `FORWARD_FLAG` necessary, which also changes the accept
      // rule.
      if (!canAsk(published.asked, facts)) this.noteDevices();
      this.#tables.update(this.#facts ?? facts, published);
      if (this.#stale.follow(published.frontends)) this.#cleanupTask?.wake();
    });
  }

  /** Updates the tables from the old and the new public frontends of a port with Kubernetes' rules. Does not throw. */
  noteExposed(former: readonly Frontend[], frontends: readonly Frontend[]): void {
    const [before = [], now = []] = [former, frontends].map((all) =>
      all.filter(({ isFloating }) => !isFloating),
    );
    this.#tables.expose(before, now);
    if (this.#stale.followExposed(before, now)) this.#cleanupTask?.wake();
    this.#hasExposed = true;
    if (this.#facts?.hasExposed === false) this.noteDevices();
    else this.notePorts();
  }

  /** Writes what has changed. Does nothing before `start`. Throws KernelError. */
  writeTables(): void {
    if (this.#facts !== undefined) this.#tables.update(this.#facts, this.#published(this.#facts));
  }

  /** Schedules the deletion of the conntrack entries of a removed endpoint. */
  noteRemoved(addresses: readonly string[]): void {
    this.#stale.noteRemoved(addresses);
    this.#cleanupTask?.wake();
  }

  /** Returns the uplinks whose IPv4 packets the host does not forward, if a network needs that. */
  unforwarded(): string[] {
    if (this.#options.subnets().length === 0) return [];
    return unforwardedDevices(this.#options.uplinks.current.map(({ name }) => name));
  }

  /** Returns the number of netfilter's connections, and its limit. */
  usage(): { tracked: number; most: number } {
    const read = (name: string): number => Number(readSysctl(`net.netfilter.nf_conntrack_${name}`) ?? 0);
    return { tracked: read('count'), most: read('max') };
  }

  /** Checks now if the firewall may have changed. Call it before a container can send. Does not throw. */
  update(): HostRoutingState {
    this.#foreignChanges = undefined; // The counter is read again, because a notification may not have arrived yet.
    if (this.#facts !== undefined) this.#refresh(0);
    return this.#state;
  }

  /** Returns the host's rules, and the traffic that passes them. Does not throw. */
  survey(): {
    chains: readonly Chain[];
    families: Family[];
    asked: readonly ConsentPort[];
    hasPorts: boolean;
  } {
    this.#noteDockerd();
    const subnets = this.#options.skipsStack ? [] : this.#options.subnets();
    const families = [...new Set(subnets.map(({ cidr }) => parseCidr(cidr).family))];
    const hasPorts = this.#options.frontends().some(isPublic);
    return { chains: this.update().chains, families, asked: this.#consentPorts, hasPorts };
  }

  /** See `OwnTables.foreignClasses`. */
  foreignClasses(): number[] {
    return this.#tables.foreignClasses();
  }

  /** Stops watching the firewall. The tables and the accept rule stay in place. */
  async close(): Promise<void> {
    this.#facts = undefined;
    this.#watch?.[Symbol.dispose]();
    await Promise.all([this.#task?.stop(), this.#cleanupTask?.stop()]);
    this.#tables.close();
    this.#tracked.close();
    this.#polled.close();
  }

  /** Updates the tables if dockerd has restarted with other firewall settings. */
  #noteDockerd(): void {
    if (this.#facts?.hasDocker === true && this.#docker.refresh()) this.noteDevices();
  }

  #published(facts: HostFacts): Published {
    const frontends = this.#options.frontends();
    const translated = frontends.filter((each) => isPublic(each) && (!facts.skipsStack || each.isFloating));
    this.#consentPorts = consentPorts(
      translated,
      facts,
      new Set(this.#options.owners?.().otherAddresses?.()),
    );
    return { frontends, asked: this.#consentPorts };
  }

  /** Checks the firewall unless the pause after the last check still lasts. Returns the delay until the next run. */
  #poll(): number {
    const pause = this.#pauseEnd - performance.now();
    if (pause > 0) return pause;
    this.#refresh(MAX_DEFERRAL_MS);
    return this.#deferredSince === undefined ? POLL_MS : QUIET_MS;
  }

  /** Deletes outdated conntrack entries. Returns the delay until the next run if some ports must be checked again. */
  #deleteStaleConnections(): number | undefined {
    if (this.#stale.isPending) this.#stale.sweep();
    return this.#stale.isPending ? DRAIN_MS : undefined;
  }

  /**
   * Checks the firewall if it has changed or a check is due. While changes continue, the repair of the accept rule is
   * deferred for at most `maxDeferralMs`; 0 repairs it at once.
   */
  #refresh(maxDeferralMs: number): void {
    const started = performance.now();
    const hasChanged = this.#hasChanged();
    if (!hasChanged && started < this.#nextCheckAt) return;
    const since = this.#deferredSince ?? started;
    this.#deferredSince = hasChanged && started - since < maxDeferralMs ? since : undefined;
    const hadRedirects = this.#hasRedirects;
    this.#check();
    if (this.#hasRedirects !== hadRedirects) this.onRedirects.emit(!hadRedirects);
    const now = performance.now();
    this.#pauseEnd = now + Math.min(Math.max((now - started) * PAUSE_FACTOR, MIN_PAUSE_MS), POLL_MS);
    this.#nextCheckAt = now + this.#validityMs();
  }

  /** Returns how long the last check holds if no change is noticed. */
  #validityMs(): number {
    const { problem, chains } = this.#state;
    if ((problem ?? this.#deferredSince) !== undefined) return 0;
    return chains.some(({ firewall }) => firewall !== 'nf_tables') ? LEGACY_READ_MS : Infinity;
  }

  #hasChanged(): boolean {
    const before = this.#fingerprint;
    try {
      const ipv4 = this.#facts?.closesIpv4From.map(ipv4ForwardingSetting).join();
      const ipv6 = this.#polled.read(this.#ipv6Forwarding);
      this.#foreignChanges ??= this.#tables.foreignChanges();
      this.#fingerprint = [ipv4, ipv6, legacyFingerprint(this.#polled), this.#foreignChanges].join();
    } catch {
      return true; // The check reports the error.
    }
    return this.#fingerprint !== before;
  }

  /** Reads all chains, and repairs the tables and the accept rule. A failed step does not stop the later ones. */
  #check(): void {
    const { problem: before, ...state } = this.#state;
    this.#state = state;
    this.#attempt("read the host's rules", () => (state.chains = readChains()), before);
    this.#attempt('write the host firewall', () => this.onChains.emit(state.chains), before);
    this.#attempt("write weir's tables", () => this.#repairTables(state.chains), before);
    if (this.#deferredSince === undefined)
      this.#attempt("add weir's accept rule", () => this.#ensureAcceptRule(state.chains), before);
    this.#state.lacksInput = this.#tables.withoutInput.size > 0;
  }

  #ensureAcceptRule(chains: readonly Chain[]): void {
    const facts = this.#facts ?? this.#readFacts(chains);
    const flagFamilies = ([4, 6] as const).filter((family) => usesFlag(family, facts));
    ensureAcceptRule(chains, { flagFamilies, hasExposed: facts.hasExposed });
  }

  #repairTables(chains: readonly Chain[]): void {
    const facts = (this.#facts = this.#readFacts(chains));
    const published = this.#published(facts);
    const wasDamaged = this.#tables.repair(facts, published, chains);
    if (facts.closesIpv6) enableIpv6Forwarding();
    enableIpv4Forwarding(facts.closesIpv4From);
    const isChanged = this.#stale.follow(published.frontends);
    // Until `takeOver` is done, the programs of direct host routing may still translate connections that netfilter has not.
    const isBeforeTakeOver = this.#flags !== STACK_FLAGS;
    if (wasDamaged) this.#stale.sweepAll((connection) => isBeforeTakeOver || keepsAddress(connection, facts));
    if (wasDamaged || isChanged) this.#cleanupTask?.wake();
  }

  /** Runs a task, and records a failure for `weir status`. The failure is logged unless it equals `known`. */
  #attempt(what: string, task: () => unknown, known?: string): void {
    try {
      task();
    } catch (error) {
      const problem = `cannot ${what}: ${describeError(error)}`;
      if (this.#state.problem === undefined && problem !== known) this.#options.log.warn(problem);
      this.#state.problem ??= problem;
      this.#nextCheckAt = 0;
    }
  }

  /** Collects everything that the tables depend on, except published ports. tables.ts explains each field. */
  #readFacts(chains: readonly Chain[]): HostFacts {
    const { skipsStack, netlink, uplinks, namedUplinks, nativeCidrs, masqueradePorts } = this.#options;
    const subnets = this.#options.subnets();
    const bridges = netlink.links('bridge').map(({ name }) => name);
    const forwarding = ipv6Forwarding();
    const floating = this.#options.floating();
    const forwarded = skipsStack ? floating : subnets.map(({ cidr }) => cidr);
    const needsIpv6 = forwarded.some((each) => each.includes(':'));
    const closesIpv6 = forwarding === 'for weir' || (forwarding === 'off' && needsIpv6);
    const owners = this.#options.owners?.() ?? { docker: true, others: false };
    const exits = uplinks.exits.map(({ name }) => name);
    const hasDesktop = netlink.link(DESKTOP_DEVICE) !== undefined;
    const closesIpv4From = forwardedForWeir(
      hasDesktop ? [...exits, DESKTOP_DEVICE] : exits,
      forwarded.length > 0 && owners.others,
    );
    const nonBridgeUplinks = uplinks.current
      .map(({ name }) => name)
      .filter((name) => this.#hasExposed && !bridges.includes(name));
    const modeOf = (family: Family): DockerPortMode =>
      findDockerPortMode(family, chains, this.#docker.withoutRules.includes(family));
    const isInside = (bridge: string): boolean => !uplinks.current.some(({ name }) => name === bridge);
    return {
      skipsStack,
      masqueradePorts,
      nativeCidrs,
      namedUplinks,
      subnets: specialSubnets(subnets, netlink),
      exits,
      bridges: closesIpv6 || closesIpv4From.length > 0 ? bridges : [],
      insideBridges: namedUplinks.length > 0 ? bridges.filter(isInside) : [],
      closesIpv4From,
      closesIpv6,
      dockerPortModes: { 4: modeOf(4), 6: modeOf(6) },
      hasDocker: owners.docker,
      hasOthers: hasOthers(owners),
      restrictsByMark: restrictsByMark(chains),
      guardsBridges: guardsBridges(chains),
      openSubnets: openSubnets(subnets),
      internalSubnets: subnets.flatMap(({ cidr, isInternal }) => (isInternal ? cidr : [])),
      floating,
      hasExposed: this.#hasExposed,
      plainUplinks: nonBridgeUplinks,
      hasDesktop,
      hasFirewalld: chains.some(({ table }) => table === 'firewalld'),
    };
  }

  get #flags(): number {
    return (this.#options.maps.config.get(0)?.flags ?? 0) & STACK_FLAGS;
  }

  #setFlags(flags: number): void {
    const { config } = this.#options.maps;
    const current = config.get(0);
    if (current !== undefined) config.set(0, { ...current, flags: (current.flags & ~STACK_FLAGS) | flags });
  }
}
