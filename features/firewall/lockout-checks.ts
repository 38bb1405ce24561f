/**
 * Keeps administrators from locking themselves out with the host firewall. For example, `weir firewall set all:443`
 * would cut the SSH session in which it is typed. So these checks run before a change of the rules, of the mode, of an
 * address set that a rule names (`@NAME`), or of the host's membership in a cluster.
 *
 * A check computes the verdict for each open SSH connection before and after the change. It throws UserError
 * HOST_LOCKOUT if one passes only before. Only the mode `enforce` drops packets, and so can cut a connection. Rules
 * call the cluster's other hosts `remote-node`, and all other machines `world`.
 */
import { isDeepStrictEqual } from 'node:util';
import { type api, type Log, TCP, UserError } from '../../base/core/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import {
  lockoutError,
  type nft,
  type SshConnection,
  sessionConnections,
  sshPorts,
} from '../../base/kernel/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { HOSTS, type Questions } from '../../cluster/index.ts';
import { type HostFacts, masqueradeRanges } from '../../network/datapath/index.ts';
import { POLICY_KEY, readLargeState, readState } from '../../network/index.ts';
import type { NetworkConfig } from '../../network/settings.ts';
import {
  compile,
  coversPort,
  decide,
  decideHost,
  type Host,
  type HostPolicy,
  isHostRule,
  namedSets,
  type Peer,
  resolveHost,
  type Rule,
} from '../../policy/index.ts';
import type { BlockLists, Entries, Needed, StoredLists } from '../block/index.ts';
import { setMembership } from './address-sets.ts';
import type { HostFirewall } from './host-firewall.ts';

/** The name of the remote call that runs `cutBy` on another host. */
export const LOCKOUT_QUESTION = 'ssh-lockout';
/** Shorter than the default for questions, because each change of the hosts' rules waits for it. */
const CHECK_MS = 3_000;
/** The time in which a host that answers no probes must accept the connection. TCP repeats a lost SYN after a second. */
const CONNECT_MS = 1_300;
const HINT = 'allow this client, or add --force';

interface Sources {
  config: Pick<NetworkConfig, 'masqueradePorts'>;
  log: Log;
  datapath: {
    endpoints: {
      list(): {
        addresses: readonly string[];
        isBridged?: boolean | undefined;
        owner?: { identity: number } | undefined;
      }[];
    };
  };
  hostFirewall: HostFirewall;
  questions: Pick<Questions, 'askAll'>;
  labelsOf: (identity: number) => string[];
  blockLists: Pick<BlockLists, 'checkNetworks'>;
  storedLists: Pick<StoredLists, 'set'>;
}

export class Lockout {
  readonly #parts: Sources;
  readonly #sessions: () => SshConnection[];

  /** `sessions` returns the connections that a change must not cut. */
  constructor(parts: Sources, sessions = sessionConnections) {
    this.#sessions = sessions;
    this.#parts = parts;
  }

