/** weir policy suggest: writes rules for the observed connections. */
import { type Command, Option } from 'commander';
import {
  type Client,
  type Context,
  groupNamed,
  type OutputOptions,
  printable,
  show,
  sinceSeconds,
  usage,
  withOutput,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { suggestionCoverage } from '../../../observe/cli.ts';
import { findProject, forShell, type OverrideOptions, serviceLines, writeOverride } from './override.ts';

interface Options extends OutputOptions, OverrideOptions {
  network?: string;
  since: number;
  policy?: boolean;
  firewall?: boolean;
}

const plainName = (name: string): string => (/^\w[-\w.]*$/.test(name) ? name : forShell(name));
const itemsText = (items: readonly string[]): string => forShell(items.join(', ') || 'none');

/** Returns labels for a Compose file, and flags for containers that Compose has not started. */
function labelsText(suggestions: readonly api.PolicySuggestion[]): string {
  if (suggestions.length === 0)
    return 'No connections were seen. Use the containers for a while, then try again.\n';
  const services = suggestions.filter(({ isService }) => isService);
  const projects = [...new Set(services.map(({ project }) => project))];
  const compose = projects.flatMap((project) => [
    ...(projects.length > 1 ? [`--- # ${printable(project ?? 'without a project')}`] : []),
    'services:',
    ...services.filter((each) => each.project === project).flatMap(serviceLines),
  ]);
  const containers = suggestions
    .filter(({ isService }) => !isService)
    .map(
      ({ name, ingress, egress }) =>
        `docker run --name ${plainName(name)} -l weir.ingress=${itemsText(ingress)} -l weir.egress=${itemsText(egress)} …`,
    );
  return [...compose, ...containers, ''].join('\n');
}

function policyText(all: readonly api.PolicySuggestion[]): string {
  return `${JSON.stringify(
    all.map(({ rule }) => rule),
    null,
    2,
  )}\n`;
}

function firewallText({ ingress }: api.PolicySuggestion): string {
  if (ingress.length === 0)
    return 'No port has answered a client. Use the host for a while in audit mode, then try again.\n';
  return `weir firewall set ${itemsText(ingress)}\n`;
}

async function suggestForHost({ io }: Context, client: Client, options: Options): Promise<void> {
  const query = { seconds: options.since };
  const found = await client.call('suggestHostPolicy', { query });
  const coverage = await suggestionCoverage(client, options.since, found.name);
  for (const line of [...coverage, ...(found.notes ?? [])]) io.err(`weir: ${printable(line)}\n`);
  await show(io, options, found, options.policy === true ? (one) => policyText([one]) : firewallText);
}

async function suggest({ io }: Context, client: Client, options: Options): Promise<void> {
  if (options.composeFile !== undefined && options.override === undefined)
    throw usage('--compose-file needs --override');
  const compose = options.override === undefined ? undefined : await findProject(options, io.env);
  const query = {
    seconds: options.since,
    network: options.network,
    project: compose?.name ?? options.project,
  };
  const found = await client.call('suggestPolicy', { query });
  for (const line of await suggestionCoverage(client, options.since)) io.err(`weir: ${line}\n`);
  for (const { name, notes = [] } of found)
    for (const note of notes) io.err(`weir: ${printable(`${name}: ${note}`)}\n`);
  if (compose !== undefined) writeOverride(io, compose, found);
  else await show(io, options, found, options.policy === true ? policyText : labelsText);
}

export function addSuggest(program: Command, context: Context): void {
  withOutput(groupNamed(program, 'policy').command('suggest'))
    .description(
      'write rules that allow the observed connections and requests, as labels or as a policy file',
    )
    .option('--network <name>', 'only containers on this network')
    .option('--project <name>', 'only this Compose project or Swarm stack')
    .addOption(
      new Option(
        '--since <time>',
        'only connections of this time, as far as the history goes: 90m, 1h30m or 7d',
      )
        .argParser(sinceSeconds)
        .default(3_600, '1h'),
    )
    .addOption(
      new Option(
        '--firewall',
        "write the host firewall's rule, from the clients seen in audit mode",
      ).conflicts(['network', 'project', 'override', 'composeFile']),
    )
    .option('--policy', 'print a policy file')
    .addOption(
      new Option(
        '--override [file]',
        'write the labels to an override file for the Compose project of this folder',
      ).conflicts(['policy', 'output']),
    )
    .option('--compose-file <file>', 'the Compose file for --override, if it has another name or folder')
    .action((options: Options, command: Command) =>
      (options.firewall === true ? suggestForHost : suggest)(context, context.client(command), options),
    );
}
