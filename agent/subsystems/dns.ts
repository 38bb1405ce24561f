/** Connects DNS for containers with the monitor and with suggestions for rules. */
import { EarlierAnswers, HostForwarding, openDnsProxy, openSeenQueries } from '../../features/names/index.ts';
import { cachedForBatch } from '../views/flow-names.ts';
import { endNamesOf, endsOfQuery } from '../../features/suggest/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { dockerSubsystem } from './docker.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { learnedNamesSubsystem } from './learned-names.ts';
import { monitorSubsystem } from './monitor.ts';
import { networksSubsystem } from './networks.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { policySubsystem } from './policy.ts';
import { requestsSubsystem } from './requests.ts';
import { runtimeSubsystem } from './runtime.ts';
import { upstreamProxySubsystem } from './upstream-proxy.ts';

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
    requestsSubsystem, // an answer waits until the proxies know the name
    upstreamProxySubsystem,
  ],
  open: (inputs) => {
    const { connections, datapath, monitor, revisions } = inputs;
    const names = endNamesOf(inputs);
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
    return {
      seen,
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
