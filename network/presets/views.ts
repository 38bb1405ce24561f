/**
 * The API routes of `weir preset list` and `show`, and the line `presets` of `weir status`. A preset that is missing or
 * broken allows nothing, so this file finds the containers that use each one, and warns about those that do not work.
 */
import { type api, describeError, type Routes, UserError } from '../../base/core/index.ts';
import { type Preset, presetVersion } from '../../policy/index.ts';
import type { Datapath } from '../datapath/index.ts';
import type { PolicyLabels } from '../endpoint/index.ts';
import type { Extensions } from '../extensions.ts';
import type { NetworkConfig } from '../settings.ts';
import type { HostPresets } from './host-presets.ts';

/** How long the status mentions an upgrade. */
const RECENT_MS = 7 * 24 * 3_600_000;
const MAX_NAMED = 5;

interface Sources {
  config: NetworkConfig;
  datapath: Datapath;
  policyLabels: PolicyLabels;
  presets: HostPresets;
  extensions: Extensions;
}

/**
 * The names of the containers that use each preset: in their own label, in their image's, or in an option of their
 * network.
 */
type Users = Map<string, Set<string>>;

function findUsers({ datapath, policyLabels }: Sources): Users {
  const users: Users = new Map();
  for (const { owner } of datapath.endpoints.list()) {
    if (owner === undefined) continue;
    for (const name of policyLabels.rulesOf(owner.labels).flatMap(({ presets = [] }) => presets))
      users.set(name, (users.get(name) ?? new Set<string>()).add(owner.containerName));
  }
  return users;
}

function presetView({ presets }: Sources, preset: Preset, users: Users): api.Preset {
  const upgrade = presets.upgrades.of(preset.name);
  return {
    ...preset,
    version: presetVersion(preset),
    replacesBuiltIn: preset.source === 'user' && presets.builtIn.find(preset.name) !== undefined,
    containers: [...(users.get(preset.name) ?? [])].toSorted(),
    ...(upgrade && { upgrade }),
  };
}

/**
 * @error PRESET_NOT_FOUND This host has no [preset](presets.md) with this name. `weir preset list` shows those that it
 * has. The hosts of a cluster do not share your own preset files, so copy them to each host.
 */
export function presetRoutes(parts: Sources): Routes {
  const { presets } = parts;
  return {
    listPresets: async () => {
      await presets.refresh();
      const users = findUsers(parts);
      return presets.current.list().map((preset) => presetView(parts, preset, users));
    },
    getPreset: async ({ id }) => {
      const name = id.replace(/^@/, '');
      await presets.refresh();
      const preset = presets.current.find(name);
      if (preset !== undefined) return presetView(parts, preset, findUsers(parts));
      const hint = presets.current.hintFor(name);
      throw new UserError('PRESET_NOT_FOUND', `no preset @${name} on this host`, { hint });
    },
  };
}

export function presetsStatus(parts: Sources, now = Date.now()): api.Component {
  const { current, problems, upgrades } = parts.presets;
  const warnings = [...problems, ...missingPresetWarnings(parts), ...unsupportedRuleWarnings(parts)];
  const names = current.list().map(({ name }) => name);
  const notes = names
    .filter((name) => now - Date.parse(upgrades.of(name)?.at ?? '') < RECENT_MS)
    .map((name) => `an upgrade has changed @${name}: see weir preset show ${name}`);
  const message = [`${names.length} presets`, ...warnings, ...notes].join('; ');
  return { state: warnings.length > 0 ? 'warning' : 'ok', message };
}

/** Returns a warning for each preset that running containers use, but that does not exist. */
function missingPresetWarnings(parts: Sources): string[] {
  return [...findUsers(parts)]
    .filter(([name]) => parts.presets.current.find(name) === undefined)
    .map(([name, users]) => {
      const more = users.size > MAX_NAMED ? ` and ${users.size - MAX_NAMED} more` : '';
      const containers = [...users].slice(0, MAX_NAMED).join(', ') + more;
      return `@${name} is not in ${parts.config.presetDir}, so it allows nothing for ${containers}`;
    });
}

/**
 * Returns warnings about L7 rules from presets that the proxy's engine does not support. A new container with such
 * rules is refused. But if they are added to a preset while a container uses it, they are just not in force.
 */
function unsupportedRuleWarnings({ datapath, policyLabels, extensions }: Sources): string[] {
  if (extensions.requestProxy.value?.isLimited !== true) return [];
  return datapath.enforcement.declared.flatMap((rule) => {
    try {
      if (rule.presets !== undefined) policyLabels.requireProxyFor([rule]);
      return [];
    } catch (error) {
      return `a rule with @${rule.presets?.join(', @')} is not in force: ${describeError(error)}`;
    }
  });
}
