/**
 * `weir preset list` and `show`. Users write a preset in the label `weir.egress` or for `weir run`. The commands show
 * what each preset allows, where it comes from, and which containers use it.
 */
import type { Command } from 'commander';
import {
  type Context,
  FAILED,
  type OutputOptions,
  printable,
  show,
  table,
  usage,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

function presetSource({ source, path, replacesBuiltIn, upgrade }: api.Preset): string {
  if (source === 'user') return replacesBuiltIn ? `${path}, replaces the built-in` : path;
  return upgrade === undefined ? source : `${source}, changed ${upgrade.at.slice(0, 10)}`;
}

function listText(presets: api.Preset[]): string {
  return table(
    ['NAME', 'SOURCE', 'CONTAINERS', 'DESCRIPTION'],
    presets.map((preset) => {
      const { name, containers, description, problem } = preset;
      const text = problem === undefined ? description : `allows nothing: ${problem}`;
      return [`@${name}`, presetSource(preset), String(containers.length), text];
    }),
  );
}

function upgradeLines({ at, added, removed }: api.PresetUpgrade): string[] {
  return [
    `An upgrade on ${at.slice(0, 10)} has changed the built-in preset:`,
    ...added.map((item) => `+ ${item}`),
    ...removed.map((item) => `- ${item}`),
  ];
}

/** Formats a preset. The text is valid as a preset file. */
function presetText(preset: api.Preset): string {
  const { name, version, description, containers, problem, upgrade, items } = preset;
  const comments = [
    ...(description === '' ? [] : [description]),
    `@${name}, version ${version}, ${presetSource(preset)}`,
    ...(containers.length === 0 ? [] : [`Used by ${containers.join(', ')}`]),
    ...(upgrade === undefined ? [] : upgradeLines(upgrade)),
    ...(problem === undefined ? [] : [`Allows nothing: ${problem}`]),
  ];
  return [...comments.map((line) => `# ${line}`), ...items].map((line) => `${printable(line)}\n`).join('');
}

export function addPreset(program: Command, context: Context): void {
  const group = program.command('preset').description('show the presets for weir.egress, such as @npm');
  withOutput(group.command('list'))
    .description('list the presets of this host')
    .action(async (options: OutputOptions, command: Command) => {
      await show(context.io, options, await context.client(command).call('listPresets'), listText);
    });
  withOutput(group.command('show'))
    .description('print the rules of a preset; exit with 1 if its file is not valid')
    .argument('<name>', 'name of the preset, with or without @')
    .action(async (name: string, options: OutputOptions, command: Command) => {
      if (/^@?\.*$/.test(name))
        throw usage('the name of the preset is missing', 'write weir preset show npm');
      const preset = await context.client(command).call('getPreset', { id: name });
      await show(context.io, options, preset, presetText);
      if (preset.problem !== undefined) context.exitCode = FAILED;
    });
}
