/** Connects the rules on Docker's own bridges to the agent. */
import { describeError } from '../../base/core/index.ts';
import {
  auditLogSubsystem,
  defineSubsystem,
  type Feature,
  storeSubsystem,
} from '../../base/feature/index.ts';
import { questionsSubsystem } from '../../cluster/feature.ts';
import { dockerPluginSubsystem, dockerSubsystem } from '../../driver/feature.ts';
import { type BridgePort, BridgePorts } from '../../network/datapath/index.ts';
import { BRIDGED_PREFIX } from '../../network/endpoint/index.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  extensionsSubsystem,
  guestsSubsystem,
  policyLabelsSubsystem,
  policySubsystem,
  networksSubsystem,
  runtimeSubsystem,
  trafficSubsystem,
} from '../../network/feature.ts';
import { resolverSubsystem } from '../names/feature.ts';
import type { NetworkConfig } from '../../network/settings.ts';
import { domainsSubsystem } from '../block/feature.ts';
import { Bridges } from './bridges.ts';
import { CHOICE_FILE, isChosen, releaseBridges } from './choice.ts';
import { DockerState } from './docker-state.ts';
import { requireNoBridgeRules } from './options.ts';
import { previewContainers } from './preview.ts';
import { bridgeRoutes } from './routes.ts';
import { type BridgesConfig, bridgeSettings } from './settings.ts';
import { unpinPorts } from './without-agent.ts';

/** Deletes the records of the containers that have ended while no agent ran, before the endpoints are restored. */
const recordsSubsystem = defineSubsystem({
  name: "records of Docker's bridges",
  needs: [storeSubsystem, datapathSubsystem],
  precedes: [endpointsSubsystem],
  open: ({ store, datapath }) => ({
    restore: async () => {
      const ports = new BridgePorts(datapath);
      const ended = (await store.list(BRIDGED_PREFIX)).filter(({ value }) => {
        const { port, state } = value as { port: BridgePort; state: string };
        return state !== 'joined' || !ports.exists(port);
      });
      await Promise.allSettled(ended.map(({ key }) => store.delete(key)));
    },
  }),
});

const joinsSubsystem = defineSubsystem({
  name: 'containers on both kinds of network',
  needs: [bridgeSettings, extensionsSubsystem, policyLabelsSubsystem],
  precedes: [endpointsSubsystem],
  open: ({ config, extensions, policyLabels }) => {
    extensions.memberships.push((next) => ({
      join: async (member) => {
        const { isBridged, networks = [] } = member;
        if (!isBridged && !policyLabels.isRestoring && networks.length > 1 && isChosen(config))
          requireNoBridgeRules(networks, new DockerState().read()?.bridges ?? []);
        await next.join(member);
      },
      leave: (key) => next.leave(key),
    }));
    return {};
  },
});

/** Provides `bridges`. It does not wait for the point from which containers can start, so the API can need it. */
export const bridgesSubsystem = defineSubsystem({
  name: "Docker's bridges",
  needs: [
    bridgeSettings,
    recordsSubsystem,
    extensionsSubsystem,
    networksSubsystem,
    datapathSubsystem,
    dockerSubsystem,
    runtimeSubsystem,
    trafficSubsystem,
    endpointsSubsystem,
    policyLabelsSubsystem,
    resolverSubsystem,
  ],
  open: (inputs) => {
    const bridges = new Bridges({ ...inputs, log: inputs.log.child('driver') });
    inputs.extensions.isBridged.set((containerId) => bridges.covers(containerId));
    return { bridges, status: { bridges: () => bridges.status() } };
  },
});

const routesSubsystem = defineSubsystem({
  name: "routes of Docker's bridges",
  needs: [
    bridgesSubsystem,
    auditLogSubsystem,
    questionsSubsystem,
    extensionsSubsystem,
    datapathSubsystem,
    dockerSubsystem,
    endpointsSubsystem,
    runtimeSubsystem,
    guestsSubsystem,
    policyLabelsSubsystem,
    policySubsystem,
    domainsSubsystem,
  ],
  open: (inputs) => ({
    routes: bridgeRoutes({
      ...inputs,
      node: inputs.config.nodeName,
      containers: () => previewContainers(inputs),
      domainLists: () => [...inputs.domains.lists().keys()],
      auditRemote: (change) => inputs.auditLog.write({ origin: 'cluster' }, change),
    }),
  }),
});

/** Connects containers from the same point on as the driver. A failure does not keep the agent from starting. */
const startSubsystem = defineSubsystem({
  name: "containers on Docker's bridges",
  needs: [bridgesSubsystem, dockerPluginSubsystem],
  open: ({ bridges, log, supervisor }) => ({
    serve: () =>
      bridges.resume().catch((error: unknown) => {
        const name = "apply the rules on Docker's bridges";
        log.error(`cannot ${name}`, { reason: describeError(error) });
        supervisor.start({ name, isVital: true, run: () => bridges.resume() });
      }),
    close: () => bridges.close(),
  }),
});

export const bridgesFeature: Feature<BridgesConfig & NetworkConfig> = {
  subsystems: [joinsSubsystem, bridgesSubsystem, routesSubsystem, startSubsystem],
  cleanUp: async ({ bpffs }) => {
    unpinPorts(bpffs);
    return releaseBridges(bpffs) ? ["programs and gate on Docker's bridges removed"] : [];
  },
  stateFiles: [CHOICE_FILE],
};
