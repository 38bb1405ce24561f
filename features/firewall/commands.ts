/**
 * The agent's side of `weir firewall`, with which users restrict who can reach the host's ports. `weir firewall set
 * '203.0.113.0/24:22, all:443'` stores its list as one rule of the policy, with a label that names the host, so the
 * next `set` replaces it. Most of this file computes the commands' output: the ports that are in use, and the clients
 * to which each is open.
 *
 * A service can also have a port on a "floating" address, which moves between the hosts of a cluster. The firewall that
 * applies to such a port is that of the address's current holder, so this host asks that host.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  type api,
  type Call,
  describeError,
  ipFamily,
  type Routes,
  SCTP,
  TCP,
  UDP,
  UserError,
} from '../../base/core/index.ts';
import { type Chain, readChains, SSH_PORT, SSH_SERVERS, sshConnections } from '../../base/kernel/index.ts';
import type { Questions } from '../../cluster/index.ts';
import type { AuditedChange, PolicyRepository, Rollback } from '../../network/index.ts';
import {
  firewallLabel,
  type HostPolicy,
  type Openness,
  opennessCheck,
  parseFirewallRule,
} from '../../policy/index.ts';
import type { HostFirewall } from './host-firewall.ts';
import type { Lockout } from './lockout-checks.ts';
import {
  exemptTraffic,
  needsNoRule,
  isLoopback,
  publishedOn,
  type PublishedSources,
  type UsedPort,
  usedPorts,
} from './used-ports.ts';

/** The name of the remote call that returns to whom another host's firewall opens a port. */
export const PORT_QUESTION = 'firewall of a port';

const PROTOCOLS: Record<UsedPort['protocol'], number> = { TCP, UDP, SCTP };

/** What the commands read from the kernel. */
const KERNEL = { usedPorts, readChains, sshConnections };

interface Sources extends PublishedSources {
  kernel: typeof KERNEL;
  policy: Pick<PolicyRepository, 'select' | 'import' | 'delete'>;
  rollback: Pick<Rollback, 'waiting'>;
  hostFirewall: HostFirewall;
  lockout: Pick<Lockout, 'checkEnforce'>;
  /** Runs a change of the policy, and writes it to the audit log. */
  audited: AuditedChange;
  questions: Pick<Questions, 'others' | 'ask'>;
  /** Returns the hosts that hold a floating address. */
  floatingHolders: (address: string) => readonly string[];
}

type RuleOptions = Call<'setFirewallRule'>['query'];

/**
 * Returns the routes of the firewall. Each change throws UserError HOST_LOCKOUT if it would cut an SSH connection,
 * unless it is forced.
 */
export function firewallRoutes(sources: Omit<Sources, 'kernel'>, kernel = KERNEL): Routes {
  const parts = { ...sources, kernel };
  const { hostFirewall, lockout, audited } = parts;
  return {
    getFirewall: () => describeFirewall(parts),
    getFirewallMode: () => ({ mode: hostFirewall.mode }),
    setFirewallMode: async ({ body, query, audit }) => {
      const { mode } = body();
      if (mode === 'enforce' && query.force !== true) lockout.checkEnforce();
      const before = hostFirewall.mode;
      await hostFirewall.setMode(mode);
      if (mode !== before) audit({ event: 'firewall.mode', mode });
      const { fileProblem } = hostFirewall;
      if (fileProblem === undefined) return { mode };
      const warning = `the mode is in force, but not saved yet, so a restart of the agent would undo it: ${fileProblem}`;
      return { mode, warnings: [warning] };
    },
    setFirewallRule: (call) =>
      audited(call, 'policy.import', () => set(parts, call.body().entries, call.query)),
    deleteFirewallRule: (call) => audited(call, 'policy.delete', () => unset(parts, call.query)),
  };
}

async function describeFirewall(parts: Sources): Promise<api.FirewallStatus> {
  const { notes, ...sources } = await publishedOn(parts);
  const ports = await parts.kernel.usedPorts(sources);
  const {
    hostFirewall,
    rollback: { waiting },
  } = parts;
  const { mode, policy, tableProblem } = hostFirewall;
  const views = await Promise.all(ports.map((port) => viewsOfPort(parts, port, notes)));
  const failure = tableProblem === undefined ? [] : [`the rules are not in force: ${tableProblem}`];
  return {
    mode,
    hasRules: policy.isEnforced,
    ...(waiting && { pending: waiting }),
    ports: views.flat(),
    notes: [...failure, ...notes, ...otherFirewalls(parts.kernel.readChains())],
  };
}

