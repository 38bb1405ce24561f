/**
 * Makes the code in network/ a part of the agent. The agent consists of subsystems, which it starts and stops in the
 * order of their `needs`, and a feature bundles subsystems with their clean-up.
 *
 * This file defines two subsystems. One serves the network's API routes, its metrics and the lines `policy`, `presets`
 * and `guests` of `weir status`. The other runs the background tasks of services. It also has the step of `weir
 * cleanup` that removes weir's devices, rules and BPF objects from a host. The other subsystems are in subsystems/, and
 * are exported from here.
 */
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { backgroundTasks } from '../base/core/index.ts';
import { auditLogSubsystem, defineSubsystem, type Feature, storeSubsystem } from '../base/feature/index.ts';
import { Netlink } from '../base/kernel/index.ts';
import { clusterSubsystem, meshSettingsSubsystem, questionsSubsystem } from '../cluster/feature.ts';
import { bpfRoutes } from './api/bpf.ts';
import { endpointRoutes } from './api/endpoint-routes.ts';
import { ENDPOINTS_QUESTION, hostEndpoints } from './api/endpoint-views.ts';
import { configRoutes, networkView } from './api/host-routes.ts';
import { agentMetrics, countPolicyChanges } from './api/metrics.ts';
import { type AuditedChange, auditPolicy } from './api/policy-audit.ts';
import { policyHistoryRoutes } from './api/policy-history.ts';
import { policyRoutes, withHostsBehind } from './api/policy-routes.ts';
import { type AuditedServiceChange, auditServices } from './api/service-audit.ts';
import { serviceRoutes } from './api/services.ts';
import { releasePorts, restoreTcpTracking, tearDownHost } from './datapath/index.ts';
import { guestsStatus } from './endpoint/index.ts';
import { extensionsSubsystem } from './extensions.ts';
import {
  lostRevisionsSubsystem,
  POLICY_HISTORY_FOLDER,
  policyHistorySubsystem,
} from './policy/history/subsystem.ts';
import { policyStatus } from './policy/status.ts';
import { presetRoutes, presetsStatus } from './presets/views.ts';
import { checkBackends } from './service/index.ts';
import type { NetworkConfig } from './settings.ts';
import { datapathSubsystem, identityLabelsSubsystem } from './subsystems/datapath.ts';
import { guestsSubsystem, policyLabelsSubsystem, presetsSubsystem } from './subsystems/declared-rules.ts';
import { endpointsSubsystem } from './subsystems/endpoints.ts';
import { enforcementSubsystem, readySubsystem } from './subsystems/enforcement.ts';
import { identitiesSubsystem } from './subsystems/identities.ts';
import { networksSubsystem } from './subsystems/networks.ts';
import { policySubsystem, rollbackSubsystem } from './subsystems/policy.ts';
import { servicesSubsystem } from './subsystems/services.ts';

export { datapathSubsystem, identityLabelsSubsystem, earlyLoadSubsystem } from './subsystems/datapath.ts';
export { nameMapSubsystem, redirectSubsystem, trafficSubsystem } from './subsystems/datapath-parts.ts';
export { endpointsSubsystem, runtimeSubsystem } from './subsystems/endpoints.ts';
export { guestsSubsystem, policyLabelsSubsystem, presetsSubsystem } from './subsystems/declared-rules.ts';
export { networksSubsystem } from './subsystems/networks.ts';
export { readySubsystem, enforcementSubsystem } from './subsystems/enforcement.ts';
export { servicesSubsystem } from './subsystems/services.ts';
export { extensionsSubsystem } from './extensions.ts';
export { policySubsystem, rollbackSubsystem } from './subsystems/policy.ts';
export { identitiesSubsystem } from './subsystems/identities.ts';

/** The names of the veth pairs that weir creates: for endpoints, for the proxies, and for the checksum guard. */
const DEVICE = /^weir(?:\d+c?|dns|l7|sum|up)$/;

/**
 * Provides the API routes, the status and the metrics of the network. It also provides `audited`, for other routes that
 * change the policy.
 */
