/**
 * Registers everything about DNS for containers with the agent. A rule such as `weir.egress=example.com` has a name,
 * but packets have only addresses. So the agent checks the queries of such a container, and allows ("learns") the
 * addresses in the answers. It also resolves container names that Docker cannot, and reports all queries to the
 * monitor, which feeds `weir observe`.
 *
 * This file only connects these parts. Each is a subsystem: a unit that the agent opens after those in its `needs`, and
 * whose results arrive in `inputs`.
 */
import { join } from 'node:path';
import { type api, gauge, Listeners, type Metric, type Subsystem } from '../../base/core/index.ts';
import { defineSubsystem, type Feature } from '../../base/feature/index.ts';
import { dockerSubsystem } from '../../driver/feature.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  extensionsSubsystem,
  nameMapSubsystem,
  networksSubsystem,
  policyLabelsSubsystem,
  policySubsystem,
  redirectSubsystem,
  runtimeSubsystem,
} from '../../network/feature.ts';
import { monitorSubsystem } from '../../observe/feature.ts';
import type { FlowEvent } from '../../observe/index.ts';
import { allowedProxies, refusedNames } from './allowed-proxies.ts';
import { BlockedNames } from './blocked-names.ts';
import { openDnsProxy } from './dns-proxy.ts';
import { openDockerDns } from './docker-dns.ts';
import { type LearnedNames, openLearnedNames } from './learned/learned-names.ts';
import { openLocalNames } from './local-names.ts';
import type { DnsRulesOptions } from './rules/dns-rules.ts';
import { EarlierAnswers } from './rules/earlier-answers.ts';
import type { ProxiedNames } from './rules/proxied-names.ts';
import { HostForwarding } from './seen/host-forwarding.ts';
import { openSeenQueries } from './seen/reader.ts';

/** File in the run folder with the addresses of DNS names. */
const NAMES_FILE = 'dns-names.jsonl';

/** The addresses that allowed DNS names have resolved to. */
export const learnedNamesSubsystem = defineSubsystem({
  name: 'DNS names',
  needs: [datapathSubsystem],
  precedes: [policySubsystem], // Rules on DNS names need their stored addresses when they are restored.
  open: ({ config, log, supervisor, datapath }) =>
    openLearnedNames({ datapath, supervisor, path: join(config.runDir, NAMES_FILE), log: log.child('dns') }),
});

/**
 * If the host reaches the internet through a company's HTTP proxy, features/l7 adds an object to this list that decides
 * which names go through that proxy. The list has at most one element. `dnsSubsystem` reads it while it opens.
 */
export const proxiedNamesSubsystem = defineSubsystem({
  name: 'proxied names',
  needs: [datapathSubsystem],
  open: (): Subsystem & { proxied: ProxiedNames[] } => ({ proxied: [] }),
});

