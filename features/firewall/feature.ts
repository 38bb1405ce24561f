/**
 * Connects the host firewall to the agent. The firewall decides which clients can reach this host's own ports
 * (`weir firewall`), and is enforced by an nftables table.
 *
 * There are four subsystems here. One writes the table whenever the rules change. One reports denied packets as flows. One
 * clears outdated "stamps", the conntrack labels that mark a connection as already allowed (decided-connections.ts).
 * The last serves the commands, and refuses changes that would cut an SSH session.
 */
import { type api, describeError, type Log, type Task } from '../../base/core/index.ts';
import { defineSubsystem, type Feature } from '../../base/feature/index.ts';
import {
  type Chain,
  listeningSockets,
  type LoggedPacket,
  readChains,
  readPacketLog,
} from '../../base/kernel/index.ts';
import { clusterSubsystem, meshSettingsSubsystem, questionsSubsystem } from '../../cluster/feature.ts';
import { dockerSubsystem } from '../../driver/feature.ts';
import { HOST_CLIENTS_TABLE, HOST_FIREWALL_TABLE } from '../../network/datapath/index.ts';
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
import { type Extensions, FIRST_REVISION, type PolicyRepository } from '../../network/index.ts';
import { historySubsystem, monitorSubsystem } from '../../observe/feature.ts';
import { type Host, type NumberedRule, type Rule } from '../../policy/index.ts';
import { blockSubsystem, storedListsSubsystem } from '../block/feature.ts';
import { floatingSubsystem } from '../floating/feature.ts';
import { encryptionSubsystem, multiHostSubsystem } from '../multi-host/feature.ts';
import { ClientRecorder } from './clients/client-recorder.ts';
import { removeClientTables } from './clients/client-tables.ts';
import { describePort, firewallRoutes, PORT_QUESTION } from './commands.ts';
import { clearFormerStamps } from './decided-connections.ts';
import { etcdVisitorsSubsystem } from './etcd-visitors.ts';
import { FirewallTable } from './firewall-table.ts';
import { toFlowEvent } from './flows/logged-event.ts';
import { HostFirewall } from './host-firewall.ts';
import { Lockout, LOCKOUT_QUESTION, sshNetworks } from './lockout-checks.ts';
import { NFLOG_GROUP } from './nflog-group.ts';
import { OffloadedConnections } from './offloaded-connections.ts';
import { findOwnPorts } from './own-ports.ts';
import { findSetProblem, holdNamedSets, requireUnused, type SetFacts } from './rule-checks.ts';
import { FIREWALL_FILE } from './saved-firewall.ts';
import { fileComparison, firewallMetrics, firewallStatus, guardComparison } from './status.ts';
import type { UsedPort } from './used-ports.ts';

/** The port on which the members of etcd reach each other by default. */
const ETCD_PEER_PORT = 2380;

