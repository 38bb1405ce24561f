/** The firewall of this host: its table, its flows and its commands. */
import {
  type api,
  type Comparison,
  counter,
  gauge,
  type Log,
  type Metric,
  type Task,
  UserError,
} from '../../base/core/index.ts';
import { defineSubsystem, type Feature } from '../../base/feature/index.ts';
import { type LoggedPacket, readPacketLog } from '../../base/kernel/index.ts';
import { clusterSubsystem, questionsSubsystem } from '../../cluster/feature.ts';
import type { Node } from '../../cluster/index.ts';
import { dockerSubsystem } from '../../driver/feature.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  extensionsSubsystem,
  identityLabelsSubsystem,
  networkApiSubsystem,
  policySubsystem,
  rollbackSubsystem,
  servicesSubsystem,
} from '../../network/feature.ts';
import { FIRST_REVISION, type PolicyRepository } from '../../network/index.ts';
import { historySubsystem, monitorSubsystem } from '../../observe/feature.ts';
import { type Host, isHostRule, type NumberedRule, type Rule } from '../../policy/index.ts';
import { spanSubsystem } from '../span/feature.ts';
import { ClientRecorder } from './clients/client-recorder.ts';
import { removeClientTables } from './clients/client-tables.ts';
import { firewallRoutes } from './commands.ts';
import { FirewallTable } from './firewall-table.ts';
import { toFlowEvent } from './flows/logged-event.ts';
import { HostFirewall } from './host-firewall.ts';
import { Lockout, LOCKOUT_QUESTION } from './lockout-checks.ts';
import { NFLOG_GROUP } from './nflog-group.ts';
import { FIREWALL_FILE, FIREWALL_MODES } from './saved-firewall.ts';
import { COUNTING_CHAINS } from './table-content.ts';

/** The port on which the members of etcd reach each other by default. */
const ETCD_PEER_PORT = 2380;
const MODE_NOTES = { enforce: '', audit: ': denied packets pass', off: ': all ports are open' } as const;
const UNGUARDED =
  'before Linux 5.12, `nft flush ruleset` opens the host until the rules are loaded again (docs/reference/host-firewall.md#after-a-flush)';
const NO_HOLDER =
  'no process holds the host firewall, so `nft flush ruleset` would open the host while the agent is stopped: install the program sleep, and restart the agent';

/** The firewall of this host. `policy` gives it the rules, and `enforcement` ends its restoring. */
export const hostFirewallSubsystem = defineSubsystem({
  name: 'host firewall',
  needs: [clusterSubsystem, extensionsSubsystem, datapathSubsystem],
  precedes: [policySubsystem],
  open: ({ config, log, supervisor, cluster, extensions, datapath }) => {
    const hostFirewall = new HostFirewall({
      host: describeHost(config),
      stateDir: config.stateDir,
      masqueradePorts: config.masqueradePorts,
      clusterHosts: () => datapath.ipcache.sources.nodes.map(({ address }) => address),
      exits: () => datapath.uplinks.exits.map(({ name }) => name),
      applyMode: (mode, host) =>
        datapath.enforcement.setHost(mode === 'off' ? undefined : { host, isAudit: mode === 'audit' }),
      supervisor,
      log: log.child('firewall'),
    });
    extensions.ruleChecks.push((rules) => requireHostFirewalls(rules, cluster?.nodes.list() ?? []));
    extensions.ruleWriters.push((write) => (rules) => hostFirewall.apply(rules, () => write(rules)));
    extensions.ruleLoaders.push((load) => async (policy) => {
      const saved = hostFirewall.policy.rules;
      await load(policy);
      await rescueHostRules(policy, saved, log);
    });
    extensions.beforeCommit.push(() => hostFirewall.commit());
    datapath.ipcache.onNodes.add(() => hostFirewall.review());
    datapath.hostRouting.onNotified.add(() => hostFirewall.restoreIfGone());
    datapath.hostRouting.onChains.add((chains) => {
      hostFirewall.repair(chains);
      hostFirewall.review();
    });
    const status = (): api.Component | undefined => {
      if (hostFirewall.policy.isEnforced) datapath.hostRouting.update();
      return firewallStatus(hostFirewall);
    };
    return {
      hostFirewall,
      status: { 'host-firewall': status },
      metrics: () => firewallMetrics(hostFirewall),
      comparisons: [guardComparison(hostFirewall)],
      close: () => hostFirewall.close(),
    };
  },
});

