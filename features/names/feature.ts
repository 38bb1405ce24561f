/** DNS for containers: the proxy for rules on names, the addresses that it learns, and the names of containers. */
import { join } from 'node:path';
import { type api, gauge, Listeners, type Metric, type Subsystem } from '../../base/core/index.ts';
import { defineSubsystem, type Feature } from '../../base/feature/index.ts';
import { dockerSubsystem } from '../../driver/feature.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  extensionsSubsystem,
  networksSubsystem,
  policyLabelsSubsystem,
  policySubsystem,
  runtimeSubsystem,
} from '../../network/feature.ts';
import { monitorSubsystem } from '../../observe/feature.ts';
import { cachedForBatch } from '../../observe/index.ts';
import { allowedProxies, refusedNames } from './allowed-proxies.ts';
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
  precedes: [policySubsystem], // rules on DNS names come with their stored addresses
  open: ({ config, log, supervisor, datapath }) =>
    openLearnedNames({ datapath, supervisor, path: join(config.runDir, NAMES_FILE), log: log.child('dns') }),
});

/** The list to which an upstream proxy adds its names. `dnsSubsystem` reads it while it opens. */
export const proxiedNamesSubsystem = defineSubsystem({
  name: 'proxied names',
  needs: [datapathSubsystem],
  open: (): Subsystem & { proxied: ProxiedNames[] } => ({ proxied: [] }),
});

/** Connects DNS for containers with the monitor. */
export const dnsSubsystem = defineSubsystem({
  name: 'DNS',
  needs: [
    policyLabelsSubsystem,
    networksSubsystem,
    datapathSubsystem,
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
    const earlier = new EarlierAnswers({
      ...inputs,
      serversBehind: (client, server): readonly string[] => proxy.gateways.serversOf(client, server),
      containerAt: cachedForBatch(
        (address: string) =>
          datapath.endpoints.list().find((each) => each.addresses.includes(address))?.owner?.containerId,
      ),
    });
    const forwarding = new HostForwarding(inputs);
    const reader = openSeenQueries(inputs, forwarding.clientOf, (query) => {
      earlier.add(query);
      monitor.publishDns(query);
    });
    const { seen } = reader;
    // so that a connection's flow has the name that the container has just resolved
    monitor.onBatch.add(() => void seen.drain());
    datapath.onRemoving.add(() => void seen.drain()); // the answers to a short job
    monitor.onDroppedQuery.add(({ time, source, sourcePort }) =>
      seen.droppedName(time, { address: source, port: sourcePort }),
    );
    const proxy = openDnsProxy({
      ...inputs,
      seen,
      publish: (event) => {
        const revision = revisions.revisionOf(datapath.object.maps.config.get(0)?.generation ?? 0);
        monitor.publish({ ...event, revision });
      },
      onUsed: (...use) => void onServerUsed.emit(...use),
      proxiedNames: inputs.proxied[0],
    });
    const allowEarlier = (): void => {
      seen.drain();
      earlier.allow(proxy.dnsRules);
    };
    datapath.enforcement.onApplied.add(allowEarlier);
    // a rule that selects a container by its name gives it another identity
    datapath.onActivated.add(async () => allowEarlier());
    return {
      seen,
      onServerUsed,
      forwarding,
      dnsRules: proxy.dnsRules,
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
  needs: [networksSubsystem, datapathSubsystem, runtimeSubsystem],
  open: (inputs) => openLocalNames(inputs),
});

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
