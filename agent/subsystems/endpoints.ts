/** The endpoints of containers, of any runtime. */
import { type Comparison, monotonicClock } from '../../base/core/index.ts';
import { Claims, type Datapath, SandboxRoutes } from '../../network/datapath/index.ts';
import {
  Endpoints,
  endpointsStatus,
  guestLabels,
  withoutTasks,
  withSecretLabel,
  withSourceLabel,
} from '../../network/endpoint/index.ts';
import { LabelFilter } from '../../base/identity/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { allowTableSubsystem } from './allow-table.ts';
import { datapathSubsystem } from './datapath.ts';
import { guestsSubsystem } from './guests.ts';
import { identitiesSubsystem } from './identities.ts';
import { kubernetesPolicySubsystem } from './kubernetes-policy.ts';
import { networksSubsystem } from './networks.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { policySubsystem } from './policy.ts';
import { runtimeSubsystem } from './runtime.ts';
import { secretsSubsystem } from './secrets.ts';
import { servicesSubsystem } from './services.ts';
import { spanSubsystem } from './span.ts';
import { storeSubsystem } from './store.ts';

export const endpointsSubsystem = defineSubsystem({
  name: 'endpoints',
  needs: [
    storeSubsystem,
    identitiesSubsystem,
    networksSubsystem,
    secretsSubsystem,
    policyLabelsSubsystem,
    datapathSubsystem,
    policySubsystem, // restored containers get the stored rules
    kubernetesPolicySubsystem,
    servicesSubsystem,
    spanSubsystem,
    allowTableSubsystem,
    guestsSubsystem,
    runtimeSubsystem,
  ],
  open: (inputs) => {
    const { config, store, networks, ipam, identities, datapath, services, containers } = inputs;
    const { policyLabels, allowTable, runtime, kubernetesPolicy, guests } = inputs;
    const log = inputs.log.child('driver');
    const sourceClaims = new Claims(datapath.object.maps.claim);
    const ifindexOf = (key: string): number | undefined => datapath.endpoints.get(key)?.ifindex;
    const endpoints = new Endpoints({
      records: store,
      networks,
      datapath: containers?.publishing(datapath) ?? datapath,
      identities,
      filter: LabelFilter.parse(config.labels),
      runtime,
      routing: new SandboxRoutes((sandbox) => runtime.namespaceOf(sandbox), datapath.localSegments),
      meshRanges: () => inputs.meshPrefixes.foreign.map(({ cidr }) => cidr),
      membership: withSourceLabel(
        { claims: sourceClaims, networks, ifindexOf, log },
        withSecretLabel(inputs, policyLabels.before(withoutTasks(services))),
      ),
      hasName: (name) => policyLabels.hasName(name),
      allowIn: (sandbox) => allowTable.identityIn(sandbox),
      addressLabels: (labels, addresses) => kubernetesPolicy?.addressLabels(labels, addresses) ?? [],
      guestLabels: (container) => guestLabels(guests.rulesOn(container)),
      onOwner: (address, container) => ipam.assign(address, container),
      log,
      now: () => monotonicClock.now(),
    });
    datapath.onLinkChange.add(() => endpoints.completeRoutes());
    guests.onChange.add((owners) => updateContainers(endpoints, owners));
    return {
      endpoints,
      sourceClaims,
      status: { endpoints: () => endpointsStatus(endpoints) },
      comparisons: compareMaps(datapath),
      restore: () => endpoints.restore(),
    };
  },
});

/** Compares the endpoints with the BPF maps. `HostRouting` does the same for netfilter at each change there. */
function compareMaps({ services, endpoints }: Datapath): Comparison[] {
  const identities = (): string[] =>
    endpoints
      .misidentified()
      .map(({ owner }) => `the datapath lacks the identity of ${owner?.containerName}: restart the agent`);
  return [
    { name: 'published ports', differences: () => services.differences(), repair: () => services.repair() },
    { name: 'the identities of endpoints', differences: identities, repair: () => endpoints.rewrite() },
  ];
}

async function updateContainers(endpoints: Endpoints, ids: ReadonlySet<string>): Promise<void> {
  const changed = endpoints.list().filter(({ containerId }) => ids.has(containerId));
  const sandboxes = new Set(changed.flatMap(({ ipv4, ipv6 }) => endpoints.sandboxOf(ipv4 || ipv6) ?? []));
  await Promise.all([...sandboxes].map((sandbox) => endpoints.updateSandbox(sandbox)));
}