/** Makes flows of what the host firewall's table denies, and in audit mode records the host's clients. */
export const hostFlowsSubsystem = defineSubsystem({
  name: 'flows of the host firewall',
  needs: [
    datapathSubsystem,
    hostFirewallSubsystem,
    policySubsystem,
    monitorSubsystem,
    historySubsystem, // it restores the clients, and saves the last ones
  ],
  open: ({ hostFirewall, monitor, revisions, connections, datapath, supervisor }) => {
    const publish = (packets: LoggedPacket[]): void => {
      const revision = revisions.revisionOf(Infinity);
      for (const event of packets.flatMap((packet) => toFlowEvent(packet, monitor.names, revision) ?? []))
        monitor.publish(event);
    };
    let reader: Disposable | undefined;
    const stopReading = (): void => {
      reader?.[Symbol.dispose]();
      reader = undefined;
    };
    const followTable = (): void => {
      if (hostFirewall.mode === 'off' || !hostFirewall.policy.isEnforced) return stopReading();
      reader ??= readPacketLog(NFLOG_GROUP, publish);
    };
    const isAuditing = (): boolean => hostFirewall.mode === 'audit';
    const hostClients = new ClientRecorder({ isAuditing, conntrack: datapath.conntrack, connections });
    let tasks: Task[] = [];
    hostFirewall.onChanged.add(() => {
      for (const task of tasks) task.wake();
    });
    return {
      hostClients,
      serve: () => {
        tasks = [
          supervisor.start({ name: "read the host firewall's drops", run: followTable }),
          supervisor.start({ name: "record the host's clients", run: () => hostClients.record() }),
        ];
      },
      close: async () => {
        await Promise.all(tasks.map((task) => task.stop()));
        stopReading();
        hostClients.close();
      },
    };
  },
});

/** The commands of the host firewall, and the protection against lock-out for each change of the policy. */
export const firewallCommandsSubsystem = defineSubsystem({
  name: 'commands of the host firewall',
  needs: [
    datapathSubsystem,
    hostFirewallSubsystem,
    policySubsystem,
    rollbackSubsystem,
    identityLabelsSubsystem,
    servicesSubsystem,
    extensionsSubsystem,
    questionsSubsystem,
    networkApiSubsystem,
    spanSubsystem,
    dockerSubsystem,
    endpointsSubsystem,
  ],
  open: (inputs) => {
    const lockout = new Lockout({ ...inputs, log: inputs.log.child('firewall') });
    inputs.policy.onApplied.add(() => inputs.hostFirewall.save());
    inputs.membershipHooks.guards.push(lockout);
    inputs.policy.onCheck.add((before, after) => lockout.checkRules(before, after));
    inputs.questions.handle(LOCKOUT_QUESTION, (rules: Rule[]) => lockout.cutBy(rules));
    return { routes: firewallRoutes({ ...inputs, lockout }) };
  },
});

// What the policy has to do for the rules of the host firewall.

/**
 * Throws UserError HOST_OUTDATED if a running host could not read the rules. It would follow no further revision.
 * @error HOST_OUTDATED A running host of the cluster has a version of weir that would misread the change, so nothing
 * was changed. Upgrade the hosts that the message names.
 */
