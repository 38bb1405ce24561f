/**
 * Puts the restored state into force. Any other entry in the datapath is leaked and is removed, so every subsystem
 * that restores entries has to precede this one.
 */
import { defineSubsystem } from '../../base/feature/index.ts';
import { changeEach, ContainerInterfaces, type Datapath, protectEgressRules } from '../datapath/index.ts';
import { extensionsSubsystem } from '../extensions.ts';
import { datapathSubsystem } from './datapath.ts';
import { policyLabelsSubsystem } from './declared-rules.ts';
import { endpointsSubsystem, runtimeSubsystem } from './endpoints.ts';
import { policySubsystem } from './policy.ts';
import { servicesSubsystem } from './services.ts';

export const enforcementSubsystem = defineSubsystem({
  name: 'enforcement',
  needs: [
    extensionsSubsystem,
    policyLabelsSubsystem,
    datapathSubsystem,
    policySubsystem,
    servicesSubsystem,
    runtimeSubsystem,
    endpointsSubsystem,
  ],
  open: (inputs) => {
    const { policyLabels, datapath, policy, revisions, services, runtime, endpoints, sourceClaims } = inputs;
    const restore = async (): Promise<void> => {
      await services.open();
      sourceClaims.commit();
      for (const step of inputs.extensions.beforeCommit) await step();
      await datapath.commit();
      const interfaces = new ContainerInterfaces(({ addresses: [address = ''] }) => {
        const sandbox = endpoints.sandboxOf(address);
        return sandbox === undefined ? undefined : runtime.namespaceOf(sandbox);
      });
      protectEgressRules(datapath, interfaces);
      renewNeighbours(datapath, interfaces);
      revisions.add(datapath.policyMap.generation, policy.revision, datapath.enforcement.rules);

      policyLabels.onNames.add((names) => endpoints.updateNames(names));
    };
    return { restore };
  },
});

function renewNeighbours({ endpoints, problems }: Datapath, interfaces: ContainerInterfaces): void {
  problems.attempt('renew the neighbours of containers', () => {
    const active = endpoints.list().filter(({ owner }) => owner !== undefined);
    changeEach(active, (endpoint) => interfaces.forgetFormerNeighbours(endpoint));
  });
}

/**
 * Stands for all that must work while containers start and stop: it follows every subsystem that does not need it. A
 * subsystem needs it if it takes calls of a runtime, or if Docker need not wait for it.
 */
export const readySubsystem = defineSubsystem({
  name: 'ready for containers',
  needs: [enforcementSubsystem],
  open: () => ({}),
});
