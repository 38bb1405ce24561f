/**
 * The parts of the agent (subsystems) that connect containers to networks, for every container runtime. `Endpoints`
 * (../endpoint/) manages the endpoints. This file only wires that class to the store, the identities, the datapath, the
 * services and the extensions of features. When the agent starts, it restores the endpoints of running containers.
 */
import {
  BugError,
  type Comparison,
  Listeners,
  monotonicClock,
  type Subsystem,
  type Supervisor,
  type Task,
} from '../../base/core/index.ts';
import { defineSubsystem, storeSubsystem } from '../../base/feature/index.ts';
import { LabelFilter } from '../../base/identity/index.ts';
import type { FrontendKind } from '../../policy/index.ts';
import { Claims, type Datapath, SandboxRoutes } from '../datapath/index.ts';
import {
  type EndpointDatapath,
  Endpoints,
  endpointsStatus,
  guestLabels,
  shortened,
  withoutTasks,
  isMountedNamespace,
  withSourceLabel,
} from '../endpoint/index.ts';
import { extensionsSubsystem, wrapped, wrappedBy } from '../extensions.ts';
import { datapathSubsystem } from './datapath.ts';
import { guestsSubsystem, policyLabelsSubsystem } from './declared-rules.ts';
import { identitiesSubsystem } from './identities.ts';
import { networksSubsystem } from './networks.ts';
import { policySubsystem } from './policy.ts';
import { servicesSubsystem } from './services.ts';

const RETRY_ROUTES_MS = 1_000;
/** The number of entries of `weir.egress-deny` that the status names. Further ones are only counted. */
const MAX_WARNINGS = 10;

/**
 * Provides one `Runtime` for the containers of all runtimes. Subsystems that need only this one work with any runtime.
 */
export const runtimeSubsystem = defineSubsystem({
  name: 'container runtime',
  needs: [extensionsSubsystem],
  open: ({ extensions }) => {
    const runtime = extensions.defaultRuntime.value;
    if (runtime === undefined) throw new BugError('the agent has no container runtime');
    return { runtime: extensions.otherRuntime.value?.before(runtime) ?? runtime };
  },
});

export const endpointsSubsystem = defineSubsystem({
  name: 'endpoints',
  needs: [
    storeSubsystem,
    extensionsSubsystem,
    identitiesSubsystem,
    networksSubsystem,
    policyLabelsSubsystem,
    datapathSubsystem,
    policySubsystem, // Restored containers must get the stored rules.
    servicesSubsystem,
    guestsSubsystem,
    runtimeSubsystem,
  ],
  open: (inputs) => {
    const { config, store, networks, ipam, identities, datapath, services } = inputs;
    const { policyLabels, extensions, runtime, guests } = inputs;
    const log = inputs.log.child('driver');
    const sourceClaims = new Claims(datapath.object.maps.claim);
    const ifindexOf = (key: string): number | undefined => datapath.endpoints.get(key)?.ifindex;
    const endpoints = new Endpoints({
      records: store,
      networks,
      datapath: wrappedBy<EndpointDatapath>(datapath, extensions.endpointDatapath),
      identities,
      filter: LabelFilter.parse(config.labels),
      runtime,
      routing: new SandboxRoutes((sandbox) => runtime.namespaceOf(sandbox), datapath.localSegments),
      hasNamespace: (sandbox) => isMountedNamespace(runtime.namespaceOf(sandbox)),
      meshRanges: () => inputs.meshPrefixes.foreign.map(({ cidr }) => cidr),
      // When a container joins, these steps run in order: its label `weir.sources` is applied, the wrappers of features
      // run, the rules in its labels are checked, and it is added to its services.
      membership: withSourceLabel(
        { claims: sourceClaims, networks, ifindexOf, log },
        wrapped(policyLabels.before(withoutTasks(services)), extensions.memberships),
      ),
      hasName: (name) => policyLabels.hasName(name),
      denials:
        config.policyLabels === 'off'
          ? undefined
          : { forwarderOf: (address) => forwarderOf(datapath, address) },
      remoteNames: () => extensions.remoteNames.value?.() ?? [],
      allowIn: (sandbox) => extensions.allowIn.value?.(sandbox),
      addressLabels: (labels, addresses) =>
        extensions.addressLabels.flatMap((find) => find(labels, addresses)),
      guestLabels: (container) => guestLabels(guests.rulesOn(container)),
      onOwner: (address, container) => ipam.assign(address, container),
      log,
      now: () => monotonicClock.now(),
    });
    datapath.onLinkChange.add(() => endpoints.completeRoutes());
    const onAddresses = new Listeners();
    for (const changes of [
      datapath.ipcache.onHost,
      datapath.floating.onChange,
      datapath.balancer.onAddresses,
    ])
      changes.add(() => onAddresses.emit());
    // Services get their addresses only after the endpoints are restored. After a failure, the task tries again.
    extensions.beforeCommit.push(() => endpoints.updatePlaces().catch(() => {}));
    extensions.policyWarnings.push(() => shortened(endpoints.names.warnings, MAX_WARNINGS));
    guests.onChange.add((owners) => updateContainers(endpoints, owners));
    return {
      endpoints,
      sourceClaims,
      status: { endpoints: () => endpointsStatus(endpoints) },
      comparisons: compareMaps(datapath),
      restore: () => datapath.restoreEndpoints(() => endpoints.restore()),
      ...retrying(endpoints, inputs.supervisor, onAddresses),
    };
  },
});

