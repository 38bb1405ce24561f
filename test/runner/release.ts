/** The steps of `scripts/test --release`. */
import { git } from './changes.ts';
import { type Context, isNamed, MODES, requirePeer, runWithDockerd, runWithPlugin } from './modes.ts';
import { compiledPath } from './test-files.ts';

/** The commit of the last release. It also has a row in test/peers.txt, and `PREVIOUS_RELEASE` is its version. */
const LAST_RELEASE = '9e541de7';

function only(context: Context, ...names: string[]): Context {
  return { ...context, files: context.files.filter((file) => isNamed(file, ...names)) };
}

/** Runs a script that takes long, unless it has passed for the present product. Its pass is recorded like that of a test. */
async function runScriptOnce(
  { passes, runner, command }: Context,
  path: string,
  words = [path],
): Promise<void> {
  const name = words.join(' ');
  if (passes.find(path, name) !== undefined) runner.summary.addStep(`${name}, which had passed before`, true);
  else if ((await runner.step(name, words)) && !command.lists)
    passes.record([{ path, passed: [], skipped: [], failed: [], seconds: 0, flaky: [] }], name);
}

/** Types the two commands of the README in each clean system, or in the one that the command names. */
async function runInCleanSystems(context: Context): Promise<void> {
  const path = 'test/lab/clean-system-main.ts';
  for (const suite of ['bookworm', 'trixie', 'testing'])
    if (suite.includes(context.command.word))
      await runScriptOnce(context, path, ['node', compiledPath(path), suite]);
}

const STEPS: Record<string, (context: Context) => Promise<unknown>> = {
  default: MODES.default,
  // The runner and its jobs use the same Node.js, so this step starts another runner with the machine's.
  node: ({ runner, command }) =>
    runner.step("tests with this machine's Node.js", ['scripts/test', '--node', '--resume', command.word]),
  long: MODES.long,
  upgrade: (context) => MODES.long(only(context, 'rolling-upgrade', 'old-releases')),
  'dockerd-26': (context) => runWithDockerd(context, '26'),
  'dockerd-28': (context) => runWithDockerd(context, '28'),
  // The next two steps run the long files with tests that the step `long` skips.
  'long-28': (context) => runWithDockerd(only(context, 'gateway-modes'), '28', 'long'),
  'long-plugin': (context) => runWithPlugin(only(context, 'secret-limits'), 'long'),
  containerd: MODES.containerd,
  plugin: MODES.plugin,
  package: MODES.package,
  systems: runInCleanSystems,
  kernels: MODES.kernels,
  arm64: (context) => runScriptOnce(context, 'scripts/emulator/test-arm64'),
  workflow: async (context) => {
    const folder = await requirePeer(context, 'actionlint');
    if (folder !== undefined) await context.runner.step('workflows', [`${folder}/bin/actionlint`]);
  },
};

/** Runs all steps, or the one that the command names. */
export async function runRelease(context: Context): Promise<void> {
  const { value: wanted } = context.command;
  if (wanted !== undefined && !Object.hasOwn(STEPS, wanted))
    throw new Error(`unknown step ${wanted}; the steps are ${Object.keys(STEPS).join(', ')}`);
  const { root } = context.checkout;
  if (git(root, 'cat-file', '-t', LAST_RELEASE) === undefined)
    throw new Error(`this clone lacks the last release, ${LAST_RELEASE}: run git fetch --unshallow`);
  // The version rises once after the last release, for the next one.
  const range = [`${LAST_RELEASE}..HEAD`, '--', 'package.json'];
  if (git(root, 'log', '--oneline', '-G', '^  "version"', ...range)?.includes('\n') !== false)
    throw new Error(
      `${LAST_RELEASE} is not the last release: set LAST_RELEASE in test/runner/release.ts to its commit`,
    );
  for (const [name, step] of Object.entries(STEPS)) if ((wanted ?? name) === name) await step(context);
}
