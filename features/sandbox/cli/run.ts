/** weir run: asks the agent what a sandbox needs, lets Docker run it, and reports on it. */
import {
  closeSync,
  constants,
  fstatSync,
  ftruncateSync,
  lstatSync,
  openSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { type Client, CommandError, type Io, printable, USAGE, usage } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { containerArguments, type SandboxContainer } from './container.ts';
import { type DockerArguments, isOn, optionValues, parseDockerArguments } from './docker-arguments.ts';
import { runDocker } from './docker.ts';
import { findNetwork } from './network.ts';
import { refuseOpenings, warningsAbout } from './openings.ts';
import { formatReport, type Report, watchSandbox } from './report.ts';
import { addedVariables, collectVariables, proxiesIn } from './variables.ts';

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

/**
 * The exit code if no container was started. It is that of `docker run`, so that a script can tell it from the exit
 * codes of programs.
 */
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

/** Returns the container's name, and the flags that set it. The report needs it before the container exists. */
function chooseName(docker: DockerArguments): { name: string; flags: string[] } {
  const given = optionValues(docker, 'name').at(-1);
  if (given === '') throw usage('--name is empty', 'write a name, or leave it out');
  if (given !== undefined) return { name: given.replace(/^\//, ''), flags: [] };
  const name = `sandbox-${Math.random().toString(16).slice(2, 10)}`;
  return { name, flags: ['--name', name] };
}

type Labels = Record<string, string>;

/** Finds arguments of `docker run` that the rules of a sandbox keep from working. Returns a line for each. */
export function surprisesIn(docker: DockerArguments, labels: Labels): string[] {
  return [
    ...closedPorts(docker, labels['weir.ingress'] ?? 'none'),
    ...fixedNames(docker, labels['weir.egress'] ?? ''),
  ];
}

function closedPorts(docker: DockerArguments, ingress: string): string[] {
  const ports = optionValues(docker, 'publish').flatMap(
    (text) => /(\d+)(?:-\d+)?(?:\/\w+)?$/.exec(text)?.[1] ?? [],
  );
  const closed = ports.filter((port) => !ingress.split(/,\s*/).some((item) => admits(item, Number(port))));
  if (isOn(docker, 'publish-all') && ingress === 'none') closed.push('PORT');
  return [...new Set(closed)].map(
    (port) =>
      `a published port is closed without --ingress for the container's port, as in --ingress host:${port}`,
  );
}

function admits(item: string, port: number): boolean {
  const [, first, last = first] = /:(\d+)(?:-(\d+))?(?:\/\w+)?(?:\s|$)/.exec(item) ?? [];
  return first === undefined ? item !== 'none' : Number(first) <= port && port <= Number(last);
}

/** Warns about names with a fixed address, because rules on names apply to what DNS has answered. */
function fixedNames(docker: DockerArguments, egress: string): string[] {
  return optionValues(docker, 'add-host').flatMap((entry) => {
    const [, name = '', address = ''] = /^([^:=]+)[:=]\[?(.*?)\]?$/.exec(entry) ?? [];
    const peer = address === 'host-gateway' ? 'host' : address;
    if (egress.split(/[\s,[]+/).some((item) => item.startsWith(peer))) return [];
    const item = `${peer.includes(':') ? `[${peer}]` : peer}:PORT`;
    return `with --add-host, rules and secrets for ${name} do not apply: write --allow ${item}`;
  });
}

const { O_WRONLY, O_CREAT, O_TRUNC, O_NOFOLLOW, O_APPEND } = constants;

/**
 * The file of `--report`. It is often in a folder that the container can write. Opens the file at once, and returns the
 * function that writes it. No link that a container has left is followed.
 */
export function openReportFile(path: string): (report: object) => void {
  const isStream = /^\/(dev|proc)\/(std|fd\/|self\/|null)/.test(path);
  const fd = attempt(path, () =>
    openSync(path, isStream ? O_WRONLY | O_APPEND : O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW),
  );
  return (report) =>
    attempt(path, () => {
      const text = `${JSON.stringify(report, undefined, 2)}\n`;
      if (isStream || lstatSync(path, { throwIfNoEntry: false })?.ino === fstatSync(fd).ino) {
        if (!isStream) ftruncateSync(fd);
        writeFileSync(fd, text);
      } else {
        rmSync(path, { force: true });
        writeFileSync(path, text, { flag: 'wx' });
      }
      closeSync(fd);
    });
}

function attempt<T>(path: string, run: () => T): T {
  try {
    return run();
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw new CommandError(
      `cannot write the report to ${path}: ${code === 'ELOOP' ? 'it is a symbolic link' : message}`,
    );
  }
}
