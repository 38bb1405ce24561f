/** Reads the datapath's events: for the log of flows, for suggested rules, and for `weir monitor`. */
import { backgroundTasks } from '../../base/core/index.ts';
import type { Checks } from '../../base/core/index.ts';
import { EventStream, EventType } from '../../bpf/index.ts';
import type { Event, RawEvent } from '../../bpf/index.ts';
import { isEncryptedPath } from '../../network/datapath/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import {
  ConnectionLog,
  FlowLog,
  FlowRecorder,
  Monitor,
  monitorStatus,
  ResolvedNames,
  strangerLimit,
} from '../../observe/index.ts';
import type { FlowEvent, FlowNames } from '../../observe/index.ts';
import { defaultDenyOf } from '../../policy/index.ts';
import { lostEvents } from '../views/bpf.ts';
import { FlowContainers } from '../views/flow-containers.ts';
import { cachedForBatch, flowNames } from '../views/flow-names.ts';
import { endNamesOf, endsOf, endsOfRequest } from '../../features/suggest/index.ts';
import { defineSubsystem, type InputsOf } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { identityLabelsSubsystem } from './identity-labels.ts';
import { kubernetesServicesSubsystem } from './kubernetes-services.ts';
import { learnedNamesSubsystem } from './learned-names.ts';
import { meshSettingsSubsystem } from './mesh-settings.ts';
import { networksSubsystem } from './networks.ts';
import { policySubsystem } from './policy.ts';
import { runtimeSubsystem } from './runtime.ts';
import { servicesSubsystem } from './services.ts';
import { spanSubsystem } from './span.ts';

/** Interval at which lost events are counted, and containers that have ended are forgotten. */
const TICK_MS = 1_000;
/** The connections of a container are deleted soon after it has ended. */
const ANSWERS_MS = 200;
/** Kinds of connections for suggestions, by the size of the history. They are all in memory. */
const CONNECTIONS_PER_MB = 200;
const MAX_CONNECTIONS = 100_000;

const NEEDS = [
  clusterSubsystem,
  meshSettingsSubsystem,
  networksSubsystem,
  datapathSubsystem,
  learnedNamesSubsystem,
  policySubsystem,
  identityLabelsSubsystem,
  servicesSubsystem,
  kubernetesServicesSubsystem,
  runtimeSubsystem,
  spanSubsystem, // the events that have waited get the names of containers on other hosts
] as const;
type Inputs = InputsOf<typeof NEEDS>;

export const monitorSubsystem = defineSubsystem({
  name: 'monitor',
  needs: NEEDS,
  open: (inputs) => {
    const { config, supervisor, datapath, revisions } = inputs;
    const netlink = Netlink.open();
    const containers = containersOf(inputs, config.nodeName);
    const resolved = new ResolvedNames();
    const names = namesOf(inputs, { containers, resolved, netlink });
    const flowLog = new FlowLog();
    const recorder = new FlowRecorder({
      log: flowLog,
      names,
      node: config.nodeName,
      cluster: () => inputs.meshSettings?.self?.name,
      revision: () => revisions.revisionOf(Infinity),
      onQuery: ({ client, dns }) => {
        const owner = containers.endpointAt(client.address)?.owner;
        if (owner !== undefined) resolved.add(owner.containerId, dns.query, dns.addresses);
      },
    });
    const monitor = new Monitor(names, recorder, searchDomains(inputs));
    const connections = connectionsOf(inputs, { resolved, containers }, config.historySize);
    const lostBefore = lostEvents(datapath);
    let lost = lostBefore;
    const countLost = (): void => {
      const before = lost;
      lost = lostEvents(datapath);
      monitor.lost(lost - before);
      if (lost > before) connections.onMissed.emit();
    };
    const tick = (): void => {
      countLost();
      recorder.tick();
      containers.tick();
    };
    const tasks = backgroundTasks(supervisor, [
      { name: 'count lost events', everyMs: TICK_MS, run: tick },
      { name: 'follow new connections', everyMs: ANSWERS_MS, run: () => connections.checkAnswers() },
    ]);
    let stream: EventStream | undefined;
    const readNow = readBeforeRemovals(datapath, connections, () => (stream?.read(), countLost()));
    // from then on, the events that have waited for the agent get names
    const serve = async (): Promise<void> => {
      containers.update();
      const publish = publisher(inputs, monitor, connections);
      stream = new EventStream(datapath.object.maps.events, publish, supervisor);
      await tasks.serve?.();
    };
    const close = async (): Promise<void> => {
      await tasks.close();
      readNow();
      const stopped = stream?.stop();
      stream = undefined;
      await stopped;
      netlink.close();
    };
    const status: Checks = {
      monitor: () => (countLost(), monitorStatus(monitor, lostBefore + flowLog.lost)),
    };
    return { monitor, connections, flowLog, status, serve, close };
  },
});

