/**
 * `weir policy suggest`: prints rules that allow the connections that containers have made, so that a user need not
 * write them by hand. The agent computes the rules (../suggestions.ts). This file defines the options, and formats the
 * result as labels for Compose and `docker run`, as a policy file (`--policy`), or as a `weir firewall set` command
 * (`--firewall`).
 */
import { type Command, Option } from 'commander';
import {
  type Client,
  type Context,
  groupNamed,
  type Io,
  type OutputOptions,
  printable,
  show,
  sinceSeconds,
  usage,
  withOutput,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { suggestionCoverage } from '../../../observe/cli.ts';
import { forShell, type OverrideOptions, serviceLines } from './labels.ts';

interface Options extends OutputOptions, OverrideOptions {
  network?: string;
  since: number;
  policy?: boolean;
  firewall?: boolean;
  forget?: boolean;
  exact?: boolean;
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

/** Returns the suggestions, and prints what the user has to know about them. */
async function collect(io: Io, client: Client, options: Options): Promise<api.PolicySuggestion[]> {
  const { since: seconds, network, project, exact } = options;
  const found = await client.call('suggestPolicy', { query: { seconds, network, project, exact } });
  for (const line of await suggestionCoverage(client, seconds)) io.err(`weir: ${line}\n`);
  for (const { name, notes = [] } of found)
    for (const note of notes) io.err(`weir: ${printable(`${name}: ${note}`)}\n`);
  return found;
}

/** Deletes the agent's record of what `--override` has written, so that the status no longer expects those rules. */
async function forget(io: Io, client: Client, options: Options): Promise<void> {
  const { project } = options;
  if (project === undefined) throw usage('--forget needs --project');
  const written = (await client.call('getAdoption')).rules?.find((each) => each.project === project);
  if (written !== undefined)
    await client.call('changeAdoption', { body: { rules: { ...written, services: [] } } });
  await show(
    io,
    options,
    { project, forgotten: written !== undefined },
    ({ forgotten }) =>
      `${forgotten ? 'Forgot the' : 'weir knows no'} written rules of the project ${printable(project)}.\n`,
  );
}

async function suggest({ io }: Context, client: Client, options: Options): Promise<void> {
  if (options.forget === true) return forget(io, client, options);
  if (options.override === undefined) {
    if (options.composeFile !== undefined) throw usage('--compose-file needs --override');
    return show(
      io,
      options,
      await collect(io, client, options),
      options.policy === true ? policyText : labelsText,
    );
  }
  const { findTarget, writeRules } = await import('./override.ts');
  const target = await findTarget(io, client, options);
  await writeRules(
    io,
    client,
    target,
    await collect(io, client, { ...options, project: target.config.name }),
  );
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
    .addOption(
      new Option('--exact', 'allow only what was used: no patterns, ranges of ports or internet').conflicts([
        'firewall',
        'forget',
      ]),
    )
    .option('--policy', 'print a policy file')
    .addOption(
      new Option(
        '--override [file]',
        "add the labels to a file that Compose reads for this folder's project",
      ).conflicts(['policy', 'output']),
    )
    .option('--compose-file <file>', 'the Compose file for --override, if it has another name or folder')
    .addOption(
      new Option(
        '--forget',
        'stop expecting the rules that --override has written for --project; changes no file',
      ).conflicts(['override', 'policy', 'firewall', 'composeFile', 'network']),
    )
    .action((options: Options, command: Command) =>
      (options.firewall === true ? suggestForHost : suggest)(context, context.client(command), options),
    );
}
