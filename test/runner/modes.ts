/** What each mode of scripts/test runs. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { unprovenEntries } from '../evidence/evidence.ts';
import type { Part } from '../suites.ts';
import {
  type Changes,
  findChanges,
  findConcern,
  findLatestChanges,
  git,
  orderForRotation,
} from './changes.ts';
import { CACHE, type Checkout } from './checkout.ts';
import type { CommandLine, Mode } from './command-line.ts';
import type { Passes } from './passes.ts';
import type { Run, Runner } from './runner.ts';
import { type Extent, isWithin, type TestFile } from './test-files.ts';

export interface Context {
  command: CommandLine;
  checkout: Checkout;
  runner: Runner;
  passes: Passes;
  /** The files that the part, the word and the shard select. */
  files: readonly TestFile[];
  /** A temporary folder. */
  work: string;
}

/** A lab test waits for three quarters of its time. */
const LAB_LANES = 4;
/** Long tests poll, and keep traffic running while they wait. With more lanes, each of them would take more CPU time. */
const LONG_LANES = { lab: 3, others: 1 };
/**
 * The default run fails above these numbers of starts, its costliest work. Unlike a limit of time, they hold on any machine.
 * A new lab file joins a scene of test/lab/scene.ts.
 */
const MOST_STARTS = { agent: 36, dockerd: 21 };
/** The limit for one job of a rotation. With its repetition, CI still ends within 90 minutes. */
const ROTATION_LIMIT_MINUTES = 20;

/** The lab tests that cannot run with the managed plugin. */
const NOT_WITH_PLUGIN = [
  'adopt', // `weir adopt` refuses to run with the plugin
  'bridge-commands', // so does `weir bridges on`
  'bridge-names', // likewise
  'bridge-programs', // likewise
  'bridges', // likewise
  'deadlines', // the plugin's timer ends with its agent
  'page-decisions', // the plugin does not serve the page
  'tutorial', // protects containers on a bridge
  'quickstart', // starts its own agent
  'quickstart-down', // quickstart does not know the plugin
  'plugin', // starts its own plugin
  'kill', // also kills the agent while it starts, and dockerd does not restart a plugin that dies that early
  'encryption', // the plugin has no wireguard-go, which some kernels need
  'mesh', // likewise
  'managed-cluster', // the plugin has no etcd
  'secret-access', // starts its own agent
  'records', // reads the flow file at a path that the plugin does not see
  'service-load', // runs the agent under a service manager
  'interrupted', // likewise
  'host-network', // starts the agent before dockerd
];

/** Whether a file has one of these names, up to its first dot. */
export function isNamed({ path }: TestFile, ...names: string[]): boolean {
  return names.some((name) => path.includes(`/${name}.`));
}

function filesOf({ files }: Context, part: Part, extent: Extent): TestFile[] {
  return files.filter((file) => file.suite.part === part && isWithin(file, extent));
}

/** Runs the lab tests, which mostly wait, at the same time as the others, which mostly compute. */
async function runParts(context: Context, extent: Extent, hasGate: boolean): Promise<void> {
  const { runner } = context;
  const lab = filesOf(context, 'lab', extent);
  const lanes = extent === 'long' ? LONG_LANES : { lab: LAB_LANES, others: 3 };
  const others = async (): Promise<void> => {
    if (hasGate) await runner.step('gate', ['scripts/gate']);
    // The api tests also wait, so they come while the lab runs. Those that only compute keep the cores busy at the end.
    for (const name of ['api', 'unit', 'packets'] as const)
      await runner.run({
        name,
        files: filesOf(context, name, extent),
        extent,
        lanes: lab.length > 0 ? lanes.others : 2,
      });
  };
  await Promise.all([runner.run({ name: 'lab', files: lab, extent, lanes: lanes.lab }), others()]);
}

