/**
 * The subsystems for rules that do not come from `weir policy import`. These are the rules in container labels and
 * network options (`weir.ingress`, `weir.egress`), the presets such as `@npm` that those rules name, and the rules of
 * guests.
 */
import { backgroundTasks } from '../../base/core/index.ts';
import { defineSubsystem, storeSubsystem } from '../../base/feature/index.ts';
import { guestLabels, Guests, PolicyLabels } from '../endpoint/index.ts';
import { extensionsSubsystem } from '../extensions.ts';
import { BUILT_IN_PRESETS } from '../presets/built-in.ts';
import { HostPresets } from '../presets/host-presets.ts';
import { readFolder } from '../presets/read-folder.ts';
import { PresetUpgrades } from '../presets/upgrades.ts';
import { networkSettings } from '../settings.ts';
import { identitiesSubsystem } from './identities.ts';
import { networksSubsystem } from './networks.ts';

/** The interval at which the user's preset files are checked for changes. */
const REFRESH_MS = 2_000;

/** The presets for `weir.egress`. */
export const presetsSubsystem = defineSubsystem({
  name: 'presets',
  needs: [storeSubsystem, networkSettings],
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
      restore: () =>
        upgrades.compare({ files: builtIn, presets: presets.builtIn }, new Date(), log.child('presets')),
      ...backgroundTasks(supervisor, [
        { ...refresh, afterMs: REFRESH_MS, everyMs: REFRESH_MS },
        { name: 'store the built-in presets', run: () => upgrades.save() },
      ]),
    };
  },
});

/** Rules in the labels of containers and in the options of networks. */
export const policyLabelsSubsystem = defineSubsystem({
  name: 'rules in labels',
  needs: [
    extensionsSubsystem,

    identitiesSubsystem, // A rule with the name of a container changes that container's identity.
    networksSubsystem,
    presetsSubsystem,
  ],
  open: ({ config, log, extensions, networks, presets }) => {
    const namesOfSecret = (name: string): readonly string[] | undefined =>
      extensions.secretNames.value?.(name);
    const settings = { ...config, presets, namesOfSecret };
    const policyLabels = new PolicyLabels(
      settings,
      networks,
      log.child('policy'),
      extensions.requestProxy.value,
    );
    return { policyLabels };
  },
});

/** The stored rules of containers that use the network of another one. */
export const guestsSubsystem = defineSubsystem({
  name: 'guests',
  needs: [storeSubsystem, policyLabelsSubsystem],
  open: ({ store, policyLabels }) => {
    const guests = new Guests(store);
    const useNames = (): Promise<void> =>
      policyLabels.follow(policyLabels.rulesOf(guestLabels(guests.all())));
    guests.onChange.add(useNames);
    return { guests, restore: () => guests.load().then(useNames) };
  },
});
