/** The firewall of this host: its table, its flows and its commands. */
import type { api, Task } from '../../base/core/index.ts';
import { defineSubsystem, type Feature } from '../../base/feature/index.ts';
import { type LoggedPacket, readPacketLog } from '../../base/kernel/index.ts';
import { clusterSubsystem, questionsSubsystem } from '../../cluster/feature.ts';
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
import { historySubsystem, monitorSubsystem } from '../../observe/feature.ts';
import type { Rule } from '../../policy/index.ts';
import { spanSubsystem } from '../span/feature.ts';
import { ClientRecorder } from './clients/client-recorder.ts';
import { removeClientTables } from './clients/client-tables.ts';
import { firewallRoutes } from './commands.ts';
import { FirewallTable } from './firewall-table.ts';
import { toFlowEvent } from './flows/logged-event.ts';
import { HostFirewall } from './host-firewall.ts';
import { describeHost, requireHostFirewalls, rescueHostRules } from './host-rules.ts';
import { Lockout, LOCKOUT_QUESTION } from './lockout-checks.ts';
import { NFLOG_GROUP } from './nflog-group.ts';
import { FIREWALL_FILE } from './saved-firewall.ts';
import { firewallMetrics, firewallStatus, guardComparison } from './status.ts';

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

export const firewallFeature: Feature = {
  subsystems: [hostFlowsSubsystem, firewallCommandsSubsystem],
  cleanUp: async () => {
    new FirewallTable().write(undefined);
    removeClientTables();
  },
  stateFiles: [`${FIREWALL_FILE}*`],
};