function checkStarts({ runner, work }: Context): void {
  const file = join(work, 'starts');
  const starts = existsSync(file) ? readFileSync(file, 'utf8').split('\n') : [];
  for (const [program, most] of Object.entries(MOST_STARTS)) {
    const count = starts.filter((each) => each === program).length;
    runner.summary.addStep(`${count} starts of ${program} (at most ${most})`, count <= most);
  }
}

/** The gate sees that a test exists. This check sees that it has passed, and was not skipped. */
function checkEvidence({ runner: { summary } }: Context): void {
  const unproven = unprovenEntries(new Map(summary.outcomes.map(({ path, passed }) => [path, passed])));
  if (summary.incompleteFiles > 0 && unproven.length > 0) {
    summary.addNote(
      `${unproven.length} entries of docs/design/test-evidence.md are not proven on this machine`,
    );
    return;
  }
  summary.addStep(
    'each entry of docs/design/test-evidence.md has a test that has passed',
    unproven.length === 0,
  );
  for (const line of unproven) summary.addNote(line);
}

/** Keeps the time of each file, so that two commits can be compared. */
function keepTimes({ checkout, runner: { summary } }: Context): void {
  const folder = join(CACHE, 'times');
  const file = join(folder, `${git(checkout.root, 'rev-parse', '--short', 'HEAD') ?? 'last'}.txt`);
  mkdirSync(folder, { recursive: true });
  writeFileSync(file, `${summary.times().join('\n')}\n`);
  summary.addNote(`${file} has the time of each file`);
}

async function runDefault(context: Context): Promise<void> {
  const { part, word, title, shard, resumes, lists } = context.command;
  const isUnfiltered = word === '' && title === undefined && shard === undefined;
  await runParts(context, 'default', part === 'gate' || (part === undefined && isUnfiltered));
  if (!isUnfiltered || lists) return;
  if ((part ?? 'lab') === 'lab' && !resumes) checkStarts(context);
  if (part !== undefined) return;
  checkEvidence(context);
  keepTimes(context);
}

function concernsOf({ checkout, runner }: Context, { base, paths }: Changes): (file: TestFile) => boolean {
  runner.note(`${paths.length} files have changed since ${base}`);
  return (file) => findConcern(file, paths, checkout) !== undefined;
}

async function runRotation(context: Context): Promise<void> {
  const { checkout, command, passes, runner } = context;
  const files = orderForRotation(context.files, {
    isConcerned: concernsOf(context, findLatestChanges(checkout.root)),
    lastTime: (path) => passes.lastTime(path),
    commit: git(checkout.root, 'rev-parse', 'HEAD') ?? '',
  });
  const deadline = Date.now() + Number(command.value) * 60_000;
  const limitMinutes = ROTATION_LIMIT_MINUTES;
  await runner.run({
    name: 'long tests',
    files,
    extent: 'long',
    lanes: LONG_LANES.lab,
    deadline,
    limitMinutes,
  });
}

/** Fetches a peer on which a whole run depends. Its absence is a failure, because the user has asked for that run. */
export async function requirePeer({ runner }: Context, name: string): Promise<string | undefined> {
  const folder = await runner.fetch(name);
  if (folder === undefined) runner.summary.addStep(`fetch ${name}`, false);
  return folder;
}

function labRun(setting: string, files: TestFile[], extent: Extent, env: NodeJS.ProcessEnv): Run {
  return { name: `lab with ${setting}`, setting, files, extent, env, lanes: LAB_LANES };
}

export async function runWithDockerd(
  context: Context,
  major: string,
  extent: Extent = 'variants',
): Promise<void> {
  // dockerd 26 has no option for containerd's image store.
  const files = filesOf(context, 'lab', extent).filter(
    (file) => major !== '26' || !isNamed(file, 'image-store'),
  );
  const folder = await requirePeer(context, `dockerd-${major}`);
  if (folder !== undefined)
    await context.runner.run(labRun(`dockerd ${major}`, files, extent, { WEIR_TEST_DOCKERD: folder }));
}