/**
 * Returns a function that lists the clients to which this host's firewall currently opens a port. If the host has rules
 * that are not in force, `openToIfEnforced` shows what they would do.
 */
export function describePort(hostFirewall: HostFirewall): (port: UsedPort) => api.FirewallPort {
  const { mode, policy, tableProblem } = hostFirewall;
  const isInForce = mode === 'enforce' && tableProblem === undefined;
  const [enforced, withoutRules] = [exposureCheck(policy), exposureCheck(hostFirewall.policyOf([]))];
  return (port) =>
    isInForce || !policy.isEnforced
      ? { ...port, ...enforced(port) }
      : { ...port, ...withoutRules(port), openToIfEnforced: enforced(port).openTo };
}

/** Returns the hosts whose firewall applies to a port: the holders of its floating address, or else this host. */
function decidingHosts(
  { floatingHolders, hostFirewall }: Sources,
  { kind, addresses: [address = ''] }: UsedPort,
): readonly string[] {
  const holders = kind === 'service' ? floatingHolders(address) : [];
  return holders.length > 0 ? holders : [hostFirewall.host.name];
}

/**
 * Returns a port's state on each host whose firewall applies to it. If a host does not answer, the port is shown as
 * open, with a note.
 */
function viewsOfPort(parts: Sources, port: UsedPort, notes: string[]): Promise<api.FirewallPort[]> {
  const { hostFirewall, questions } = parts;
  const view = async (node: string): Promise<api.FirewallPort> => {
    if (node === hostFirewall.host.name) return describePort(hostFirewall)(port);
    try {
      return { ...((await questions.ask(node, PORT_QUESTION, port)) as api.FirewallPort), node };
    } catch (error) {
      notes.push(`${node} decides on ${portName(port)}, and may close it: ${describeError(error)}`);
      return { ...port, openTo: ['all'], except: [], node };
    }
  };
  return Promise.all(decidingHosts(parts, port).map(view));
}

function portName({ port, protocol, addresses }: UsedPort): string {
  return `${port}/${protocol.toLowerCase()} of ${addresses.join(', ')}`;
}

/** Returns a warning if another host's firewall applies to a port, or will if the floating address moves. */
function warnAboutHolders(parts: Sources, port: UsedPort, allHosts: boolean): string[] {
  const others = decidingHosts(parts, port).filter((node) => node !== parts.hostFirewall.host.name);
  const remedy = allHosts ? 'see `weir firewall status`' : 'use --all-hosts';
  if (others.length > 0)
    return [
      `the firewall of ${others.join(', ')} decides on ${portName(port)}, because that address is held there: ${remedy}`,
    ];
  const mayMove =
    !allHosts &&
    parts.questions.others.length > 0 &&
    parts.floatingHolders(port.addresses[0] ?? '').length > 0;
  return mayMove
    ? [`if the address moves, the firewall of another host decides on ${portName(port)}: ${remedy}`]
    : [];
}

/** Replaces the rule of `weir firewall set`. `entries` is the user's list, such as "203.0.113.0/24:22/tcp, all:443". */
async function set(parts: Sources, entries: string, options: RuleOptions): Promise<api.FirewallChange> {
  const { policy: before, host } = parts.hostFirewall;
  const { rule, warnings } = parseFirewallRule(entries, options.allHosts ? undefined : host.name);
  const file = { name: 'the list', text: JSON.stringify([rule]) };
  const { revision } = await parts.policy.import([file], { ...options, replaceAll: false });
  const effect = await describeEffect(parts, before, options);
  return { revision, ...effect, warnings: [...warnings, ...effect.warnings] };
}

