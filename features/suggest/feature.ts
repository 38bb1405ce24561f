/**
 * Connects `weir policy suggest` to the agent. That command proposes rules from the connections that observe/ has
 * recorded. The subsystems here tell observe/ how to name both ends of a connection as a rule would, such as `web` and
 * `db`. They also record the containers' DNS lookups, which the rules must keep working, and provide the command's API
 * routes.
 */
import { join } from 'node:path';
import {
  type api,
  backgroundTasks,
  describeError,
  respondInTurns,
  type Routes,
  TCP,
  UDP,
} from '../../base/core/index.ts';
import { defineSubsystem, type Feature } from '../../base/feature/index.ts';
import { isEndpointIdentity, RESERVED } from '../../base/identity/index.ts';
import { CtState } from '../../bpf/index.ts';
import { clusterSubsystem, questionsSubsystem } from '../../cluster/feature.ts';
import { OBSERVATIONS_QUESTION } from '../../cluster/index.ts';
import { DOCKER_DNS } from '../../network/datapath/index.ts';
import { datapathSubsystem, networksSubsystem, runtimeSubsystem } from '../../network/feature.ts';
import { historySubsystem, monitorSubsystem } from '../../observe/feature.ts';
import { namedBy } from '../../observe/index.ts';
import { decideHost, parseFirewallRule } from '../../policy/index.ts';
import { hostFirewallSubsystem, hostFlowsSubsystem } from '../firewall/feature.ts';
import { dnsSubsystem, learnedNamesSubsystem } from '../names/feature.ts';
import { serversAt } from '../names/index.ts';
import { psSubsystem } from '../ps/feature.ts';
import { collectObservedTimes, collectSeen, collectSuggestions, type Tolerance } from './all-hosts.ts';
import { endNameSources, namesNow } from './end-names.ts';
import { endsOfCopy, endsOfQuery, endsOfRequest, nameEnds } from './ends.ts';
import { hostSuggestionFor } from './host.ts';
import { LOOKUP_FILE, LookupFile } from './lookup-file.ts';
import { LookupFlows } from './lookup-flows.ts';
import { answerEntry, isOutsideAnswer } from './lookups.ts';
import { collectObservations, type ObservationQuery, openConnections } from './observations.ts';
import type { HostSources } from './sources.ts';

/** The shortest time between two records of one container's DNS answers. */
const RECORD_INTERVAL_MS = 1_000;
/** A power cut loses the lookups of this time. */
const SAVE_MS = 300_000;
const DAY_MS = 86_400_000;
const NOT_AUDITING = 'clients outside are recorded only in audit mode: run `weir firewall mode audit`';

/** Records for suggestions which containers need DNS, and which servers Docker or the agent query for them. */
const dockerLookupsSubsystem = defineSubsystem({
  name: 'DNS queries for suggestions',
  needs: [datapathSubsystem, learnedNamesSubsystem, monitorSubsystem, dnsSubsystem],
  open: (inputs) => {
    const { connections, datapath, flowLog, forwarding } = inputs;
    const { names } = inputs.monitor;
    const isInside = (address: string): boolean =>
      isEndpointIdentity(names.partyAt(address).identity) || names.serviceName(address) !== undefined;
    const endNames = endNameSources(inputs);
    const storeServers = (client: string, protocol: number, lastSeen: number): void => {
      const endpoint = datapath.endpoints.list().find(({ addresses }) => addresses.includes(client));
      if (endpoint === undefined) return;
      for (const server of forwarding.serversOf(endpoint)) {
        const [address = ''] = server.split('%'); // Remove the interface from a link-local address.
        // The host may resolve through a published port, whose container must then accept this client.
        for (const { address: target, port } of serversAt(datapath, address, protocol))
          for (const ends of endsOfQuery(endNames, endpoint, {
            address: target,
            identity: names.partyAt(target).identity,
          }))
            connections.store({ ...ends, protocol, port, lastSeen });
      }
    };
    inputs.onServerUsed.add((client, { address, peer, port }, protocol) => {
      for (const ends of endsOfQuery(endNames, client, { address, identity: peer.id }))
        connections.store({ ...ends, protocol, port, lastSeen: Date.now() });
    });
    // When each container was last recorded, by protocol. The key is the array of its labels.
    const recordedAt = {
      [TCP]: new WeakMap<readonly string[], number>(),
      [UDP]: new WeakMap<readonly string[], number>(),
    };
    flowLog.onFlow.add(({ dns, source, destination, protocol: protocolName }) => {
      const { containerName, labels } = source;
      if (dns === undefined || !containerName) return;
      const [now, protocol] = [Date.now(), protocolName === 'TCP' ? TCP : UDP] as const;
      if (
        Math.abs(now - (recordedAt[protocol].get(labels) ?? 0)) < RECORD_INTERVAL_MS ||
        !isOutsideAnswer(dns, isInside)
      )
        return;
      recordedAt[protocol].set(labels, now);
      connections.store(answerEntry(namedBy(containerName, labels), now));
      if (destination.ip === DOCKER_DNS) storeServers(source.ip, protocol, now);
    });
    return {};
  },
});

