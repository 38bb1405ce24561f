/** The shared store of the cluster. `cluster` is undefined on a single host. */
import { openCluster } from '../cluster/cluster.ts';
import { defineSubsystem } from '../subsystem.ts';
import { authoritySubsystem } from './authority.ts';
import { storeSubsystem } from './store.ts';

export const clusterSubsystem = defineSubsystem({
  name: 'store of the cluster',
  needs: [
    storeSubsystem,
    authoritySubsystem, // a wrong upstream-ca stops the agent before it starts etcd
  ],
  open: (inputs) => openCluster(inputs, inputs.store),
});