async function unset(parts: Sources, options: RuleOptions): Promise<api.FirewallChange> {
  const { policy: before, host } = parts.hostFirewall;
  const label = firewallLabel(options.allHosts ? undefined : host.name);
  if (parts.policy.select([label]).length === 0)
    throw new UserError('POLICY_NOT_FOUND', `no rule has the label ${label}`, {
      hint: `try it ${options.allHosts ? 'without' : 'with'} --all-hosts; \`weir policy get\` shows all rules`,
    });
  const { revision } = await parts.policy.delete({ labels: [label] }, options);
  return { revision, ...(await describeEffect(parts, before, options)) };
}

/**
 * Compares the policy `former` with the present one. Returns the used ports whose clients have changed, and the state of
 * SSH.
 */
async function describeEffect(
  parts: Sources,
  former: HostPolicy,
  { allHosts }: RuleOptions,
): Promise<Omit<api.FirewallChange, 'revision'>> {
  const { mode, policy, host } = parts.hostFirewall;
  const { notes, ...sources } = await publishedOn(parts);
  const ports = await parts.kernel.usedPorts(sources);
  const [before, after] = [exposureCheck(former), exposureCheck(policy)];
  const changed = ports.filter((port) => !needsNoRule(port) && !isDeepStrictEqual(before(port), after(port)));
  const listLabel = firewallLabel(allHosts ? undefined : host.name);
  const otherRules = policy.rules.filter(({ rule }) => rule.labels?.includes(listLabel) !== true);
  const names = otherRules.map(({ number, rule }) => rule.labels?.join(' ') || `number ${number}`);
  return {
    mode,
    hasRules: policy.isEnforced,
    changed: changed
      .filter((port) => decidingHosts(parts, port).includes(host.name))
      .map((port) => ({ ...port, ...after(port) })),
    ssh: sshPortsAmong(parts, ports).map((port) => ({
      port,
      ...after({ port, protocol: 'TCP', addresses: ['0.0.0.0', '::'], kind: 'process' }),
    })),
    warnings: [
      ...notes,
      ...changed.flatMap((port) => warnAboutHolders(parts, port, allHosts === true)),
      ...(names.length > 0 ? [`other rules select this host too: ${names.join(', ')}`] : []),
    ],
  };
}

/** Returns the ports of SSH servers; 22 if none is found. */
function sshPortsAmong({ kernel }: Sources, ports: readonly UsedPort[]): number[] {
  const servers = ports.filter(
    ({ port, protocol, addresses, owner }) =>
      protocol === 'TCP' &&
      !addresses.every(isLoopback) &&
      (port === SSH_PORT || SSH_SERVERS.includes(owner)),
  );
  const found = new Set([...servers, ...kernel.sshConnections()].map(({ port }) => port));
  return found.size === 0 ? [SSH_PORT] : [...found];
}

/** Returns a function that lists the clients to which a port is open if this policy is enforced. */
export function exposureCheck(policy: HostPolicy): (port: Omit<UsedPort, 'owner'>) => Openness {
  const openness = opennessCheck(policy);
  return (used) => {
    const { port, protocol, addresses, kind } = used;
    if (addresses.every(isLoopback)) return { openTo: ['host'], except: [] };
    const { openTo, except } = openness({
      protocol: PROTOCOLS[protocol],
      port,
      families: addresses.map(ipFamily),
      // The host's rules apply to its own containers too, except on the ports that weir publishes.
      hasContainers: kind !== 'published' && kind !== 'service',
    });
    const exempt = openTo.includes('all') ? undefined : exemptTraffic(used);
    return { openTo: exempt === undefined ? openTo : [...openTo, exempt], except };
  };
}

/** Returns a note for each other firewall that may close what weir leaves open. */
export function otherFirewalls(chains: readonly Chain[]): api.FirewallStatus['notes'] {
  const inputs = chains.filter(({ hook }) => hook === 'input');
  const names = inputs.flatMap(({ table, name, drops, rules }) => {
    if (table === 'firewalld') return 'firewalld';
    // a disabled ufw leaves its empty chains
    const isUfw = rules.some(({ jump }) => jump?.startsWith('ufw') === true);
    if (isUfw && chains.some((chain) => /^ufw6?-before-input$/.test(chain.name) && chain.rules.length > 0))
      return 'ufw';
    return drops ? `the chain ${name} of the table ${table}` : [];
  });
  return [...new Set(names)].map(
    (name) => `${name} filters too, and may close ports that are listed as open`,
  );
}