/** The firewall of this host. The subsystem `policy` gives it the rules, and `enforcement` commits them after a restart. */
export const hostFirewallSubsystem = defineSubsystem({
  name: 'host firewall',
  needs: [
    clusterSubsystem,
    etcdVisitorsSubsystem,
    meshSettingsSubsystem,
    encryptionSubsystem,
    extensionsSubsystem,
    datapathSubsystem,
    storedListsSubsystem,
  ],
  precedes: [policySubsystem],
  open: (inputs) => {
    const { config, log, supervisor, managed, meshSettings, encryption, datapath, storedLists } = inputs;
    const setFacts = {
      sets: (name: string) => storedLists.set(name),
      skipsStack: config.hostRouting === 'direct',
    };
    const hostFirewall = new HostFirewall({
      host: describeHost(config),
      stateDir: config.stateDir,
      masqueradePorts: config.masqueradePorts,
      clusterHosts: () => datapath.ipcache.sources.nodes.map(({ address }) => address),
      ownPorts: () => findOwnPorts(inputs),
      sets: setFacts.sets,
      listeningPorts: () => listeningSockets('tcp').map(({ local }) => local.port),
      exits: () => datapath.uplinks.exits.map(({ name }) => name),
      applyMode: (mode, host) =>
        datapath.enforcement.setHost(mode === 'off' ? undefined : { host, isAudit: mode === 'audit' }),
      supervisor,
      log: log.child('firewall'),
    });
    extendPolicy(inputs, hostFirewall, setFacts);
    for (const event of [
      datapath.ipcache.onNodes,
      managed.onChange,
      inputs.etcdVisitors?.onChange,
      meshSettings?.onChange,
      encryption?.setting.onChange,
    ])
      event?.add(() => hostFirewall.review());
    storedLists.onSetPrepare.add((name, next) => hostFirewall.prepareSet(name, next));
    storedLists.onSetChanged.add(() => hostFirewall.followSets());
    // Block lists must not block the networks that the rules admit to SSH.
    inputs.sparedNetworks.push(() => sshNetworks(hostFirewall.policy));
    datapath.hostRouting.onNotified.add(() => hostFirewall.restoreIfGone());
    datapath.hostRouting.onChains.add((chains) => {
      hostFirewall.repair(chains);
      hostFirewall.review();
    });
    const status = (): api.Component | undefined => {
      // This checks netfilter now, which repairs the table through `onChains` above, so that the status is current.
      if (hostFirewall.policy.isEnforced) datapath.hostRouting.update();
      const problem = findSetProblem(hostFirewall.policy, setFacts);
      return firewallStatus(hostFirewall, problem && describeError(problem));
    };
    return {
      hostFirewall,
      status: { 'host-firewall': status },
      metrics: () => firewallMetrics(hostFirewall),
      comparisons: [guardComparison(hostFirewall), fileComparison(hostFirewall)],
      close: () => hostFirewall.close(),
    };
  },
});

/** Lets the policy check, write and restore the rules of the host firewall. */
function extendPolicy(
  { extensions, log }: { extensions: Extensions; log: Log },
  hostFirewall: HostFirewall,
  setFacts: SetFacts,
): void {
  extensions.ruleCheck.set((rules) => {
    const problem = findSetProblem(hostFirewall.policyOf(rules), setFacts);
    if (problem !== undefined) throw problem;
  });
  extensions.ruleWriter.set((write) => (rules) => hostFirewall.apply(rules, () => write(rules)));
  extensions.ruleLoader.set((load) => async (policy) => {
    const saved = hostFirewall.policy.rules;
    await load(policy);
    await rescueHostRules(policy, saved, log);
  });
  extensions.beforeCommit.push(() => hostFirewall.commit());
}

/** Reports the packets that the host firewall denies as flows. In audit mode, also records the host's clients. */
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
      // Unlike an event of the datapath, a logged packet does not say which version of the policy has denied it.
      // `Infinity` selects the newest revision.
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

/**
 * Clears outdated stamps after each change of the rules, so that open connections get the new one
 * (decided-connections.ts).
 */
export const stampsSubsystem = defineSubsystem({
  name: 'stamps of the host firewall',
  needs: [hostFirewallSubsystem],
  open: ({ hostFirewall, supervisor }) => {
    let [task, cleared]: [Task | undefined, string | undefined] = [undefined, undefined];
    const run = async (signal: AbortSignal): Promise<void> => {
      const { stamp } = hostFirewall;
      if (stamp !== undefined) await clearFormerStamps(stamp, signal);
    };
    hostFirewall.onChanged.add(() => {
      if (cleared !== hostFirewall.stamp?.join()) task?.wake();
      cleared = hostFirewall.stamp?.join();
    });
    return {
      serve: () => void (task = supervisor.start({ name: 'clear former labels of the host firewall', run })),
      close: () => task?.stop(),
    };
  },
});

