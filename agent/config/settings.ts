/**
 * Collects the settings of the agent into one table, from which its flags, environment variables, configuration keys
 * and the manual's list are derived. Each part of the source tree defines its own settings.
 *
 * The list is separate from ../features.ts, which imports nearly all code, because the agent reads its settings and
 * begins to load the BPF programs before it loads the rest of its code.
 */
import { hostSettings, type InputsOf, type SettingTable } from '../../base/feature/index.ts';
import { clusterSettings } from '../../cluster/settings.ts';
import { dockerSettings } from '../../driver/settings.ts';
import { blockSettings } from '../../features/block/settings.ts';
import { bridgeSettings } from '../../features/bridges/settings.ts';
import { floatingSettings } from '../../features/floating/settings.ts';
import { proxySettings } from '../../features/l7/settings.ts';
import { meshAddressSettings } from '../../features/mesh/settings.ts';
import { notifySettings } from '../../features/notify/settings.ts';
import { pageSettings } from '../../features/page/settings.ts';
import { authoritySettings } from '../../features/secrets/settings.ts';
import { networkSettings } from '../../network/settings.ts';
import { observeSettings } from '../../observe/settings.ts';

export const ALL_SETTINGS = [
  hostSettings,
  networkSettings,
  clusterSettings,
  meshAddressSettings,
  dockerSettings,
  bridgeSettings,
  proxySettings,
  authoritySettings,
  blockSettings,
  floatingSettings,
  notifySettings,
  pageSettings,
  observeSettings,
] as const;

/** The value of every setting. */
export type AgentConfig = InputsOf<typeof ALL_SETTINGS>['config'];

/** The settings grouped by topic. Each topic is a section in the manual's list of settings. */
export const TOPICS = Object.fromEntries(ALL_SETTINGS.flatMap(({ topics }) => Object.entries(topics)));

/** All settings by their name in `AgentConfig`. `settingFlag` converts a name to its flag. */
export const SETTINGS: SettingTable = Object.fromEntries(Object.values(TOPICS).flatMap(Object.entries));

/**
 * Returns the flag of a setting without dashes: "cluster-cidr" for "clusterCidr". The configuration file uses the same
 * name.
 */
export function settingFlag(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

/** Returns the environment variable of a flag: WEIR_CLUSTER_CIDR for "cluster-cidr". */
export function settingVariable(flag: string): string {
  return `WEIR_${flag.replaceAll('-', '_').toUpperCase()}`;
}
