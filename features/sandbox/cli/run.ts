/** weir run: asks the agent what a sandbox needs, lets Docker run it, and reports on it. */
import { type Client, CommandError, type Io, printable, USAGE, usage } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { containerArguments, type SandboxContainer } from './container.ts';
import { type DockerArguments, isOn, parseDockerArguments, optionValues } from './docker-arguments.ts';
import { runDocker } from './docker.ts';
import { findNetwork } from './network.ts';
import { refuseOpenings, warningsAbout } from './openings.ts';
import { openReportFile } from './report-file.ts';
import { formatReport, type Report, watchSandbox } from './report.ts';
import { surprisesIn } from './surprises.ts';
import { addedVariables, proxiesIn, collectVariables } from './variables.ts';

export interface RunOptions {
  allow?: string[];
  secret?: string[];
  noInspect?: string[];
  ingress?: string[];
  network?: string;
  report?: string;
  quiet?: true;
  print?: true | 'docker' | 'compose';
}

/** As in `docker run`, so that a script can tell it from the exit codes of programs. */
const NOT_STARTED = 125;

/** Resolves to the exit code of the container. */
export async function runSandbox(
  io: Io,
  client: Client,
  options: RunOptions,
  words: string[],
): Promise<number> {
  try {
    const container = await planContainer(io, client, options, parseDockerArguments(words));
    for (const warning of container.warnings) io.err(`weir: warning: ${printable(warning)}\n`);
    return await (options.print === undefined
      ? start(io, client, options, container)
      : print(io, options, container));
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    const isUsage = error.exitCode === USAGE || error.code === 'POLICY_LABEL_INVALID';
    throw new CommandError(error.message, { exitCode: isUsage ? USAGE : NOT_STARTED });
  }
}

async function planContainer(
  io: Io,
  client: Client,
  options: RunOptions,
  docker: DockerArguments,
): Promise<SandboxContainer> {
  refuseOpenings(docker);
  if (options.report !== undefined && isOn(docker, 'detach'))
    throw usage(
      '--report needs the end of the container, and -d does not wait for it',
      'leave out one of them',
    );
  const { allow, ingress, secret: secrets, noInspect, network } = options;
  const own = collectVariables(docker, io.env);
  const body = { allow, ingress, secrets, noInspect, network, image: docker.image, proxies: proxiesIn(own) };
  const ask = (): Promise<api.SandboxPlan> => client.call('planSandbox', { body });
  const first = await ask();
  const plan = options.print === undefined && (await pull(docker, first)) ? await ask() : first;
  const warnings = [...plan.warnings, ...warningsAbout(docker), ...surprisesIn(docker, plan.labels)];
  return { ...plan, docker, warnings, variables: addedVariables(plan.variables, own, io.env) };
}

/** Pulls the image if `docker run` would, because the plan depends on it. Resolves to whether it has. */
async function pull(docker: DockerArguments, { hasImage }: api.SandboxPlan): Promise<boolean> {
  const mode = optionValues(docker, 'pull').at(-1) ?? 'missing';
  if (mode !== 'always' && (mode !== 'missing' || hasImage === true)) return false;
  const platform = optionValues(docker, 'platform').flatMap((each) => ['--platform', each]);
  const words = ['pull', ...platform, ...(isOn(docker, 'quiet') ? ['--quiet'] : []), '--', docker.image];
  if ((await runDocker(words, { isAside: true })) !== 0)
    throw new CommandError(`cannot pull the image ${docker.image}`);
  return true;
}

async function print(
  io: Io,
  { print: form, network }: RunOptions,
  container: SandboxContainer,
): Promise<number> {
  const { asCommand, asCompose } = await import('./print.ts');
  const forms = { docker: asCommand(container), compose: asCompose(container, network !== undefined) };
  io.out(typeof form === 'string' ? forms[form] : `${forms.docker}\n# compose.yaml\n${forms.compose}`);
  return 0;
}

async function start(
  io: Io,
  client: Client,
  options: RunOptions,
  container: SandboxContainer,
): Promise<number> {
  const { docker, network } = container;
  const write = options.report === undefined ? undefined : openReportFile(options.report);
  // By its ID, so that the start fails if Docker's command talks to another dockerd than the agent.
  const id = network.id ?? (await findNetwork(client, network, options.network === undefined));
  const { name, flags } = chooseName(docker);
  const words = ['run', ...flags, ...containerArguments(container, id).flat()];
  if (io.interrupted.aborted) throw new CommandError('interrupted before the start');
  const run = (): Promise<number> =>
    runDocker(words, { interactive: isOn(docker, 'interactive'), tty: isOn(docker, 'tty') });
  if (isOn(docker, 'detach') || (options.quiet && write === undefined)) return run();
  const report = await runWatched(client, name, run);
  const hasRun = report.exitCode !== NOT_STARTED || report.reached.length + report.denied.length > 0;
  if (options.quiet === undefined && hasRun) io.err(formatReport(report));
  write?.(report);
  return report.exitCode;
}

async function runWatched(
  client: Client,
  name: string,
  run: () => Promise<number>,
): Promise<Report & { exitCode: number }> {
  const watch = await watchSandbox(client, name);
  const exitCode = await run().catch(async (error: unknown) => {
    await watch.finish();
    throw error;
  });
  return { ...(await watch.finish()), exitCode };
}

/** The report needs the name before the container exists. */
function chooseName(docker: DockerArguments): { name: string; flags: string[] } {
  const given = optionValues(docker, 'name').at(-1);
  if (given === '') throw usage('--name is empty', 'write a name, or leave it out');
  if (given !== undefined) return { name: given.replace(/^\//, ''), flags: [] };
  const name = `sandbox-${Math.random().toString(16).slice(2, 10)}`;
  return { name, flags: ['--name', name] };
}
