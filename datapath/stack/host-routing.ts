/**
 * Decides whether traffic between containers and the world passes the host's network stack, or takes the direct way
 * past its firewall and IPsec policies. Follows changes of the host's configuration.
 */
import { describeError, Listeners } from '../../base/index.ts';
import type { Log, Supervisor, Task } from '../../base/index.ts';
import { ConfigFlag } from '../../bpf/index.ts';
import type { Maps } from '../../bpf/index.ts';
import {
  hasIpsecPolicies,
  legacyFingerprint,
  outgoingIpsecPolicies,
  readChains,
  watchPacketFilters,
} from '../../kernel/index.ts';
import type { Chain, Netlink } from '../../kernel/index.ts';
import type { SubnetWithOptions } from '../network/subnet-options.ts';
import type { Uplinks } from '../uplink/uplinks.ts';
import { Dnat, needsDnat } from './dnat.ts';
import { ensureStackRules, forwardingSettings, removeStackRules, unforwardedDevices } from './forwarding.ts';
import type { Devices } from './forwarding.ts';
import { affectingChains } from './host-rules.ts';
import { hostSelectors, IpsecRules } from './ipsec.ts';
import { PortWarnings } from './port-warnings.ts';
import { writeHostRules } from './prerouting.ts';

/** `kernel`: through the stack. `direct`: past it. `auto`: direct, unless the host has rules that need the stack. */
export type HostRoutingMode = 'auto' | 'kernel' | 'direct';

export interface HostRoutingOptions {
  /** Default: auto. */
  hostRouting?: HostRoutingMode;
  maps: Pick<Maps, 'config' | 'hostRule' | 'service' | 'backend' | 'dnat'>;
  netlink: Pick<Netlink, 'link' | 'links' | 'addresses' | 'rules'>;
  uplinks: Pick<Uplinks, 'current' | 'exits'>;
  /** Returns the subnets of the networks. */
  subnets?: () => SubnetWithOptions[];
  /** Destinations that are reached without masquerading. */
  nativeCidrs?: string[];
  supervisor: Supervisor;
  log: Log;
}

export interface HostRoutingState {
  mode: HostRoutingMode;
  usesStack: boolean;
  /** The host's configuration that applies only in the stack, such as "chain DOCKER-USER (ip filter)". */
  reasons: string[];
  chains: readonly Chain[];
  /** The destinations of IPsec policies for the host's own addresses. */
  ipsecPeers?: string[];
  /** Set if netfilter translates published ports. It does not for clients on these bridges. */
  dnat?: { bridges: string[] };
  /** What the last check could not do, as "cannot …". */
  problem?: string;
}

/** iptables-legacy reports no changes. Its sizes are compared at this interval, and all its rules at the longer one. */
const POLL_MS = 1000;
const LEGACY_READ_MS = 10_000;
/** A firewall that reloads has no rules for a moment, so the stack is left only after this time without any. */
const LEAVE_MS = 5000;
/**
 * weir's rules are repaired after this time without a change, or at the latest after the longer one. Otherwise a script
 * would fail that runs `iptables -F` and then `iptables -X`.
 */
const QUIET_MS = 500;
const MAX_DEFERRAL_MS = 5000;
/** The pause after a check is this multiple of its duration, so that a series of changes takes little CPU time. */
const PAUSE_FACTOR = 10;
const MIN_PAUSE_MS = 20;

export class HostRouting {
  readonly portWarnings: PortWarnings;
  readonly #options: HostRoutingOptions;
  readonly #ipsec = new IpsecRules();
  readonly #dnat: Dnat;
  /** Called when `hasRedirects` has become true. */
  readonly onRedirects = new Listeners();
  #state: HostRoutingState;
  #watch: Disposable | undefined;
  #task: Task | undefined;
  #isStale = true;
  #fingerprint = '';
  #devices = '';
  /** Times of `performance.now()`: the earliest check after an event, and the next one without an event. */
  #pauseEnd = 0;
  #due = Infinity;
  /** Since when the stack is in use without a reason. */
  #unneededSince: number | undefined;
  /** Since when the repair of weir's rules waits for the end of a series of changes. */
  #deferredSince: number | undefined;

  constructor(options: HostRoutingOptions) {
    this.#options = options;
    this.#dnat = new Dnat(options);
    this.portWarnings = new PortWarnings(options);
    this.#state = { mode: options.hostRouting ?? 'auto', usesStack: false, reasons: [], chains: [] };
  }

