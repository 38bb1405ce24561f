/** Suggested rules: names the ends of the connections that the monitor sees, and serves the suggestions. */
import type { Routes } from '../../base/core/index.ts';
import { defineSubsystem, type Feature } from '../../base/feature/index.ts';
import { isEndpointIdentity } from '../../base/identity/index.ts';
import { clusterSubsystem } from '../../cluster/feature.ts';
import { DOCKER_DNS } from '../../network/datapath/index.ts';
import { datapathSubsystem, networksSubsystem } from '../../network/feature.ts';
import { historySubsystem, monitorSubsystem } from '../../observe/feature.ts';
import { namedBy } from '../../observe/index.ts';
import { hostFirewallSubsystem, hostFlowsSubsystem } from '../firewall/feature.ts';
import { dnsSubsystem, learnedNamesSubsystem } from '../names/feature.ts';
import { spanSubsystem } from '../span/feature.ts';
import { collectObservedTimes, collectSuggestions } from './all-hosts.ts';
import { endNameSources, namesNow } from './end-names.ts';
import { nameEnds, endsOfQuery, endsOfRequest } from './ends.ts';
import { answerEntry, isOutsideAnswer } from './lookups.ts';
import { type ObservationQuery, collectObservations, openConnections } from './observations.ts';
import { suggestForHost } from './this-host.ts';

/** A container's answers are noted no more often. */
const NOTE_MS = 1_000;
const DNS_PORT = 53;
const [TCP, UDP] = [6, 17] as const;

/** Tells suggestions which containers need DNS, and which servers Docker or the agent query for them. */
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
        const [address = ''] = server.split('%'); // of a link-local address, without its device
        for (const ends of endsOfQuery(endNames, endpoint, {
          address,
          identity: names.partyAt(address).identity,
        }))
          connections.store({ ...ends, protocol, port: DNS_PORT, lastSeen });
      }
    };
    inputs.onServerUsed.add((client, { address, peer, port }, protocol) => {
      for (const ends of endsOfQuery(endNames, client, { address, identity: peer.id }))
        connections.store({ ...ends, protocol, port, lastSeen: Date.now() });
    });
    const noted = {
      [TCP]: new WeakMap<readonly string[], number>(),
      [UDP]: new WeakMap<readonly string[], number>(),
    };
    flowLog.onFlow.add(({ dns, source, destination, protocol: protocolName }) => {
      const { containerName, labels } = source;
      if (dns === undefined || !containerName) return;
      const [now, protocol] = [Date.now(), protocolName === 'TCP' ? TCP : UDP] as const;
      if (Math.abs(now - (noted[protocol].get(labels) ?? 0)) < NOTE_MS || !isOutsideAnswer(dns, isInside))
        return;
      noted[protocol].set(labels, now);
      connections.store(answerEntry(namedBy(containerName, labels), now));
      if (destination.ip === DOCKER_DNS) storeServers(source.ip, protocol, now);
    });
    return {};
  },
});

const suggestionsSubsystem = defineSubsystem({
  name: 'suggestions',
  needs: [
    clusterSubsystem,
    networksSubsystem,
    datapathSubsystem,
    monitorSubsystem,
    historySubsystem,
    spanSubsystem,
    learnedNamesSubsystem,
    hostFirewallSubsystem,
    hostFlowsSubsystem,
  ],
  open: (inputs) => {
    const ends = endNameSources(inputs);
    // the proxy reports a request after its answer
    const withEnded = { ...ends, endpoints: () => [...ends.endpoints(), ...inputs.flowContainers.ended()] };
    inputs.namers.push({
      describe: (event, direction) => nameEnds(ends, event, direction),
      describeRequest: (event) => endsOfRequest(withEnded, event),
      withNames: () => namesNow(inputs),
      listOpen: () => openConnections(inputs),
    });
    inputs.observers.push((query) => collectObservations(inputs, query as ObservationQuery));
    const routes: Routes = {
      suggestPolicy: ({ query: { network, project, seconds } }) =>
        collectSuggestions(inputs, { network, project, seconds }),
      suggestHostPolicy: ({ query }) => suggestForHost(inputs, query.seconds),
      getSuggestionCoverage: () => collectObservedTimes(inputs),
    };
    return { routes };
  },
});

export const suggestFeature: Feature = { subsystems: [suggestionsSubsystem, dockerLookupsSubsystem] };
