/** The presets for `weir.egress`. */
import { backgroundTasks } from '../../base/core/index.ts';
import { BUILT_IN_PRESETS } from '../built-in-presets.ts';
import { HostPresets } from '../presets/host-presets.ts';
import { readFolder } from '../presets/read-folder.ts';
import { PresetUpgrades } from '../presets/upgrades.ts';
import { defineSubsystem } from '../subsystem.ts';
import { storeSubsystem } from './store.ts';

const REFRESH_MS = 2_000;

export const presetsSubsystem = defineSubsystem({
  name: 'presets',
  needs: [storeSubsystem],
  open: ({ config, log, supervisor, store }) => {
    const builtIn = readFolder(BUILT_IN_PRESETS).files;
    const upgrades = new PresetUpgrades(store);
    const presets = new HostPresets({
      builtIn,
      folder: config.presetDir,
      upgrades,
      log: log.child('presets'),
    });
    const refresh = { name: 'apply changed presets', run: () => presets.refresh(), isVital: true };
    return {
      presets,
      restore: () => upgrades.compare(presets.builtIn.list(), new Date(), log.child('presets')),
      ...backgroundTasks(supervisor, [
        { ...refresh, afterMs: REFRESH_MS, everyMs: REFRESH_MS },
        { name: 'store the built-in presets', run: () => upgrades.save() },
      ]),
    };
  },
});
