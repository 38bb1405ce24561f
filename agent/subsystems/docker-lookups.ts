/** Tells suggestions which containers need DNS, and which servers Docker queries for them from the host. */
import { DOCKER_DNS } from '../../network/datapath/index.ts';
import { isEndpointIdentity } from '../../base/identity/index.ts';
import {
  answerEntry,
  endNamesOf,
  endsOfQuery,
  isOutsideAnswer,
  namedBy,
} from '../../features/suggest/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { dnsSubsystem } from './dns.ts';
import { learnedNamesSubsystem } from './learned-names.ts';
import { monitorSubsystem } from './monitor.ts';

/** A container's answers are noted no more often. */
const NOTE_MS = 1_000;
const DNS_PORT = 53;
const [TCP, UDP] = [6, 17] as const;

export const dockerLookupsSubsystem = defineSubsystem({
  name: 'DNS queries for suggestions',
  needs: [datapathSubsystem, learnedNamesSubsystem, monitorSubsystem, dnsSubsystem],
  open: (inputs) => {
    const { connections, datapath, flowLog, forwarding } = inputs;
    const { names } = inputs.monitor;
    const isInside = (address: string): boolean =>
      isEndpointIdentity(names.partyAt(address).identity) || names.serviceName(address) !== undefined;
    const endNames = endNamesOf(inputs);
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
