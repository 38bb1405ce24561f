/** The names of this host's containers, on networks with containers of other runtimes than Docker. */
import { openLocalNames } from '../../features/names/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { networksSubsystem } from './networks.ts';
import { runtimeSubsystem } from './runtime.ts';

export const localNamesSubsystem = defineSubsystem({
  name: 'names of containers',
  needs: [networksSubsystem, datapathSubsystem, runtimeSubsystem],
  open: (inputs) => openLocalNames(inputs),
});
