/** The presets for `weir.egress`. */
import { backgroundTasks, type Subsystem } from '../../base/index.ts';
import { BUILT_IN_PRESETS } from '../built-in-presets.ts';
import type { Parts } from '../parts.ts';
import { HostPresets } from '../presets/host-presets.ts';
import { readFolder } from '../presets/read-folder.ts';
import { PresetUpgrades } from '../presets/upgrades.ts';
import type { Environment } from '../subsystem.ts';
import { presetsStatus } from '../views/presets.ts';

const REFRESH_MS = 2_000;

export function openPresets(
  { config, log, supervisor }: Environment,
  store: Parts['store'],
  later: () => Parts,
): Subsystem & Pick<Parts, 'presets'> {
  const builtIn = readFolder(BUILT_IN_PRESETS).files;
  const upgrades = new PresetUpgrades(store);
  const presets = new HostPresets({ builtIn, folder: config.presetDir, upgrades, log: log.child('presets') });
  presets.onChanged.add(() => {
    const { datapath, policyLabels } = later();
    datapath.enforcement.redeclare();
    void policyLabels.follow(datapath.enforcement.declared);
  });
  const refresh = { name: 'apply changed presets', run: () => presets.refresh(), isVital: true };
  return {
    presets,
    status: { presets: () => presetsStatus(later()) },
    restore: () => upgrades.compare(presets.builtIn.list(), new Date(), log.child('presets')),
    ...backgroundTasks(supervisor, [
      { ...refresh, afterMs: REFRESH_MS, everyMs: REFRESH_MS },
      { name: 'store the built-in presets', run: () => upgrades.save() },
    ]),
  };
}
