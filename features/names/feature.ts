/**
 * Registers everything about DNS for containers with the agent. A rule such as `weir.egress=example.com` has a name,
 * but packets have only addresses. So weir's resolver checks the queries of such a container, and allows ("learns") the
 * addresses in the answers. It also resolves container names that Docker cannot, and reports all queries to the
 * monitor, which feeds `weir observe`.
 *
 * This file only connects these parts. Each is a subsystem: a unit that the agent opens after those in its `needs`, and
 * whose results arrive in `inputs`.
 */
import { join } from 'node:path';
import { type api, gauge, type Metric, type Subsystem } from '../../base/core/index.ts';
import { defineSubsystem, type Feature } from '../../base/feature/index.ts';
import { stopProxyProcess } from '../../base/process/index.ts';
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
import { notifySubsystem } from '../notify/feature.ts';
import { allowedProxies, refusedNames } from './allowed-proxies.ts';
import { BlockedNames } from './blocked/blocked-names.ts';
import { LogReader } from './control/log-reader.ts';
import { namedComparison } from './control/named-comparison.ts';
import { Records } from './control/records.ts';
import { ResolverControl } from './control/resolver-control.ts';
import { openDockerDns } from './docker-dns.ts';
import { type LearnedNames, openLearnedNames } from './learned/learned-names.ts';
import { openLocalNames } from './local-names.ts';
import { RESOLVER_FOLDER } from './resolver/protocol.ts';
import { DnsRules } from './rules/dns-rules.ts';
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
 * which names go through that proxy. The list has at most one element. `resolverSubsystem` reads it while it opens.
 */
export const proxiedNamesSubsystem = defineSubsystem({
  name: 'proxied names',
  needs: [datapathSubsystem],
  open: (): Subsystem & { proxied: ProxiedNames[] } => ({ proxied: [] }),
});

/** Reports the answered and denied queries of containers to the monitor, and keeps the addresses in their answers. */
export const dnsSubsystem = defineSubsystem({
  name: 'DNS',
  needs: [
    policyLabelsSubsystem,
    datapathSubsystem,
    learnedNamesSubsystem,
    policySubsystem,
    dockerSubsystem,
    runtimeSubsystem,
    endpointsSubsystem,
    monitorSubsystem,
  ],
  open: (inputs) => {
    const { config, datapath, monitor, revisions } = inputs;
    const forwarding = new HostForwarding(inputs);
    const hostServersOf = forwarding.serversOf.bind(forwarding);
    // `earlier` keeps the answers so far, so that a rule which is added later allows their addresses too.
    const earlier = new EarlierAnswers({ ...inputs, hostServersOf });
    const copies = openSeenQueries(inputs, forwarding.clientOf, (query) => {
      earlier.add(query);
      monitor.publishDns(query);
    });
    const [{ seen }, dnsRules] = [copies, new DnsRules(inputs)];
    const reader = new LogReader(join(config.runDir, RESOLVER_FOLDER));
    // The datapath's configuration has the generation of the policy in force, which gives its revision.
    const revision = (): number => revisions.revisionOf(datapath.object.maps.config.get(0)?.generation ?? 0);
    const publish = (event: Omit<FlowEvent, 'revision'>): void =>
      monitor.publish({ ...event, revision: revision() });
    const records = new Records({
      ...inputs,
      reader,
      seen,
      dnsRules,
      publish,
      onLost: (count) => monitor.lost(count),
    });
    const drain = (): void => (records.read(), void seen.drain());
    // Read pending answers first, so that a connection's flow has the name that the container has just resolved.
    monitor.onBatch.add(drain);
    // Read the answers of a short-lived container before it is removed.
    datapath.onRemoving.add(drain);
    monitor.onDroppedQuery.add(({ time, source, sourcePort }) =>
      seen.droppedName(time, { address: source, port: sourcePort }),
    );
    datapath.enforcement.onChanging.add((next) => (drain(), earlier.allow(next)));
    // A rule that selects a container by its name gives it another identity, which may have new DNS rules.
    datapath.onActivated.add(async () => (drain(), earlier.allow(datapath.enforcement.compiled)));
    return {
      seen,
      onServerUsed: records.onServerUsed,
      forwarding,
      hostServersOf,
      blockedNames: new BlockedNames(),
      dnsRules,
      readLog: records.read,
      comparisons: [namedComparison(datapath.enforcement.named, records.read)],
      serve: () => (records.serve(), copies.serve?.()),
      close: async () => {
        records.read();
        reader.close();
        await copies.close?.();
      },
    };
  },
});

/** Runs the resolver, which applies rules to queries, also in place of Docker's server. */
export const resolverSubsystem = defineSubsystem({
  name: 'resolver',
  needs: [
    extensionsSubsystem,
    networksSubsystem,
    datapathSubsystem,
    nameMapSubsystem,
    redirectSubsystem,
    learnedNamesSubsystem,
    policySubsystem,
    dockerSubsystem,
    runtimeSubsystem,
    endpointsSubsystem,
    proxiedNamesSubsystem,
    dnsSubsystem,
    notifySubsystem,
  ],
  open: (inputs) => {
    const { config, extensions, log, policy, proxied } = inputs;
    const folder = join(config.runDir, RESOLVER_FOLDER);
    const resolver = new ResolverControl({
      ...inputs,
      folder,
      proxiedNames: proxied[0],
      onGap: (gap) => inputs.notifier.reportGap({ ...gap, effect: 'the lookups that it checks have waited' }),
      log: log.child('dns'),
    });
    const { prepare, settled, holdQueries, ...dockerDns } = openDockerDns({ ...inputs, resolver });
    inputs.onStarting.add(prepare);
    // A change of the policy returns only when the resolver applies it.
    policy.onApplied.add(settled);
    extensions.policyWarnings.push(() => [resolver.problem()]);
    return {
      holdQueries,
      serve: async () => {
        await resolver.serve();
        await dockerDns.serve?.();
      },
      close: async () => {
        await dockerDns.close?.();
        await resolver.close();
      },
    };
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
    ...(datapath.enforcement.named.namesOf(entry.address).length === 0 && { isIgnored: true }),
  }));
}

export const namesFeature: Feature = {
  subsystems: [dnsSubsystem, localNamesSubsystem, resolverSubsystem, nameRoutesSubsystem],
  cleanUp: ({ runDir }) => stopProxyProcess(join(runDir, RESOLVER_FOLDER)),
  runFiles: [`${NAMES_FILE}*`, RESOLVER_FOLDER],
};
