/** weir policy suggest: writes rules for the observed connections. */
import { InvalidArgumentError, type Command } from 'commander';
import type { api } from '../../base/index.ts';
import type { Context } from '../context.ts';
import { printable } from '../io.ts';
import { show, withOutput, type OutputOptions } from '../output/output.ts';

interface Options extends OutputOptions {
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

type Quote = (text: string) => string;

const forYaml: Quote = (text) => `'${printable(text).replaceAll("'", "''")}'`;
const forShell: Quote = (text) => `'${printable(text).replaceAll("'", "'\\''")}'`;
const nameOf = (name: string, quote: Quote): string => (/^\w[-\w.]*$/.test(name) ? name : quote(name));
const textOf = (items: readonly string[], quote: Quote): string => quote(items.join(', ') || 'none');

/** A list with requests is long, so it gets a line for each item. */
function labelLines(key: string, items: readonly string[]): string[] {
  if (!items.some((item) => /:\d+ /.test(item))) return [`      ${key}: ${textOf(items, forYaml)}`];
  return [`      ${key}: |`, ...items.map((item) => `        ${printable(item)}`)];
}

function serviceLines({ name, ingress, egress }: api.PolicySuggestion): string[] {
  return [
    `  ${nameOf(name, forYaml)}:`,
    '    labels:',
    ...labelLines('weir.ingress', ingress),
    ...labelLines('weir.egress', egress),
  ];
}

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
        `docker run --name ${nameOf(name, forShell)} -l weir.ingress=${textOf(ingress, forShell)} -l weir.egress=${textOf(egress, forShell)} …`,
    );
  return [...compose, ...containers, ''].join('\n');
}

export function addSuggest(group: Command, context: Context): void {
  withOutput(group.command('suggest'))
    .description(
      'write rules that allow the observed connections and requests, as labels or as a policy file',
    )
    .option('--network <name>', 'only containers on this network')
    .option(
      '--since <time>',
      'only connections of this time, at most since the agent started',
      timeOf,
      SECONDS['h'],
    )
    .option('--policy', 'print a policy file')
    .action(async (options: Options, command: Command) => {
      const query = {
        seconds: options.since,
        ...(options.network !== undefined && { network: options.network }),
      };
      const found = await context
        .client(command)
        .get<api.PolicySuggestion[]>('/v1/policy/suggestions', query);
      const human = (all: api.PolicySuggestion[]): string =>
        options.policy === true
          ? `${JSON.stringify(
              all.map(({ rule }) => rule),
              null,
              2,
            )}\n`
          : labelsText(all);
      await show(context.io, options, found, human);
    });
}
