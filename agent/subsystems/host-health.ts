/** Which other hosts are reachable. `probesSubsystem` updates it. `health` is undefined on a single host. */
import { HostHealth } from '../../features/span/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';

export const hostHealthSubsystem = defineSubsystem({
  name: 'health of other hosts',
  needs: [clusterSubsystem],
  open: ({ cluster }) => ({ health: cluster && new HostHealth(cluster.node, cluster.nodes) }),
});
