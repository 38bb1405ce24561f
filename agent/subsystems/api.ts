/** Serves the API for `weir` and scripts, and a part of it for users of Docker. */
import { listenOnSocket } from '../../base/core/index.ts';
import { createApi } from '../api/api.ts';
import { openUserSocket } from '../sandbox/user-socket.ts';
import { floatingCalls } from '../views/floating.ts';
import { kubernetesServiceCalls } from '../views/kubernetes-services.ts';
import { kubernetesCalls } from '../views/kubernetes.ts';
import { networkCalls } from '../views/networks.ts';
import { createState } from '../views/state.ts';
import { apiSocket, listening } from './sockets.ts';
import { defineSubsystem } from '../subsystem.ts';
import { allowsSubsystem } from './allows.ts';
import { authoritySubsystem } from './authority.ts';
import { blockSubsystem } from './block.ts';
import { clusterSubsystem } from './cluster.ts';
import { cniFilesSubsystem } from './cni-files.ts';
import { datapathSubsystem } from './datapath.ts';
import { dockerDnsSubsystem } from './docker-dns.ts';
import { dockerSubsystem } from './docker.ts';
import { encryptionSubsystem } from './encryption.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { firewallCommandsSubsystem } from './firewall-commands.ts';
import { floatingSubsystem } from './floating.ts';
import { flowQueriesSubsystem } from './flow-queries.ts';
import { historySubsystem } from './history.ts';
import { hostFirewallSubsystem } from './host-firewall.ts';
import { hostFlowsSubsystem } from './host-flows.ts';
import { identitiesSubsystem } from './identities.ts';
import { identityLabelsSubsystem } from './identity-labels.ts';
import { kubernetesServicesSubsystem } from './kubernetes-services.ts';
import { kubernetesNodeSubsystem } from './kubernetes-node.ts';
import { kubernetesFolder, kubernetesSubsystem } from './kubernetes.ts';
import { learnedNamesSubsystem } from './learned-names.ts';
import { meshCommandsSubsystem } from './mesh-commands.ts';
import { meshSettingsSubsystem } from './mesh-settings.ts';
import { meshSubsystem } from './mesh.ts';
import { metricsSubsystem } from './metrics.ts';
import { monitorSubsystem } from './monitor.ts';
import { networksSubsystem } from './networks.ts';
import { ownNetworksSubsystem } from './own-networks.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { policySubsystem } from './policy.ts';
import { presetsSubsystem } from './presets.ts';
import { recordsSubsystem } from './records.ts';
import { requestsSubsystem } from './requests.ts';
import { rollbackSubsystem } from './rollback.ts';
import { runtimeSubsystem } from './runtime.ts';
import { secretsSubsystem } from './secrets.ts';
import { servicesSubsystem } from './services.ts';
import { spanSubsystem } from './span.ts';
import { storeSubsystem } from './store.ts';

export const apiSubsystem = defineSubsystem({
  name: 'API',
  needs: [
    storeSubsystem,
    authoritySubsystem,
    blockSubsystem,
    clusterSubsystem,
    secretsSubsystem,
    identitiesSubsystem,
    networksSubsystem,
    presetsSubsystem,
    policyLabelsSubsystem,
    datapathSubsystem,
    learnedNamesSubsystem,
    policySubsystem,
    identityLabelsSubsystem,
    servicesSubsystem,
    kubernetesServicesSubsystem,
    floatingSubsystem,
    encryptionSubsystem,
    spanSubsystem,
    meshSettingsSubsystem,
    meshSubsystem,
    dockerSubsystem,
    runtimeSubsystem,
    endpointsSubsystem,
    ownNetworksSubsystem,
    cniFilesSubsystem,
    kubernetesSubsystem,
    kubernetesNodeSubsystem,
    monitorSubsystem,
    requestsSubsystem,
    historySubsystem,
    hostFirewallSubsystem,
    hostFlowsSubsystem,
    dockerDnsSubsystem, // clients take an answer as the sign that the agent works
    flowQueriesSubsystem,
    metricsSubsystem,
    allowsSubsystem,
    recordsSubsystem,
    rollbackSubsystem,
    firewallCommandsSubsystem,
    meshCommandsSubsystem,
  ],
  open: (inputs) => {
    const { config, log, settings, checks, flowSource, metrics, allows, audit, rollback, firewall } = inputs;
    const state = { ...createState(inputs, settings, checks), ...floatingCalls(inputs) };
    const networks = networkCalls(inputs);
    const { createNetwork } = networks;
    const app = createApi(
      {
        ...state,
        ...kubernetesServiceCalls(state, inputs.kubernetesServices),
        ...networks,
        status: () => inputs.drift.compare().then(() => state.status()),
        kubernetes: kubernetesCalls({ ...inputs, folder: kubernetesFolder(config), createNetwork }),
        flowSource,
        metrics,
        allows,
        blockLists: inputs.blockLists,
        rollback,
        firewall,
        mesh: inputs.meshCalls,
      },
      { log: log.child('api'), audit },
    );
    const sockets = [listening(() => listenOnSocket(app, apiSocket(config))), openUserSocket(inputs, app)];
    return {
      serve: async () => {
        for (const socket of sockets) await socket.serve?.();
      },
      close: async () => {
        for (const socket of sockets) await socket.close?.();
      },
    };
  },
});
