/** Connects DNS for containers with the monitor and with suggestions for rules. */
import { join } from 'node:path';
import type { Subsystem } from '../../base/index.ts';
import {
  EarlierAnswers,
  openDnsProxy,
  openDockerDns,
  openLearnedNames,
  openSeenQueries,
  type ProxiedNames,
} from '../../names/index.ts';
import { NAMES_FILE } from '../config/config.ts';
import type { Parts } from '../parts.ts';
import type { Environment } from '../subsystem.ts';
import { cachedForBatch } from '../views/flow-names.ts';
import { endNamesOf, endsOfQuery } from '../../suggest/index.ts';
import { followLookups } from './lookups.ts';

export function openNames(
  { config, log, supervisor }: Environment,
  { datapath }: Pick<Parts, 'datapath'>,
): Subsystem & Pick<Parts, 'learnedNames'> {
  const path = join(config.runDir, NAMES_FILE);
  return openLearnedNames({ datapath, supervisor, path, log: log.child('dns') });
}

export function openDns(
  parts: Parts,
  proxiedNames?: ProxiedNames,
): { proxy: Subsystem; dockerDns: Subsystem & { prepare: () => void } } {
  const { connections, datapath, monitor, revisions } = parts;
  const names = endNamesOf(parts);
  followLookups(parts);
  const earlier = new EarlierAnswers({
    ...parts,
    containerAt: cachedForBatch(
      (address: string) =>
        datapath.endpoints.list().find((each) => each.addresses.includes(address))?.owner?.containerId,
    ),
  });
  const reader = openSeenQueries(parts, (query) => {
    earlier.add(query);
    monitor.publishDns(query);
  });
  const { seen } = reader;
  // so that a connection's flow has the name that the container has just resolved
  monitor.onBatch.add(() => void seen.drain());
  monitor.droppedName = ({ time, source, sourcePort }) =>
    seen.droppedName(time, { address: source, port: sourcePort });
  const searchDomainsAt = cachedForBatch((id: number) => {
    const owner = datapath.endpoints.list().find(({ endpointId }) => endpointId === id)?.owner;
    return owner === undefined ? [] : parts.runtime.searchDomainsOf(owner.containerId);
  });
  monitor.searchDomainsOf = ({ sourceEndpoint }) => searchDomainsAt(sourceEndpoint);
  const proxy = openDnsProxy({
    ...parts,
    seen,
    proxiedNames,
    publish: (event) => {
      const revision = revisions.revisionOf(datapath.object.maps.config.get(0)?.generation ?? 0);
      monitor.publish({ ...event, revision });
    },
    // so that suggested rules allow forwarded queries
    onUsed: (client, { address, peer, port }, protocol) => {
      for (const ends of endsOfQuery(names, client, { address, identity: peer.id }))
        connections.store({ ...ends, protocol, port, lastSeen: Date.now() });
    },
  });
  const allowEarlier = (): void => {
    seen.drain();
    earlier.allow(proxy.dnsRules);
  };
  datapath.enforcement.onApplied.add(allowEarlier);
  // a rule that selects a container by its name gives it another identity
  datapath.onActivated.add(async () => allowEarlier());
  const both: Subsystem = {
    serve: async () => {
      await reader.serve?.();
      await proxy.serve?.();
    },
    close: async () => {
      await proxy.close?.();
      await reader.close?.();
    },
  };
  return { proxy: both, dockerDns: openDockerDns({ ...parts, seen, dnsRules: proxy.dnsRules }) };
}