export const networkApiSubsystem = defineSubsystem({
  name: 'routes of the network',
  needs: [
    storeSubsystem,
    auditLogSubsystem,
    clusterSubsystem,
    meshSettingsSubsystem,
    questionsSubsystem,
    extensionsSubsystem,
    identitiesSubsystem,
    networksSubsystem,
    presetsSubsystem,
    policyLabelsSubsystem,
    guestsSubsystem,
    datapathSubsystem,
    identityLabelsSubsystem,
    policySubsystem,
    // Its listener must run before that of the audit log, which reads whether a change is a rollback.
    rollbackSubsystem,
    policyHistorySubsystem,
    servicesSubsystem,
    endpointsSubsystem,
    enforcementSubsystem,
  ],
  open: (inputs) => {
    const { config, networks, guests, endpoints, presets } = inputs;
    // This is set in `restore`, so that the audit log begins with the restored state.
    let changes: { policy: AuditedChange; services: AuditedServiceChange };
    const audited: AuditedChange = (...change) => changes.policy(...change);
    inputs.questions.handle(ENDPOINTS_QUESTION, () => hostEndpoints(inputs));
    const readCounters = countPolicyChanges(inputs);
    return {
      audited,
      routes: {
        ...configRoutes(inputs),
        ...endpointRoutes(inputs),
        ...policyRoutes({ ...inputs, audited }),
        ...policyHistoryRoutes({ ...inputs, audited }),
        ...serviceRoutes(inputs, (...change) => changes.services(...change)),
        ...bpfRoutes(inputs),
      },
      sharedRoutes: {
        listNetworks: () => networks.list().map((network) => networkView(inputs, network)),
        ...presetRoutes(inputs),
      },
      status: {
        presets: () => presetsStatus(inputs),
        policy: () => policyStatus(inputs),
        guests: () =>
          config.policyLabels === 'off'
            ? undefined
            : guestsStatus(guests, endpoints.containers(), presets.current),
      },
      metrics: async () => [...(await agentMetrics(inputs, inputs.all.checks)), ...readCounters()],
      restore: () => {
        changes = {
          policy: withHostsBehind(auditPolicy(inputs), inputs.extensions),
          services: auditServices(inputs),
        };
      },
    };
  },
});

/** Removes weir's devices, routes, firewall rules and pinned BPF objects from the host. Yields a line for each change. */
async function* removeDatapath(config: NetworkConfig): AsyncGenerator<string> {
  const netlink = Netlink.open();
  try {
    const devices = netlink.links().filter((link) => DEVICE.test(link.name) && link.kind === 'veth');
    for (const { index, name } of devices) {
      await netlink.deleteLink(index);
      yield `device ${name} removed`;
    }
    yield* await tearDownHost(netlink);
    yield* releasePorts(config.masqueradePorts, config.runDir);
    yield* restoreTcpTracking(config.runDir);
    const pins = join(config.bpffs, 'weir');
    if (!existsSync(pins)) return;
    rmSync(pins, { recursive: true, force: true });
    yield `eBPF programs and maps in ${pins} removed`;
  } finally {
    netlink.close();
  }
}

/** Time between attempts to publish a port of the host that another process has. */
const PUBLISH_MS = 5_000;
/** The interval at which unused services are removed. */
const COLLECT_MS = 600_000;

/** Checks the backends of services, publishes their ports again, and removes unused services. */
const serviceTasksSubsystem = defineSubsystem({
  name: 'tasks of services',
  needs: [servicesSubsystem, readySubsystem],
  open: ({ supervisor, services }) =>
    backgroundTasks(supervisor, [
      checkBackends(services),
      { name: 'publish ports of services', everyMs: PUBLISH_MS, run: () => services.publishAgain() },
      { name: 'remove unused services', everyMs: COLLECT_MS, run: () => services.removeUnused() },
    ]),
});

export const networkFeature: Feature<NetworkConfig> = {
  subsystems: [lostRevisionsSubsystem, networkApiSubsystem, readySubsystem, serviceTasksSubsystem],
  cleanUp: removeDatapath,
  stateFiles: [POLICY_HISTORY_FOLDER],
};
