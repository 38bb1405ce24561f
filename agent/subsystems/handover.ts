/** Keeps connections to floating addresses open when they move between the hosts of a cluster. */
import { Handover, restoreTcpTracking } from '../../network/datapath/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { hostHealthSubsystem } from './host-health.ts';

export const handoverSubsystem = defineSubsystem({
  name: 'handover of connections',
  needs: [datapathSubsystem, hostHealthSubsystem],
  open: ({ config: { runDir }, log, supervisor, datapath, health }) => {
    const isLost = (node: string): boolean => health?.isLost(node) ?? true;
    const handover = new Handover({ datapath, isLost, runDir, log, supervisor });
    return {
      serve: () => {
        if (health === undefined) return restoreTcpTracking(runDir);
        datapath.floating.onChange.add(() => handover.update());
        health.onChange.add(() => handover.update());
        handover.update();
      },
      close: () => handover.close(),
    };
  },
});