/** Applies each change of the rules to the connections in the host's flowtables (offloaded-connections.ts). */
const offloadedSubsystem = defineSubsystem({
  name: 'host firewall for flowtables',
  needs: [datapathSubsystem, hostFirewallSubsystem],
  open: (inputs) => {
    const { hostFirewall, datapath, supervisor } = inputs;
    const offloaded = new OffloadedConnections(inputs);
    let task: Task | undefined;
    const follow = (chains: readonly Chain[]): void => {
      offloaded.hasFlowtable ||= chains.some(({ rules }) => rules.some(({ offloads }) => offloads));
    };
    datapath.hostRouting.onChains.add(follow);
    hostFirewall.onChanged.add(() => task?.wake());
    return {
      comparisons: [offloaded],
      serve: () => {
        follow(datapath.hostRouting.update().chains);
        task = supervisor.start({
          name: 'cut denied connections in flowtables',
          run: () => offloaded.repair(),
        });
      },
      close: () => task?.stop(),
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
    multiHostSubsystem,
    dockerSubsystem,
    endpointsSubsystem,
    storedListsSubsystem,
    blockSubsystem,
    floatingSubsystem,
  ],
  open: (inputs) => {
    const lockout = new Lockout({ ...inputs, log: inputs.log.child('firewall') });
    inputs.policy.onPrepare.add((rules) => inputs.hostFirewall.prepareRules(rules));
    inputs.policy.onApplied.add(() => inputs.hostFirewall.settle());
    // The lock-out checks also run before this host joins, leaves or restores a cluster.
    inputs.membershipHooks.guards.push(lockout);
    inputs.policy.onCheck.add(async (before, after, held) => {
      held.use(await holdNamedSets(inputs, before, after));
      await lockout.checkRules(before, after);
    });
    inputs.questions.handle(LOCKOUT_QUESTION, (rules: Rule[]) => lockout.cutBy(rules));
    inputs.questions.handle(PORT_QUESTION, (port: UsedPort) => describePort(inputs.hostFirewall)(port));
    inputs.storedLists.onSetCheck.add((name, next, force) => {
      // A set must not be emptied or deleted while a rule names it.
      if (next.size === 0) requireUnused(inputs.hostFirewall.policy, name);
      if (!force) lockout.checkSet(name, next);
    });
    inputs.hostFirewall.onChanged.add(() => inputs.blockLists.store.noteChange());
    return { routes: firewallRoutes({ ...inputs, lockout }) };
  },
});

/**
 * Imports the `saved` rules of the host firewall if the store has been replaced by an empty one. Otherwise the empty
 * policy would open all ports. `saved` comes from firewall.json.
 */
export async function rescueHostRules(
  policy: Pick<PolicyRepository, 'revision' | 'import'>,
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

/**
 * Returns this host as rules select it. `storePorts` are the ports of an etcd that the user runs, which stay open to the
 * cluster's hosts.
 */
export function describeHost(config: { nodeName: string; nodeLabels: string[]; etcd: string[] }): Host {
  const ports = config.etcd
    .map((url) => new URL(url))
    .map(({ port, protocol }) => Number(port || (protocol === 'https:' ? 443 : 80)));
  const storePorts = ports.length === 0 ? [] : [...new Set([...ports, ETCD_PEER_PORT])];
  return { name: config.nodeName, labels: config.nodeLabels, storePorts };
}

export const firewallFeature: Feature = {
  subsystems: [hostFlowsSubsystem, stampsSubsystem, offloadedSubsystem, firewallCommandsSubsystem],
  cleanUp: async () => {
    const names = readChains().flatMap(({ family, table }) =>
      table.startsWith(HOST_FIREWALL_TABLE) || table === HOST_CLIENTS_TABLE ? `${family} ${table}` : [],
    );
    new FirewallTable().write(undefined);
    removeClientTables();
    if (names.length === 0) return [];
    const tables = [...new Set(names)].join(', ');
    return [`host firewall lifted: the ports that it has closed are open (tables ${tables} removed)`];
  },
  stateFiles: [`${FIREWALL_FILE}*`],
};