/** Runs the DNS proxy, which applies rules to queries, and reports answered and denied queries to the monitor. */
export const dnsSubsystem = defineSubsystem({
  name: 'DNS',
  needs: [
    policyLabelsSubsystem,
    networksSubsystem,
    datapathSubsystem,
    nameMapSubsystem,
    redirectSubsystem,
    learnedNamesSubsystem,
    policySubsystem,
    dockerSubsystem,
    runtimeSubsystem,
    endpointsSubsystem,
    monitorSubsystem,
    proxiedNamesSubsystem,
  ],
  open: (inputs) => {
    const { datapath, monitor, revisions } = inputs;
    /** Called when a query of a container is forwarded. */
    const onServerUsed = new Listeners<Parameters<DnsRulesOptions['onUsed']>>();
    // `earlier` keeps the answers so far, so that a rule which is added later allows their addresses too.
    const earlier = new EarlierAnswers({
      ...inputs,
      serversBehind: (client, server): readonly string[] => proxy.gateways.serversOf(client, server),
      containerAt: (address) => datapath.endpoints.withAddress(address)?.owner?.containerId,
    });
    const forwarding = new HostForwarding(inputs);
    const reader = openSeenQueries(inputs, forwarding.clientOf, (query) => {
      earlier.add(query);
      monitor.publishDns(query);
    });
    const { seen } = reader;
    // Read pending answers first, so that a connection's flow has the name that the container has just resolved.
    monitor.onBatch.add(() => void seen.drain());
    // Read the answers of a short-lived container before it is removed.
    datapath.onRemoving.add(() => void seen.drain());
    monitor.onDroppedQuery.add(({ time, source, sourcePort }) =>
      seen.droppedName(time, { address: source, port: sourcePort }),
    );
    const publish = (event: Omit<FlowEvent, 'revision'>): void => {
      seen.drain(); // Earlier answers are published first.
      // The datapath's configuration has the generation of the policy in force, which gives its revision.
      const revision = revisions.revisionOf(datapath.object.maps.config.get(0)?.generation ?? 0);
      monitor.publish({ ...event, revision });
    };
    const blockedNames = new BlockedNames({ datapath, publish });
    const proxy = openDnsProxy({
      ...inputs,
      seen,
      publish,
      blockedNames,
      onUsed: (...use) => void onServerUsed.emit(...use),
      proxiedNames: inputs.proxied[0],
    });
    const allowEarlier = (): void => {
      seen.drain();
      earlier.allow(proxy.dnsRules);
    };
    datapath.enforcement.onApplied.add(allowEarlier);
    // A rule that selects a container by its name gives it another identity, which may have new DNS rules.
    datapath.onActivated.add(async () => allowEarlier());
    return {
      seen,
      onServerUsed,
      forwarding,
      blockedNames,
      dnsRules: proxy.dnsRules,
      bridgePorts: proxy.opened,
      serve: async () => {
        await reader.serve?.();
        await proxy.serve?.();
      },
      close: async () => {
        await proxy.close?.();
        await reader.close?.();
      },
    };
  },
});

/** Answers the DNS queries of containers in place of Docker's server. */
export const dockerDnsSubsystem = defineSubsystem({
  name: 'DNS in place of Docker',
  needs: [
    networksSubsystem,
    datapathSubsystem,
    nameMapSubsystem,
    dockerSubsystem,
    runtimeSubsystem,
    endpointsSubsystem,
    dnsSubsystem,
  ],
  open: (inputs) => {
    const { prepare, ...steps } = openDockerDns(inputs);
    inputs.onStarting.add(prepare);
    return steps;
  },
});

/** The names of this host's containers, on networks with containers of other runtimes than Docker. */
export const localNamesSubsystem = defineSubsystem({
  name: 'names of containers',
  needs: [networksSubsystem, datapathSubsystem, nameMapSubsystem, runtimeSubsystem],
  open: (inputs) => openLocalNames(inputs),
});

/** Provides the API route of `weir fqdn cache list`, and the metrics and warnings about DNS names. */
const nameRoutesSubsystem = defineSubsystem({
  name: 'routes of DNS names',
  needs: [extensionsSubsystem, datapathSubsystem, endpointsSubsystem, dockerSubsystem, learnedNamesSubsystem],
  open: (inputs) => {
    inputs.extensions.policyWarnings.push(() => [refusedNames(inputs), ...allowedProxies(inputs)]);
    const metrics = (): Metric[] => {
      const learned = inputs.learnedNames.list();
      const [names, addresses] = [learned.map(({ name }) => name), learned.map(({ address }) => address)];
      return [
        gauge('weir_fqdn_active_names', 'DNS names that were learned for rules', new Set(names).size),
        gauge(
          'weir_fqdn_active_ips',
          'Addresses of the DNS names that were learned for rules',
          new Set(addresses).size,
        ),
      ];
    };
    return { routes: { listNames: () => nameViews(inputs) }, metrics };
  },
});

/**
 * Returns the rows of `weir fqdn cache list`. An address is marked as ignored if the policy has not accepted it for any
 * name, because it is not external.
 */
function nameViews({
  datapath,
  learnedNames,
}: {
  datapath: Datapath;
  learnedNames: LearnedNames;
}): api.ResolvedName[] {
  return learnedNames.list().map((entry) => ({
    ...entry,
    expires: new Date(entry.expires).toISOString(),
    ...(datapath.enforcement.namesOf(entry.address).length === 0 && { isIgnored: true }),
  }));
}

export const namesFeature: Feature = {
  subsystems: [dnsSubsystem, localNamesSubsystem, dockerDnsSubsystem, nameRoutesSubsystem],
  runFiles: [`${NAMES_FILE}*`],
};