/** Records for suggestions which names the containers have looked up, and with which servers. */
export const lookedUpSubsystem = defineSubsystem({
  name: 'DNS names for suggestions',
  needs: [datapathSubsystem, runtimeSubsystem, monitorSubsystem, dnsSubsystem],
  open: ({ config, connections, datapath, flowLog, log, monitor: { names }, runtime, supervisor }) => {
    const flows = new LookupFlows({
      isContainer: (address) =>
        isEndpointIdentity(names.partyAt(address).identity) || names.serviceName(address) !== undefined,
      isHost: (address) => names.partyAt(address).identity === RESERVED.host,
      serversOf: (address) => {
        const owner = datapath.endpoints.list().find(({ addresses }) => addresses.includes(address))?.owner;
        return owner === undefined ? [] : runtime.dnsServersOf(owner.containerId);
      },
      store: (entry) => connections.store(entry),
    });
    flowLog.onFlow.add((flow) => flows.add(flow, Date.now()));
    const file = new LookupFile(join(config.stateDir, LOOKUP_FILE), flows.lookedUp);
    const save = (): Promise<void> => file.save(Date.now() - config.historyDays * DAY_MS);
    const tasks = backgroundTasks(supervisor, [
      { name: 'save the names of lookups', everyMs: SAVE_MS, afterMs: SAVE_MS, run: save },
    ]);
    return {
      lookedUp: flows.lookedUp,
      lookupFlows: flows,
      restore: () => file.load(log),
      serve: tasks.serve,
      close: async () => {
        await tasks.close();
        await save().catch((error: unknown) =>
          log.warn('cannot save the names of lookups', { reason: describeError(error) }),
        );
      },
    };
  },
});

/** Serves `weir policy suggest`, and gives observe/ the functions that name the ends of each recorded connection. */
export const suggestionsSubsystem = defineSubsystem({
  name: 'suggestions',
  needs: [
    clusterSubsystem,
    networksSubsystem,
    datapathSubsystem,
    monitorSubsystem,
    historySubsystem,
    questionsSubsystem,
    learnedNamesSubsystem,
    hostFirewallSubsystem,
    hostFlowsSubsystem,
    lookedUpSubsystem,
    psSubsystem,
  ],
  open: (inputs) => {
    const ends = endNameSources(inputs);
    // The proxy reports a request only after its response, when the container may have stopped.
    const withEnded = { ...ends, endpoints: () => [...ends.endpoints(), ...inputs.flowContainers.ended()] };
    inputs.namer.set({
      describe: (event, direction) =>
        (event.ctState === CtState.CT_COPY ? endsOfCopy : nameEnds)(ends, event, direction),
      describeRequest: (event) => endsOfRequest(withEnded, event),
      withNames: () => namesNow(inputs),
      listOpen: () => openConnections(inputs),
    });
    inputs.questions.handle(OBSERVATIONS_QUESTION, (query: ObservationQuery) =>
      collectObservations(inputs, query),
    );
    const listContainers = async (): Promise<api.ListedContainer[]> => (await inputs.ps.list()).containers;
    const routes: Routes = {
      suggestPolicy: async ({ query: { network, project, seconds, exact }, response }) =>
        respondInTurns(
          response,
          await collectSuggestions(
            { ...inputs, listContainers },
            { network, project, seconds, isExact: exact },
          ),
        ),
      suggestHostPolicy: ({ query }) => suggestForHost(inputs, query.seconds),
      getSuggestionCoverage: () => collectObservedTimes(inputs),
    };
    return {
      routes,
      collectSeen: (seconds: number, tolerance?: Tolerance) => collectSeen(inputs, seconds, tolerance),
      observeHere: async (seconds: number) => ({
        lookups: [],
        ...(await collectObservations(inputs, { network: undefined, seconds })),
      }),
    };
  },
});

/** Returns the rule of the host firewall for this host's clients of the last seconds. Rejects with KernelError. */
export async function suggestForHost(sources: HostSources, seconds: number): Promise<api.PolicySuggestion> {
  const { hostFirewall, connections, datapath } = sources;
  const since = Date.now() - seconds * 1000;
  await sources.hostClients.record();
  // Under a rule that allows nothing, only the ports that need no rule are open. `isKeptOpen` tests for these.
  const { rule: closed } = parseFirewallRule('none', hostFirewall.host.name);
  const policy = hostFirewall.policyOf([closed]);
  const suggestion = hostSuggestionFor({
    name: hostFirewall.host.name,
    clients: connections.hostClients.since(since),
    seen: [...connections.since(since), ...(await openConnections(sources))],
    running: datapath.endpoints
      .list()
      .flatMap(({ owner }) => (owner ? namedBy(owner.containerName, owner.labels) : [])),
    isClusterHost: (address) => hostFirewall.isClusterHost(address),
    isKeptOpen: ({ protocol, port }, address = '::') => {
      const query = { source: address, protocol, port, isClusterHost: hostFirewall.isClusterHost(address) };
      return ['always', 'weir'].includes(decideHost(policy, query).reason);
    },
    ruleOf: (ingress) => (ingress.length === 0 ? closed : { ...closed, ingress }),
  });
  if (hostFirewall.mode === 'audit') return suggestion;
  return { ...suggestion, notes: [NOT_AUDITING, ...(suggestion.notes ?? [])] };
}

export const suggestFeature: Feature = {
  subsystems: [suggestionsSubsystem, dockerLookupsSubsystem],
  stateFiles: [`${LOOKUP_FILE}*`],
};
