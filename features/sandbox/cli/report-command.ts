/**
 * The command `weir report`, which shows what a container, or each container of a Compose project, has reached and what
 * was denied. It is the report that `weir run` prints at its end, but built from the flows that the agent has kept. So
 * it also works for containers that were started with `-d` or without `weir run`, and for those that have ended.
 */
import { type Command, Option } from 'commander';
import { type Client, CommandError, type Context, usage } from '../../../base/command/index.ts';
// past the index: loading it would delay each command
import { selectByContainer } from '../../../base/core/container-reference.ts';
import type { api } from '../../../base/core/index.ts';
import { inert } from './denial-text.ts';
import { askDocker } from './docker.ts';
import { formatMarkdown, formatReport } from './report-text.ts';
import { flushFlows } from './follow-flows.ts';
import { finalReport, type Report, withLocalhostAdvice } from './report.ts';
import { Tally } from './tally.ts';

interface ReportOptions {
  project?: string;
  output: 'text' | 'json' | 'markdown';
}

/** The creation time of each container, by name. Earlier flows belong to a former container with the same name. */
type CreationTimes = Map<string, number>;

/** Returns the creation times of the named container, or of the project's containers if `container` is empty. */
function findContainers(container: string, project: string): CreationTimes {
  try {
    const ids =
      container === ''
        ? askDocker(
            'ps',
            '--all',
            '--quiet',
            '--filter',
            `label=com.docker.compose.project=${project}`,
          ).split('\n')
        : [container];
    const found = askDocker(
      'container',
      'inspect',
      '--format',
      '{{.Id}} {{.Name}} {{.Created}}',
      '--',
      ...ids,
    )
      .split('\n')
      .map((line) => line.split(' '))
      .map(([id = '', name = '', created = '']) => ({ id, name: name.slice(1), created }));
    // Docker takes the name of a removed container, such as `db`, for the start of another one's ID.
    const meant = container === '' ? found : selectByContainer(found, container, (each) => each);
    return new Map(meant.map(({ name, created }) => [name, Date.parse(created)]));
  } catch (error) {
    if (error instanceof CommandError) return new Map(); // Removed containers still have their flows.
    throw error;
  }
}

/** A container, or all those of a project. */
interface Subject {
  /** The container's name; empty for a project. */
  name: string;
  project: string;
  /** The containers that get a report also without flows. */
  names: string[];
  /** Flows from before these times are left out. */
  births: CreationTimes;
}

/** Resolves to the tally of each container, and to why flows may be missing. */
async function countFlows(
  client: Client,
  { name, project, names, births }: Subject,
  signal: AbortSignal,
): Promise<[Map<string, Tally>, gap: string | undefined]> {
  const tallies = new Map(names.map((each) => [each, new Tally()]));
  const add = (flow: api.Flow): void => {
    const { containerName = '' } = flow.source;
    // Skip longer names, which the agent's filter matches too, and flows of an earlier container with this name.
    if (containerName !== (name || containerName) || Date.parse(flow.time) < (births.get(containerName) ?? 0))
      return;
    const tally = tallies.get(containerName) ?? new Tally();
    tallies.set(containerName, tally);
    tally.add(flow);
  };
  // The filter has Hubble's form, `PROJECT/START-OF-NAME`. An empty part matches all.
  const body: api.FlowQuery = { allow: [{ sourcePod: [`${project}/${name}`] }], scope: 'local' };
  let gap = await flushFlows(client);
  for await (const records of client.batches('flows', { body }, signal))
    for (const record of records) {
      if (record.type === 'lost' || record.type === 'host')
        gap = 'the host had more flows than weir could record';
      else add(record);
    }
  return [tallies, gap];
}

/**
 * Resolves to the report of the container, or of each container of the project; the other argument is empty. A report
 * is marked as incomplete if flows were lost, or if the agent no longer has all flows since the container was created.
 */
export async function collectReports(
  client: Client,
  container: string,
  project: string,
  signal: AbortSignal,
): Promise<Report[]> {
  const present = findContainers(container, project);
  const name = container && ([...present.keys()][0] ?? container);
  const starts = (await client.call('listStarts')).map(
    ({ container: each, startedAt }) => [each, Date.parse(startedAt)] as const,
  );
  const births = new Map([...starts, ...present]);
  const names = [...births.keys()].filter((each) => present.has(each) || each === name);
  const [tallies, gap] = await countFlows(client, { name, project, names, births }, signal);
  if (tallies.size === 0)
    throw new CommandError(
      `this host has neither the ${name ? 'container' : 'project'} ${inert(name || project)} nor flows of it`,
      {
        hint: name
          ? 'write its name, as "docker ps --all" shows it'
          : '"docker compose ls" shows the projects',
      },
    );
  const { keptSince } = (await client.call('flowHosts')).find(({ local }) => local) ?? {};
  const reports = [...tallies].map(([each, tally]) => {
    const isCut = keptSince !== undefined && Date.parse(keptSince) > (births.get(each) ?? 0);
    const cut = isCut ? `the agent has all flows only since ${keptSince.slice(0, 19)}Z` : undefined;
    return finalReport(client, each, tally, gap ?? cut);
  });
  return (await Promise.all(reports))
    .map(withLocalhostAdvice)
    .toSorted((a, b) => a.container.localeCompare(b.container));
}

export function addReport(program: Command, context: Context): void {
  program
    .command('report')
    .description('show what a container or a Compose project has reached, and what was denied')
    .argument('[container]', 'name or ID of the container, which may have ended')
    .option('--project <name>', 'report on each container of this Compose project')
    .addOption(
      new Option('-o, --output <format>', 'form of the report')
        .choices(['text', 'json', 'markdown'])
        .default('text'),
    )
    .action(async (container: string | undefined, { project, output }: ReportOptions, command: Command) => {
      if ([container, project].filter(Boolean).length !== 1)
        throw usage('give either a container or --project', 'write weir report CONTAINER');
      const { io } = context;
      const reports = await collectReports(
        context.client(command),
        container ?? '',
        project ?? '',
        io.interrupted,
      );
      const asText = (report: Report): string =>
        (project ? `${inert(report.container)}:\n` : '') + formatReport(report, Infinity);
      if (output === 'json') io.out(`${JSON.stringify(project ? reports : reports[0], undefined, 2)}\n`);
      else io.out(reports.map(output === 'markdown' ? formatMarkdown : asText).join('\n'));
    });
}