  /** Checks an import or a deletion, on all hosts that answer. */
  async checkRules(before: readonly Rule[], after: readonly Rule[]): Promise<void> {
    const rules = after.filter(isHostRule);
    if (isDeepStrictEqual(before.filter(isHostRule), rules)) return;
    refuse('the change', this.cutBy(rules));
    this.#parts.blockLists.checkNetworks(sshNetworks(this.#parts.hostFirewall.policyOf(rules)));
    refuse('the change', await this.#cutElsewhere(rules));
  }

  /** Returns the SSH connections to this host that these rules would cut. Other hosts request this before a change. */
  cutBy(rules: readonly Rule[]): SshConnection[] {
    return this.#cut({ policy: this.#parts.hostFirewall.policyOf(rules) });
  }

  /** Checks that replacing the addresses of a set with `next` cuts no SSH connection. */
  checkSet(name: string, next: Entries): void {
    const { policy } = this.#parts.hostFirewall;
    const inNext = setMembership(() => next);
    const inSet = (set: string, address: string): boolean =>
      (set === name ? inNext : policy.inSet)?.(set, address) === true;
    refuse(`the change of the set ${name}`, this.#cut({ policy: { ...policy, inSet } }));
  }

  /**
   * Checks a change to the mode `enforce`. The other modes drop nothing, so the state before counts as having no rules.
   */
  checkEnforce(): void {
    const { hostFirewall } = this.#parts;
    if (hostFirewall.mode === 'enforce') return;
    const after = this.#currentState();
    refuse('the mode enforce', this.#cutBetween({ ...after, policy: hostFirewall.policyOf([]) }, after));
  }

  /**
   * Checks the policy of the cluster that this host is about to join, whose store is `shared`. The cluster's hosts
   * count as `remote-node`. Also throws FIREWALL_SET and FIREWALL_LOST.
   */
  async checkJoin(shared: Store): Promise<void> {
    const [entry, hosts] = await Promise.all([shared.get(POLICY_KEY), shared.list(HOSTS)]);
    const rules = (await readLargeState(entry?.value))?.rules;
    const addresses = hosts.flatMap(({ value }) => {
      const { address, addresses: otherAddresses = [] } = (value ?? {}) as Partial<HostFacts>;
      return [address, ...otherAddresses];
    });
    if (rules !== undefined) this.#requireSets('the policy of the cluster', rules);
    const cut = this.#cut({
      ...(rules && { policy: this.#parts.hostFirewall.policyOf(rules) }),
      isClusterHost: (address) => addresses.includes(address),
    });
    refuse('the policy of the cluster', cut);
    if (rules !== undefined) this.#requireFirewall(rules);
  }

  /**
   * @error FIREWALL_LOST This host has a [firewall](host-firewall.md), and was about to join a cluster. A host that
   * joins takes over the cluster's policy. No rule of that policy selects this host, so all its ports would be open,
   * and the join is refused. Run `weir firewall set --all-hosts` in the cluster first. Or join with `--force`, and then
   * run `weir firewall set` on this host again.
   */
  #requireFirewall(rules: readonly Rule[]): void {
    const { hostFirewall } = this.#parts;
    const isClosed = hostFirewall.mode === 'enforce' && hostFirewall.policy.isEnforced;
    if (!isClosed || hostFirewall.policyOf(rules).isEnforced) return;
    throw new UserError('FIREWALL_LOST', 'the policy of the cluster would open all ports of this host', {
      hint: 'run `weir firewall set --all-hosts` in the cluster first, or add --force and set the list again',
    });
  }

  /** Checks the policy in a backup, from which `weir cluster restore` is about to create a cluster. */
  checkRestore({ entries }: api.ClusterBackup): void {
    const rules = readState(entries.find(({ key }) => key === POLICY_KEY)?.value)?.rules;
    if (rules === undefined) return;
    this.#requireSets('the policy of the backup', rules);
    refuse('the policy of the backup', this.cutBy(rules));
  }

  /**
   * Throws UserError FIREWALL_SET if the rules for this host name sets that it lacks. Such a set admits nobody, which
   * would look like a lock-out, or close a port to its clients.
   */
  #requireSets(policy: string, rules: readonly Rule[]): void {
    const { hostFirewall, storedLists } = this.#parts;
    const named = namedSets(hostFirewall.policyOf(rules).rules.map(({ rule }) => rule));
    const missing = [...new Set(named)].filter((name) => storedLists.set(name) === undefined);
    if (missing.length === 0) return;
    const imports = missing.map((name) => `\`weir block import FILE --list ${name} --set\``).join(' and ');
    const names = missing.map((name) => `@${name}`).join(', ');
    throw new UserError('FIREWALL_SET', `${policy} names ${names}, but this host has no such set`, {
      hint: `each host has its own sets, and a backup has none: run ${imports}, and repeat this command`,
    });
  }

  /** Checks that this host can leave its cluster. The rules stay, but the other hosts become `world`. */
  checkLeave(): void {
    refuse('leaving the cluster', this.#cut({ isClusterHost: () => false }));
  }

  /** Returns the connections that the rules would cut on other hosts. One that does not answer must not prevent a change. */
  async #cutElsewhere(rules: readonly Rule[]): Promise<(SshConnection & { host: string })[]> {
    const { questions, log } = this.#parts;
    const timeout = { fullMs: CHECK_MS, connectMs: CONNECT_MS };
    const { answers, unavailable } = await questions.askAll<SshConnection[]>(LOCKOUT_QUESTION, rules, {
      timeout,
    });
    for (const { node: host, reason } of unavailable)
      log.warn('cannot check the SSH connections of another host', { host, reason });
    return [...answers].flatMap(([host, cut]) => cut.map((connection) => ({ ...connection, host })));
  }

  /** Returns the connections that would be cut if `change` replaced these parts of the present state. */
  #cut(change: Partial<FirewallState>): SshConnection[] {
    const before = this.#currentState();
    return this.#parts.hostFirewall.mode === 'enforce'
      ? this.#cutBetween(before, { ...before, ...change })
      : [];
  }