export function requireHostFirewalls(rules: readonly Rule[], nodes: readonly Node[]): void {
  const outdated = nodes
    .filter(({ isLocal, labels }) => !isLocal && labels === undefined)
    .map(({ name }) => name);
  if (outdated.length === 0 || !rules.some(isHostRule)) return;
  throw new UserError('HOST_OUTDATED', `the version of weir on ${outdated.join(', ')} has no host firewall`, {
    hint: 'upgrade all hosts before you import a rule with a nodeSelector',
  });
}

/** Imports the `saved` rules of the host firewall if the store has been replaced by an empty one. */
export async function rescueHostRules(
  policy: PolicyRepository,
  saved: readonly NumberedRule[],
  log: Log,
): Promise<void> {
  if (policy.revision !== FIRST_REVISION || saved.length === 0) return;
  const text = JSON.stringify(saved.map(({ rule }) => rule));
  await policy.import([{ name: 'the saved host firewall', text }], { replaceAll: false });
  log.warn('the store has no policy, so the saved rules of the host firewall were imported', {
    rules: saved.length,
  });
}

/** Returns this host as rules select it. */
export function describeHost(config: { nodeName: string; nodeLabels: string[]; etcd: string[] }): Host {
  const ports = config.etcd
    .map((url) => new URL(url))
    .map(({ port, protocol }) => Number(port || (protocol === 'https:' ? 443 : 80)));
  const storePorts = ports.length === 0 ? [] : [...new Set([...ports, ETCD_PEER_PORT])];
  return { name: config.nodeName, labels: config.nodeLabels, storePorts };
}

// The host firewall in `weir status` and in the metrics.

/** Returns undefined if no rule selects the host. */
export function firewallStatus(firewall: HostFirewall): api.Component | undefined {
  const { mode, policy, tableProblem, fileProblem, formerName } = firewall;
  if (tableProblem !== undefined) return { state: 'failure', message: `not in force: ${tableProblem}` };
  if (!policy.isEnforced && fileProblem === undefined) return undefined;
  const { length } = policy.rules;
  const message = `${length} ${length === 1 ? 'rule' : 'rules'}, mode ${mode}${MODE_NOTES[mode]}`;
  const notes = firewall.guard.isSupported ? [] : [UNGUARDED];
  const warnings = [
    fileProblem && `the next boot would load former rules: ${fileProblem}`,
    formerName && `a rule selects this host by its former name: replace it, or set node-name: ${formerName}`,
  ].filter((warning) => warning !== undefined);
  return {
    state: warnings.length > 0 ? 'warning' : 'ok',
    message: [message, ...warnings, ...notes].join('; '),
  };
}

export function guardComparison(firewall: HostFirewall): Comparison {
  return {
    name: 'the guard of the host firewall',
    differences: () => (firewall.guard.lacksHolder ? [NO_HOLDER] : []),
    repair: () => firewall.repair(),
  };
}

export function firewallMetrics(firewall: HostFirewall): Metric[] {
  if (!firewall.policy.isEnforced) return [];
  const counters = firewall.counters();
  const denied = (unit: 'packets' | 'bytes'): Metric =>
    counter(
      `weir_host_firewall_denied_${unit}_total`,
      `What the table of the host firewall has denied, in ${unit}`,
      COUNTING_CHAINS.map((action) => [{ action }, counters?.[action][unit] ?? 0]),
    );
  return [
    gauge('weir_host_firewall_rules', 'Rules that select this host', firewall.policy.rules.length),
    gauge(
      'weir_host_firewall_mode',
      'Mode of the host firewall',
      FIREWALL_MODES.map((mode) => [{ mode }, Number(mode === firewall.mode)]),
    ),
    denied('packets'),
    denied('bytes'),
  ];
}

export const firewallFeature: Feature = {
  subsystems: [hostFlowsSubsystem, firewallCommandsSubsystem],
  cleanUp: async () => {
    new FirewallTable().write(undefined);
    removeClientTables();
  },
  stateFiles: [`${FIREWALL_FILE}*`],
};