/** The last connections of a short job would be read after it has gone. Returns the function that reads them. */
function readBeforeRemovals(
  datapath: Inputs['datapath'],
  connections: ConnectionLog,
  read: () => unknown,
): () => void {
  const readNow = (): void => {
    try {
      read();
      connections.settle();
    } catch {
      connections.onMissed.emit();
    }
  };
  const readOnce = cachedForBatch(readNow);
  for (const { onRemoving } of [datapath, datapath.overlay]) onRemoving.add(() => readOnce(undefined));
  return readNow;
}

function searchDomains({ datapath, runtime }: Inputs): (event: FlowEvent) => readonly string[] {
  const ofEndpoint = cachedForBatch((id: number) => {
    const owner = datapath.endpoints.list().find(({ endpointId }) => endpointId === id)?.owner;
    return owner === undefined ? [] : runtime.searchDomainsOf(owner.containerId);
  });
  return ({ sourceEndpoint }) => ofEndpoint(sourceEndpoint);
}

function containersOf({ datapath, cluster }: Inputs, node: string): FlowContainers {
  const containers = new FlowContainers({
    endpoints: datapath.endpoints,
    remotes: () => datapath.overlay.list(),
    node,
    nodeAt: cachedForBatch((host) => cluster?.nodes.list().find(({ address }) => address === host)?.name),
  });
  datapath.onActivated.add(async () => containers.update());
  return containers;
}

function namesOf(
  { datapath, labelsOf, ipam, services, kubernetesServices, revisions }: Inputs,
  { netlink, ...known }: { containers: FlowContainers; resolved: ResolvedNames; netlink: Netlink },
): FlowNames {
  return flowNames(
    {
      ...known,
      labelsOf,
      identityAt: (address) =>
        address.startsWith('127.') // Docker's DNS server
          ? RESERVED.host
          : (datapath.object.maps.ipcache.get({ prefixLength: 128, address })?.identity ?? RESERVED.world),
      interfaceName: (ifindex) => netlink.link(ifindex)?.name ?? String(ifindex),
      isEncrypted: (address) => isEncryptedPath(datapath.object.maps, address),
      lastOwner: (address) => ipam.lastOwner(address),
      serviceAt: (address) => services.serviceAt(address) ?? kubernetesServices?.serviceAt(address),
      dnsNames: (address) => datapath.enforcement.namesOf(address),
      defaultDeny: (id, direction) => {
        const { compiled, context } = datapath.enforcement;
        return defaultDenyOf(compiled, { id, labels: labelsOf(id) }, direction, context);
      },
    },
    revisions,
  );
}

function connectionsOf(
  inputs: Inputs,
  { resolved, containers }: { resolved: ResolvedNames; containers: FlowContainers },
  megabytes: number,
): ConnectionLog {
  const ends = endNamesOf({ ...inputs, connections: { resolved } });
  // the proxy reports a request after its answer
  const withEnded = { ...ends, endpoints: () => [...ends.endpoints(), ...containers.ended()] };
  return new ConnectionLog(
    {
      describe: (event, direction) => endsOf(ends, event, direction),
      describeRequest: (event) => endsOfRequest(withEnded, event),
      answerOf: (sockets) => inputs.datapath.conntrack.answerOf(sockets),
      now: Date.now,
      capacity: Math.min(megabytes * CONNECTIONS_PER_MB, MAX_CONNECTIONS),
    },
    resolved,
  );
}

function publisher(
  { revisions }: Inputs,
  monitor: Monitor,
  connections: ConnectionLog,
): (raw: RawEvent) => void {
  const revisionOf = cachedForBatch((generation: number) => revisions.revisionOf(generation));
  const beginBatch = cachedForBatch(() => monitor.onBatch.emit());
  const admits = strangerLimit();
  return ({ type, decode }) => {
    if (type === EventType.EVENT_TRACE && monitor.readers === 0) return;
    beginBatch(undefined);
    const event = decode() as Event & FlowEvent;
    if (!admits(event)) return;
    event.revision = revisionOf(event.generation);
    connections.add(event);
    monitor.publish(event);
  };
}
