/** Connects DNS for containers with the monitor and with suggestions for rules. */
import { join } from 'node:path';
import type { Subsystem } from '../../base/index.ts';
import { openDnsProxy, openDockerDns, openLearnedNames, openSeenQueries } from '../../names/index.ts';
import { NAMES_FILE } from '../config/config.ts';
import type { Parts } from '../parts.ts';
import type { Environment } from '../subsystem.ts';
import { endNamesOf } from '../views/observations.ts';
import { endsOfQuery } from '../views/suggestions.ts';

export function openNames(
  { config, log, supervisor }: Environment,
  { datapath }: Pick<Parts, 'datapath'>,
): Subsystem & Pick<Parts, 'learnedNames'> {
  const path = join(config.runDir, NAMES_FILE);
  return openLearnedNames({ datapath, supervisor, path, log: log.child('dns') });
}

export function openDns(parts: Parts): { proxy: Subsystem; dockerDns: Subsystem & { prepare: () => void } } {
  const { connections, datapath, monitor, revisions } = parts;
  const names = endNamesOf(parts);
  const reader = openSeenQueries(parts, (query) => monitor.publishDns(query));
  const { seen } = reader;
  // so that a connection's flow has the name that the container has just resolved
  monitor.onBatch.add(() => void seen.drain());
  monitor.droppedName = ({ time, source, sourcePort }) =>
    seen.droppedName(time, { address: source, port: sourcePort });
  const proxy = openDnsProxy({
    ...parts,
    seen,
    publish: (event) => {
      const revision = revisions.revisionOf(datapath.object.maps.config.get(0)?.generation ?? 0);
      monitor.publish({ ...event, revision });
    },
    // so that suggested rules allow forwarded queries
    onUsed: (client, { address, peer, port }, protocol) => {
      for (const ends of endsOfQuery(names, client, { address, identity: peer.id }))
        connections.store(client.endpointId, { ...ends, protocol, port, lastSeen: Date.now() });
    },
  });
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
