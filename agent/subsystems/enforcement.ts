/**
 * Puts the restored state into force. Any other entry in the datapath is leaked and is removed, so this subsystem needs
 * all that restore entries.
 */
import { changeEach, ContainerInterfaces, protectEgressRules } from '../../network/datapath/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { Endpoints } from '../../network/endpoint/index.ts';
import { POD_NETWORK } from '../../base/identity/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { hostFirewallSubsystem } from './host-firewall.ts';
import { floatingSubsystem } from './floating.ts';
import { kubernetesServicesSubsystem } from './kubernetes-services.ts';
import { kubernetesPolicySubsystem } from './kubernetes-policy.ts';
import { learnedNamesSubsystem } from './learned-names.ts';
import { meshSubsystem } from './mesh.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { policySubsystem } from './policy.ts';
import { runtimeSubsystem } from './runtime.ts';
import { servicesSubsystem } from './services.ts';
import { spanSubsystem } from './span.ts';

export const enforcementSubsystem = defineSubsystem({
  name: 'enforcement',
  needs: [
    policyLabelsSubsystem,
    datapathSubsystem,
    hostFirewallSubsystem,
    learnedNamesSubsystem,
    policySubsystem,
    kubernetesPolicySubsystem,
    servicesSubsystem,
    kubernetesServicesSubsystem,
    spanSubsystem,
    meshSubsystem,
    runtimeSubsystem,
    endpointsSubsystem,
    floatingSubsystem, // addresses on devices stay closed when the services are written
  ],
  open: (inputs) => {
    const { policyLabels, datapath, policy, revisions, services, runtime, endpoints, sourceClaims } = inputs;
    const restore = async (): Promise<void> => {
      await services.open();
      sourceClaims.commit();
      await inputs.hostFirewall.commit();
      inputs.kubernetesPolicy?.review();
      await datapath.commit();
      const interfaces = new ContainerInterfaces(({ addresses: [address = ''] }) => {
        const sandbox = endpoints.sandboxOf(address);
        return sandbox === undefined ? undefined : runtime.namespaceOf(sandbox);
      });
      protectEgressRules(datapath, interfaces);
      renewNeighbours(datapath, interfaces);
      revisions.add(datapath.policyMap.generation, policy.revision, datapath.enforcement.rules);
      inputs.kubernetesPolicy?.onBlocks.add(() => updatePods(endpoints));
      policyLabels.onNames.add((names) => endpoints.updateNames(names));
    };
    return { restore };
  },
});

/** One that fails does not hold up the others. */
async function updatePods(endpoints: Endpoints): Promise<void> {
  const pods = endpoints.list().filter(({ network }) => network === POD_NETWORK);
  const sandboxes = pods.flatMap(({ ipv4, ipv6 }) => endpoints.sandboxOf(ipv4 || ipv6) ?? []);
  await Promise.all(sandboxes.map((sandbox) => endpoints.updateSandbox(sandbox)));
}

function renewNeighbours({ endpoints, problems }: Datapath, interfaces: ContainerInterfaces): void {
  problems.attempt('renew the neighbours of containers', () => {
    const active = endpoints.list().filter(({ owner }) => owner !== undefined);
    changeEach(active, (endpoint) => interfaces.forgetFormerNeighbours(endpoint));
  });
}