  /** Whether a REDIRECT rule may apply to packets of containers. */
  get hasRedirects(): boolean {
    const { usesStack, chains } = this.#state;
    const redirects = chains.flatMap(({ rules }) =>
      rules.flatMap(({ destination }) => destination?.redirect ?? []),
    );
    return usesStack && redirects.some(({ address }) => address === undefined);
  }

  /** Chooses the way, and starts to watch the firewall and the IPsec policies. */
  start(): void {
    this.#watch = watchPacketFilters(() => this.noteChange());
    this.update();
    this.#task = this.#options.supervisor.start({
      name: "follow the host's firewall",
      isVital: true,
      run: () => this.#poll(),
    });
  }

  /** Schedules a check. Call it after routing rules have changed. */
  noteChange(): void {
    if (this.#isStale) return;
    this.#isStale = true;
    this.#task?.wake();
  }

  /** Checks now if uplinks, bridges, networks or addresses have changed. */
  noteDevices(): void {
    if (this.#task === undefined || this.#describe(this.#readDevices()) === this.#devices) return;
    this.#isStale = true;
    this.update();
  }

  /** Call it after published ports have changed. Does not throw. */
  notePorts(): void {
    try {
      this.#dnat.updatePorts();
    } catch {
      this.noteChange(); // the check tries again, and reports the error
    }
  }

  /** Returns the uplinks whose IPv4 packets the host does not forward. */
  unforwarded(): string[] {
    return unforwardedDevices(this.#options.uplinks.current.map(({ name }) => name));
  }

  /** Checks now if the host may have changed. Call it before a container can send. Does not throw. */
  update(): HostRoutingState {
    this.#refresh(0);
    return this.#state;
  }

  /** The way and the accept rule stay as they are. */
  async close(): Promise<void> {
    this.#watch?.[Symbol.dispose]();
    await this.#task?.stop();
  }

  /** Returns the delay of the next run. */
  #poll(): number {
    const pause = this.#pauseEnd - performance.now();
    if (pause > 0) return pause;
    this.#refresh(MAX_DEFERRAL_MS);
    if (this.#state.usesStack) this.portWarnings.poll(this.#state);
    return this.#deferredSince === undefined ? POLL_MS : QUIET_MS;
  }

  #refresh(maxDeferralMs: number): void {
    const started = performance.now();
    const hasChanged = this.#hasSilentChange() || this.#isStale;
    if (!hasChanged && started < this.#due) return;
    this.#isStale = false;
    const since = this.#deferredSince ?? started;
    this.#deferredSince = hasChanged && started - since < maxDeferralMs ? since : undefined;
    const hadRedirects = this.hasRedirects;
    this.#check();
    if (this.hasRedirects && !hadRedirects) this.onRedirects.emit();
    const now = performance.now();
    this.#pauseEnd = now + Math.min(Math.max((now - started) * PAUSE_FACTOR, MIN_PAUSE_MS), POLL_MS);
    this.#due = now + this.#validityMs();
  }

  /** Returns how long the last check holds if no change is noticed. */
  #validityMs(): number {
    const { problem, chains } = this.#state;
    if ((problem ?? this.#unneededSince ?? this.#deferredSince) !== undefined) return 0;
    return chains.some(({ firewall }) => firewall !== 'nf_tables') ? LEGACY_READ_MS : Infinity;
  }

  /** Whether something has changed for which the kernel sends no event. */
  #hasSilentChange(): boolean {
    const before = this.#fingerprint;
    try {
      this.#fingerprint = forwardingSettings() + legacyFingerprint();
    } catch {
      return true; // the check reports the error
    }
    return this.#fingerprint !== before;
  }

  #check(): void {
    const before = this.#state;
    const next: HostRoutingState = { mode: before.mode, usesStack: true, reasons: [], chains: [] };
    const attempt = (what: string, task: () => void): void => {
      try {
        task();
      } catch (error) {
        next.problem ??= `cannot ${what}: ${describeError(error)}`;
      }
    };
    let devices: Devices | undefined;
    attempt("read the host's rules", () => {
      next.chains = readChains();
      devices = this.#readDevices();
      this.#devices = this.#describe(devices);
      next.reasons = this.#reasons(next.chains, devices);
    });
    next.usesStack = this.#needsStack(next);
    // never deferred: packets would leave in the clear meanwhile
    if (next.mode !== 'direct' && devices !== undefined)
      attempt('apply IPsec policies to containers', () => this.#followIpsec(next));
    // without weir's rules the stack may drop the traffic, but the host's rules are never bypassed
    const mayWrite = this.#deferredSince === undefined || next.usesStack !== before.usesStack;
    if (next.mode !== 'direct' && mayWrite)
      attempt("add weir's firewall rules", () => devices && ensureStackRules(next, devices));
    if (next.usesStack)
      attempt('translate published ports in netfilter', () => devices && this.#followPorts(next, devices));
    const { maps, netlink } = this.#options;
    attempt('copy redirects and guards', () => writeHostRules(maps.hostRule, next.chains, netlink));
    attempt('configure the datapath', () => this.#setFlag(next.usesStack));
    if (!next.usesStack) attempt('end the translation in netfilter', () => this.#dnat.end(next.chains));
    if (next.mode === 'direct') attempt("remove weir's firewall rules", () => removeStackRules(next.chains));
    this.#state = next;
    this.#logChanges(before, next);
  }

  #logChanges(before: HostRoutingState, next: HostRoutingState): void {
    const { log } = this.#options;
    if (next.problem !== undefined && next.problem !== before.problem) log.warn(next.problem);
    if (next.usesStack !== before.usesStack)
      log.info('host routing', {
        way: next.usesStack ? 'kernel' : 'direct',
        reasons: next.reasons.join(', '),
      });
  }

  /** A round lasts as long as the stack is in use, because a firewall that reloads has no rules for a moment. */
  #followPorts(state: HostRoutingState, { bridges }: Devices): void {
    const { mode, chains } = state;
    if (mode !== 'kernel' && !this.#dnat.isOn && !needsDnat(chains)) return;
    const { exits } = this.#options.uplinks;
    // with br_netfilter, the packets of a bridge pass the hook prerouting before the datapath has seen them
    const devices = exits.flatMap(({ name, ifindex }) => (bridges.includes(name) ? [] : ifindex));
    this.#dnat.ensure(chains, devices);
    state.dnat = { bridges: exits.map(({ name }) => name).filter((name) => bridges.includes(name)) };
  }

  #followIpsec(state: HostRoutingState): void {
    const { netlink, nativeCidrs = [] } = this.#options;
    const subnets = this.#options.subnets?.() ?? [];
    const selectors = hostSelectors(outgoingIpsecPolicies(), subnets, netlink);
    state.ipsecPeers = [...new Set(selectors.map(({ destination }) => destination.text))];
    this.#ipsec.ensure(state.chains, selectors, { subnets, nativeCidrs });
  }

  /** Returns what the rules depend on besides the firewall, as text. */
  #describe(devices: Devices): string {
    const { netlink, subnets } = this.#options;
    return JSON.stringify([devices, subnets?.(), netlink.addresses().map(({ address }) => address)]);
  }

  #reasons(chains: readonly Chain[], { inside }: Devices): string[] {
    const { netlink } = this.#options;
    const rules = [...netlink.rules(4), ...netlink.rules(6)];
    const names = inside.flatMap(({ name, index }) => [[name, name] as const, [index, name] as const]);
    return [
      ...affectingChains(chains, new Map<string | number, string>(names)),
      ...(rules.some(({ mark }) => mark !== undefined) ? ['routing rules on marks'] : []),
      ...(hasIpsecPolicies() ? ['IPsec policies'] : []),
    ];
  }

  #readDevices(): Devices {
    const { netlink, uplinks, subnets } = this.#options;
    const links = netlink.links().filter(({ loopback, kind }) => loopback || kind === 'bridge');
    const inside = links.filter(({ index }) => !uplinks.current.some(({ ifindex }) => ifindex === index));
    return {
      exits: uplinks.exits.map(({ name }) => name),
      inside: inside.map(({ name, index }) => ({ name, index })),
      bridges: links.filter(({ loopback }) => !loopback).map(({ name }) => name),
      hasIpv6: subnets?.().some(({ cidr }) => cidr.includes(':')) ?? false,
    };
  }

  #needsStack({ mode, reasons, problem }: HostRoutingState): boolean {
    if (mode !== 'auto') return mode === 'kernel';
    const since = this.#unneededSince ?? performance.now();
    this.#unneededSince = undefined;
    if (reasons.length > 0 || problem !== undefined) return true;
    const isInUse = ((this.#options.maps.config.get(0)?.flags ?? 0) & ConfigFlag.CONFIG_HOST_STACK) !== 0;
    if (!isInUse || performance.now() - since >= LEAVE_MS) return false;
    this.#unneededSince = since;
    return true;
  }

  #setFlag(usesStack: boolean): void {
    const { config } = this.#options.maps;
    const current = config.get(0);
    if (current === undefined) return;
    const others = current.flags & ~ConfigFlag.CONFIG_HOST_STACK;
    const flags = usesStack ? others | ConfigFlag.CONFIG_HOST_STACK : others;
    if (flags !== current.flags) config.set(0, { ...current, flags });
  }
}
