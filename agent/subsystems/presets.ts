/** The presets for `weir.egress`. */
import { backgroundTasks, type Subsystem } from '../../base/index.ts';
import { BUILT_IN_PRESETS } from '../built-in-presets.ts';
import type { Parts } from '../parts.ts';
import { HostPresets } from '../presets/host-presets.ts';
import { readFolder } from '../presets/read-folder.ts';
import type { Environment } from '../subsystem.ts';
import { presetsStatus } from '../views/presets.ts';

const REFRESH_MS = 2_000;

export function openPresets(
  { config, log, supervisor }: Environment,
  later: () => Parts,
): Subsystem & Pick<Parts, 'presets'> {
  const builtIn = readFolder(BUILT_IN_PRESETS).files;
  const presets = new HostPresets({ builtIn, folder: config.presetDir, log: log.child('presets') });
  presets.onChanged.add(() => {
    const { datapath, policyLabels } = later();
    datapath.enforcement.redeclare();
    void policyLabels.follow(datapath.enforcement.declared);
  });
  const refresh = { name: 'apply changed presets', run: () => presets.refresh(), isVital: true };
  return {
    presets,
    status: { presets: () => presetsStatus(later()) },
    ...backgroundTasks(supervisor, [{ ...refresh, afterMs: REFRESH_MS, everyMs: REFRESH_MS }]),
  };
}
