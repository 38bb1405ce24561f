/** Implements `weir firewall`. */
import { isDeepStrictEqual } from 'node:util';
import { type api, type Call, type Routes, UserError } from '../../base/core/index.ts';
import { readChains, SSH_PORT, SSH_SERVERS, sshConnections } from '../../base/kernel/index.ts';
import type { AuditedChange, PolicyRepository, Rollback } from '../../network/index.ts';
import { firewallLabel, parseFirewallRule, type HostPolicy } from '../../policy/index.ts';
import { exposureCheck, otherFirewalls } from './exposure.ts';
import type { HostFirewall } from './host-firewall.ts';
import type { Lockout } from './lockout-checks.ts';
import { isLoopback, type UsedPort, usedPorts } from './ports.ts';
import { publishedOn, type PublishedSources } from './published-ports.ts';

interface Sources extends PublishedSources {
  policy: PolicyRepository;
  rollback: Rollback;
  hostFirewall: HostFirewall;
  lockout: Lockout;
  audited: AuditedChange;
}

type RuleOptions = Call<'setFirewallRule'>['query'];

/** Each change throws UserError HOST_LOCKOUT if it would cut an SSH connection, unless it is forced. */
export function firewallRoutes(parts: Sources): Routes {
  const { hostFirewall, lockout, audited } = parts;
  return {
    getFirewall: () => describeFirewall(parts),
    getFirewallMode: () => ({ mode: hostFirewall.mode }),
    setFirewallMode: async ({ body, query, audit }) => {
      const { mode } = body();
      if (mode === 'enforce' && query.force !== true) lockout.checkEnforce();
      const before = hostFirewall.mode;
      try {
        await hostFirewall.setMode(mode);
      } finally {
        if (hostFirewall.mode !== before) audit({ event: 'firewall.mode', mode: hostFirewall.mode });
      }
      return { mode };
    },
    setFirewallRule: (call) =>
      audited(call, 'policy.import', () => set(parts, call.body().entries, call.query)),
    deleteFirewallRule: (call) => audited(call, 'policy.delete', () => unset(parts, call.query)),
  };
}

async function describeFirewall(parts: Sources): Promise<api.FirewallStatus> {
  const { notes, ...sources } = await publishedOn(parts);
  const ports = await usedPorts(sources);
  const {
    hostFirewall,
    rollback: { waiting },
  } = parts;
  const { mode, policy, tableProblem } = hostFirewall;
  const isInForce = mode === 'enforce' && tableProblem === undefined;
  const [enforced, open] = [exposureCheck(policy), exposureCheck(hostFirewall.policyOf([]))];
  const viewOf = (port: UsedPort): api.FirewallPort =>
    isInForce || !policy.isEnforced
      ? { ...port, ...enforced(port) }
      : { ...port, ...open(port), openToIfEnforced: enforced(port).openTo };
  const failure = tableProblem === undefined ? [] : [`the rules are not in force: ${tableProblem}`];
  return {
    mode,
    hasRules: policy.isEnforced,
    ...(waiting && { pending: waiting }),
    ports: ports.map(viewOf),
    notes: [...failure, ...notes, ...otherFirewalls(readChains())],
  };
}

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

async function describeEffect(
  parts: Sources,
  former: HostPolicy,
  { allHosts }: RuleOptions,
): Promise<Omit<api.FirewallChange, 'revision'>> {
  const { mode, policy, host } = parts.hostFirewall;
  const { notes, ...sources } = await publishedOn(parts);
  const ports = await usedPorts(sources);
  const [before, after] = [exposureCheck(former), exposureCheck(policy)];
  const own = firewallLabel(allHosts ? undefined : host.name);
  const others = policy.rules.filter(({ rule }) => rule.labels?.includes(own) !== true);
  const names = others.map(({ number, rule }) => rule.labels?.join(' ') || `number ${number}`);
  return {
    mode,
    hasRules: policy.isEnforced,
    changed: ports
      .filter((port) => !isDeepStrictEqual(before(port), after(port)))
      .map((port) => ({ ...port, ...after(port) })),
    ssh: sshPortsAmong(ports).map((port) => ({
      port,
      ...after({ port, protocol: 'TCP', addresses: ['0.0.0.0', '::'], kind: 'process' }),
    })),
    warnings: [
      ...notes,
      ...(names.length > 0 ? [`other rules select this host too: ${names.join(', ')}`] : []),
    ],
  };
}

/** Returns the ports of SSH servers; 22 if none is found. */
function sshPortsAmong(ports: readonly UsedPort[]): number[] {
  const servers = ports.filter(
    ({ port, protocol, addresses, owner }) =>
      protocol === 'TCP' &&
      !addresses.every(isLoopback) &&
      (port === SSH_PORT || SSH_SERVERS.includes(owner)),
  );
  const found = new Set([...servers, ...sshConnections()].map(({ port }) => port));
  return found.size === 0 ? [SSH_PORT] : [...found];
}