export async function runWithPlugin(context: Context, extent: Extent = 'variants'): Promise<void> {
  const files = filesOf(context, 'lab', extent).filter((file) => !isNamed(file, ...NOT_WITH_PLUGIN));
  const folder = join(context.work, `plugin-${extent}`);
  if (files.length > 0 && (await context.runner.step('managed plugin', ['scripts/plugin-build', folder])))
    await context.runner.run({
      ...labRun('the managed plugin', files, extent, { WEIR_TEST_PLUGIN: folder }),
      lanes: 2,
    });
}

/**
 * Runs the packet and kernel tests on Debian's kernels. Emulation is slow, so random tests have the sizes of the default
 * run, and the long tests run only on the oldest kernel.
 */
async function runOnKernels(context: Context): Promise<void> {
  const all = context.files.filter(({ path }) => /^test\/(packets|kernel)\//.test(path));
  const named = (...names: string[]): TestFile[] => all.filter((file) => isNamed(file, ...names));
  const usual = [...all.filter((file) => isWithin(file, 'default')), ...named('wireguard')];
  const long = named(
    'agent',
    'changed-host',
    'compilers',
    'datapath-host',
    'full',
    'many-connections',
    'small-map',
    'traffic',
    'upgrade',
  );
  const runs: [version: string, Extent, TestFile[]][] = [
    ['5.10', 'default', usual],
    ['5.10', 'variants', long],
    ['6.1', 'default', usual],
    // The default run already covers a recent kernel, so this one only loads all programs, and tries WireGuard and flowtables.
    ['6.12', 'default', named('arp', 'flowtable', 'programs', 'sockets', 'wireguard')],
  ];
  for (const [version, extent, files] of runs) {
    const name = `Linux ${version}${extent === 'default' ? '' : ', long tests'}`;
    const wrapper = ['scripts/run-kernel', version];
    if (files.length > 0 && (await requirePeer(context, `linux-${version}`)) !== undefined)
      await context.runner.run({ name, setting: name, files, wrapper, extent, lanes: 2, limitMinutes: 120 });
  }
}

async function runOnCleanDebian(context: Context): Promise<void> {
  const files = context.files.filter(({ path }) => path === 'test/lab/package.test.ts');
  for (const suite of ['bookworm', 'trixie']) {
    const folder = await requirePeer(context, `debian-${suite}`);
    if (folder !== undefined)
      await context.runner.run(
        labRun(`a clean Debian ${suite}`, files, 'variants', { WEIR_TEST_ROOT: folder }),
      );
  }
}

export const MODES: Record<Exclude<Mode, 'release'>, (context: Context) => Promise<void>> = {
  default: runDefault,
  long: (context) => runParts(context, 'long', context.command.part === 'gate'),
  changed: (context) => {
    const changes = findChanges(context.checkout.root, context.command.value);
    const files = context.files.filter(concernsOf(context, changes));
    if (files.length === 0)
      context.runner.note('no test concerns them; --changed BASE compares with an earlier commit');
    return runParts({ ...context, files }, 'long', false);
  },
  rotation: runRotation,
  dockerd: (context) => runWithDockerd(context, context.command.value ?? ''),
  'all-dockerd': async (context) => {
    await context.runner.run(
      labRun("this machine's dockerd", filesOf(context, 'lab', 'variants'), 'variants', {}),
    );
    for (const major of ['26', '28']) await runWithDockerd(context, major);
  },
  containerd: (context) => {
    const files = filesOf(context, 'lab', 'variants');
    return context.runner.run(
      labRun("containerd's image store", files, 'variants', { WEIR_TEST_CONTAINERD: '1' }),
    );
  },
  plugin: (context) => runWithPlugin(context),
  kernels: runOnKernels,
  package: runOnCleanDebian,
  // scripts/test has left the delivered Node.js out of the PATH.
  node: (context) => {
    const files = context.files.filter(({ suite }) => suite.part === 'unit' || suite.part === 'api');
    return runParts({ ...context, files }, 'default', false);
  },
};
