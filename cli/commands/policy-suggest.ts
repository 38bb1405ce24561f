/** weir policy suggest: writes rules for the observed connections. */
import { InvalidArgumentError, Option, type Command } from 'commander';
import type { api } from '../../base/index.ts';
import type { Client } from '../client.ts';
import { CommandError, usage } from '../command-error.ts';
import type { Context } from '../context.ts';
import { printable } from '../io.ts';
import { show, withOutput, type OutputOptions } from '../output/output.ts';
import {
  findProject,
  forShell,
  type OverrideOptions,
  serviceLines,
  writeOverride,
} from './policy-override.ts';

interface Options extends OutputOptions, OverrideOptions {
  network?: string;
  since: number;
  policy?: boolean;
}

const SECONDS: Record<string, number> = { s: 1, m: 60, h: 3_600, d: 86_400 };

/** Returns the time in seconds. */
function timeOf(text: string): number {
  const [, count, unit = ''] = /^(\d{1,6})([smhd])$/.exec(text) ?? [];
  if (count === undefined) throw new InvalidArgumentError('Write a time such as 10m, 1h or 2d.');
  return Number(count) * SECONDS[unit]!;
}

const nameOf = (name: string): string => (/^\w[-\w.]*$/.test(name) ? name : forShell(name));
const textOf = (items: readonly string[]): string => forShell(items.join(', ') || 'none');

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
        `docker run --name ${nameOf(name)} -l weir.ingress=${textOf(ingress)} -l weir.egress=${textOf(egress)} …`,
    );
  return [...compose, ...containers, ''].join('\n');
}

/** Returns the two largest units, as in `3h 20m`. */
function durationText(seconds: number): string {
  const [days, hours] = [Math.floor(seconds / 86_400), Math.floor(seconds / 3_600) % 24];
  const parts = [`${days}d`, `${hours}h`, `${Math.floor(seconds / 60) % 60}m`, `${seconds % 60}s`];
  const first = parts.findIndex((part) => !part.startsWith('0'));
  return first < 0
    ? '0s'
    : parts
        .slice(first, first + 2)
        .filter((part) => !part.startsWith('0'))
        .join(' ');
}

const CAUSES = {
  asked: 'no more was asked for',
  expired: 'it keeps no older ones',
  started: 'its agent started then',
  evicted: 'it had no room for older ones',
  overload: 'it missed events under load',
};

/** Returns a line for each host whose observations do not cover the time. */
async function gapsOf(client: Client, wanted: number): Promise<string[]> {
  const hosts = await client
    .get<api.ObservedTime[]>('/v1/policy/suggestions/coverage')
    .catch((error: unknown) => {
      if (error instanceof CommandError && error.code === 'PATH_NOT_FOUND') return []; // an agent of an earlier release
      throw error;
    });
  return hosts.flatMap(({ node, seconds = 0, reason }) => {
    if (reason === 'unknown')
      return `host ${node} has an earlier release: its observations may cover less time and include failed connections, and labels cannot tell projects apart`;
    if (seconds >= wanted) return [];
    return `the observations of host ${node} cover only the last ${durationText(seconds)} of ${durationText(wanted)}: ${CAUSES[reason]}`;
  });
}

function policyText(all: readonly api.PolicySuggestion[]): string {
  return `${JSON.stringify(
    all.map(({ rule }) => rule),
    null,
    2,
  )}\n`;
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
  const found = await client.get<api.PolicySuggestion[]>('/v1/policy/suggestions', query);
  for (const gap of await gapsOf(client, options.since)) io.err(`weir: ${printable(gap)}\n`);
  if (compose !== undefined) writeOverride(io, compose, found);
  else await show(io, options, found, options.policy === true ? policyText : labelsText);
}

export function addSuggest(group: Command, context: Context): void {
  withOutput(group.command('suggest'))
    .description(
      'write rules that allow the observed connections and requests, as labels or as a policy file',
    )
    .option('--network <name>', 'only containers on this network')
    .option('--project <name>', 'only this Compose project or Swarm stack')
    .option(
      '--since <time>',
      'only connections of this time, at most since the agent started',
      timeOf,
      SECONDS['h'],
    )
    .option('--policy', 'print a policy file')
    .addOption(
      new Option(
        '--override [file]',
        'write the labels to an override file for the Compose project of this folder',
      ).conflicts(['policy', 'output']),
    )
    .option('--compose-file <file>', 'the Compose file for --override, if it has another name or folder')
    .action((options: Options, command: Command) => suggest(context, context.client(command), options));
}