  #cutBetween(before: FirewallState, after: FirewallState): SshConnection[] {
    if (!after.policy.isEnforced) return [];
    const { config, hostFirewall } = this.#parts;
    return cutConnections(
      this.#sessions(),
      { before, after },
      {
        host: hostFirewall.host,
        masqueradePorts: masqueradeRanges(config.masqueradePorts),
        containerAt: (address) => this.#containerAt(address),
      },
    );
  }

  #currentState(): FirewallState {
    const { hostFirewall } = this.#parts;
    return { policy: hostFirewall.policy, isClusterHost: (address) => hostFirewall.isClusterHost(address) };
  }

  #containerAt(address: string): Peer | undefined {
    const { datapath, labelsOf } = this.#parts;
    // The firewall knows a container on one of Docker's bridges only by its address.
    const id = datapath.endpoints
      .list()
      .find(({ addresses, isBridged }) => !isBridged && addresses.includes(address))?.owner?.identity;
    return id === undefined ? undefined : { id, labels: labelsOf(id) };
  }
}

/**
 * Returns the networks that the rules admit to SSH, on port 22 and on the ports of the running SSH servers. A wider
 * entry of a block list does not block these networks. A range of all addresses, such as 0.0.0.0/0, is left out.
 */
export function sshNetworks({ entries }: HostPolicy): Needed {
  const ranged = entries.filter(({ verdict, ranges }) => verdict.reason === 'allow' && ranges !== undefined);
  const ports = ranged.length === 0 ? [] : sshPorts();
  return ranged
    .filter((entry) => entry.ports.some((range) => ports.some((port) => coversPort(range, TCP, port))))
    .flatMap(({ ranges = [] }) => ranges.filter(({ cidr }) => !cidr.endsWith('/0')))
    .map(({ cidr }) => [cidr, 'a network that the firewall admits to SSH']);
}

function refuse(change: string, cut: Parameters<typeof lockoutError>[1]): void {
  if (cut.length > 0) throw lockoutError(change, cut, HINT);
}

/** The state that determines a connection's verdict, before or after a change. */
export interface FirewallState {
  policy: HostPolicy;
  isClusterHost: (address: string) => boolean;
}

export interface Clients {
  host: Host;
  masqueradePorts: readonly nft.PortRange[];
  /** Returns the identity of this host's container with an address. */
  containerAt: (address: string) => Peer | undefined;
}

/**
 * Finds the SSH connections that a change of the host firewall would cut. Returns the connections that pass before the
 * change, and not after it.
 */
export function cutConnections(
  connections: readonly SshConnection[],
  { before, after }: Record<'before' | 'after', FirewallState>,
  clients: Clients,
): SshConnection[] {
  return connections.filter((each) => !passes(each, after, clients) && passes(each, before, clients));
}

/** Returns whether the firewall in this state would admit the connection. */
function passes(
  connection: SshConnection,
  { policy, isClusterHost }: FirewallState,
  clients: Clients,
): boolean {
  const { client, clientPort, port, protocol, isOutgoing } = connection;
  // This host has opened the connection, and replies always pass.
  if (isOutgoing === true) return true;
  const peer = clients.containerAt(client);
  // The client is a container of this host. The BPF programs check those by identity, and not the table.
  if (peer !== undefined) {
    const entries = resolveHost(compile(policy.rules.map(({ rule }) => rule)), clients.host, [peer]);
    if (entries === undefined) return true;
    return (
      decide(entries, {
        direction: 'ingress',
        peer,
        sameNetwork: peer.id !== RESERVED.init,
        protocol,
        port,
      }).verdict === 'allow'
    );
  }
  // A client on another host of the cluster is a container there if its source port is a masquerade port.
  const isMasqueraded = clients.masqueradePorts.some(
    ({ first, last }) => clientPort >= first && clientPort <= last,
  );
  return decideHost(policy, {
    source: client,
    protocol,
    port,
    isClusterHost: isClusterHost(client),
    isMasqueraded,
  }).allowed;
}
