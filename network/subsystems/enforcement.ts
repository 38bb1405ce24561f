/**
 * Completes a start of the agent without interrupting running containers. While the agent restores its state, the
 * datapath keeps working with the entries that the previous agent process has left.
 *
 * `enforcementSubsystem` then switches over: it puts the restored endpoints, services and policy into force, and
 * removes every other entry as leaked. So each subsystem (part of the agent) that restores entries in the datapath must
 * be opened before this one, or its entries are removed.
 */
import { defineSubsystem } from '../../base/feature/index.ts';
import { MapComparison, protectEgressRules } from '../datapath/index.ts';
import { extensionsSubsystem } from '../extensions.ts';
import { checksumGuardSubsystem } from './datapath-parts.ts';
import { datapathSubsystem } from './datapath.ts';
import { policyLabelsSubsystem } from './declared-rules.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { policySubsystem } from './policy.ts';
import { servicesSubsystem } from './services.ts';

export const enforcementSubsystem = defineSubsystem({
  name: 'enforcement',
  needs: [
    extensionsSubsystem,
    policyLabelsSubsystem,
    datapathSubsystem,
    checksumGuardSubsystem,
    policySubsystem,
    servicesSubsystem,
    endpointsSubsystem,
  ],
  open: (inputs) => {
    const { policyLabels, datapath, policy, revisions, services, endpoints, sourceClaims } = inputs;
    const maps = new MapComparison(() => datapath.enforcement.refresh());
    const restore = async (): Promise<void> => {
      await services.open();
      sourceClaims.commit();
      for (const step of inputs.extensions.beforeCommit) await step();
      await datapath.commit();
      maps.start(datapath.object.maps);
      protectEgressRules(datapath, inputs.checksumGuard);
      revisions.add(datapath.policyMap.generation, policy.revision, datapath.enforcement.rules);

      policyLabels.onNames.add((names) => endpoints.updateNames(names));
    };
    return { restore, comparisons: [maps] };
  },
});

/**
 * Marks the point in the agent's start from which containers can start and stop. It does nothing itself. Subsystems
 * that list it in `needs` come after that point, and all others before. A subsystem should list it if it takes calls
 * from a container runtime, or if Docker need not wait for it.
 */
export const readySubsystem = defineSubsystem({
  name: 'ready for containers',
  needs: [enforcementSubsystem],
  open: () => ({}),
});
