/** The files of `weir cni install`. The copies of the relay follow an upgrade when the agent starts. */
import { backgroundTasks } from '../../base/core/index.ts';
import { Installer, RELAY_PROGRAM } from '../../features/cni/index.ts';
import { isContained } from '../../base/kernel/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { ownNetworksSubsystem } from './own-networks.ts';

export const cniFilesSubsystem = defineSubsystem({
  name: 'files for CNI',
  needs: [ownNetworksSubsystem],
  open: ({ config, supervisor, ownNetworks }) => {
    const cniInstaller = new Installer({
      program: RELAY_PROGRAM,
      stateDir: config.stateDir,
      runDir: config.runDir,
      isManagedPlugin: isContained(),
      hasNetwork: (name) => ownNetworks.named(name) !== undefined,
    });
    const task = { name: 'update the installed CNI plugin', run: () => cniInstaller.refresh() };
    return { cniInstaller, ...backgroundTasks(supervisor, [task]) };
  },
});