/** Returns what forwards the ports of an address to containers. The datapath counts a service's external ones as the host's. */
function forwarderOf(
  { ipcache: { sources }, balancer }: Datapath,
  address: string,
): FrontendKind | undefined {
  const services = balancer.list();
  if (services.some(({ addresses }) => addresses.includes(address))) return 'service';
  const others = services.flatMap(({ external = [] }) => external.map((each) => each.address));
  return [...sources.host, ...sources.floating, ...others].includes(address) ? 'host' : undefined;
}

/** Returns the steps of two tasks, which run while a container lacks its routes, and after `onAddresses`. */
function retrying(
  endpoints: Endpoints,
  supervisor: Supervisor,
  onAddresses: Listeners,
): Pick<Subsystem, 'serve' | 'close'> {
  const tasks: Task[] = [];
  const start = (name: string, onDue: Listeners, run: () => Promise<number | undefined>): void => {
    const task = supervisor.start({ name, run });
    onDue.add(() => task.wake());
    tasks.push(task);
  };
  return {
    serve: () => {
      start('update the routes of containers', endpoints.onRoutesDue, async () =>
        (await endpoints.retryRoutes()) ? undefined : RETRY_ROUTES_MS,
      );
      start('follow the addresses of --add-host', onAddresses, () =>
        endpoints.updatePlaces().then(() => undefined),
      );
    },
    close: async () => void (await Promise.all(tasks.map((task) => task.stop()))),
  };
}

/**
 * Returns the checks that find and repair missing published ports and wrong identities in the BPF maps. The nftables
 * rules for published ports need no check here, because `HostRouting` checks them whenever the firewall changes.
 */
function compareMaps({ ports, endpoints }: Datapath): Comparison[] {
  const identities = (): string[] =>
    endpoints
      .misidentified()
      .map(({ owner }) => `the datapath lacks the identity of ${owner?.containerName}: restart the agent`);
  return [
    {
      name: 'published ports',
      differences: () => ports.differences(),
      repair: () => ports.repair(),
      isVital: true,
    },
    { name: 'the identities of endpoints', differences: identities, repair: () => endpoints.rewrite() },
  ];
}

async function updateContainers(endpoints: Endpoints, ids: ReadonlySet<string>): Promise<void> {
  const changed = endpoints.list().filter(({ containerId }) => ids.has(containerId));
  const sandboxes = new Set(changed.flatMap(({ ipv4, ipv6 }) => endpoints.sandboxOf(ipv4 || ipv6) ?? []));
  await Promise.all([...sandboxes].map((sandbox) => endpoints.updateSandbox(sandbox)));
}
