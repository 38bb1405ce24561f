/** The arguments of scripts/test. */
import { parseArgs } from 'node:util';
import type { Part } from '../suites.ts';
import type { Shard } from './changes.ts';

export const USAGE = `usage: scripts/test [MODE] [OPTION…] [PART] [WORD]

PART is gate, unit, api, packets or lab. Only the files with WORD in their path run.
Without a mode, this is the default run. docs/design/testing.md has the details.

modes
  --long                also the long tests; with WEIR_SOAK=off, without the many repetitions
  --changed [BASE]      the long tests that concern the changes since the commit BASE
  --rotation MINUTES    long tests for this time: first those of --changed, then the others in turn
  --release [STEP]      all of these modes, with every peer; continues where it has stopped
  --dockerd=MAJOR       lab tests with dockerd 26 or 28
  --all-dockerd         lab tests with this machine's dockerd, with 26 and with 28
  --containerd          lab tests with containerd's image store
  --plugin              lab tests with weir as a managed plugin
  --kernels             packet and kernel tests on Linux 5.10 and 6.1, some on 6.12
  --package             the package on a clean Debian 12 and 13
  --node                unit and api tests with this machine's Node.js, instead of the delivered one

options
  --title PATTERN       only the tests whose title matches this regular expression
  --resume              leave out the files that have passed, unless they or the product have changed since
  --shard I/N           only the I-th of N parts of the files
  --list                print the files with their suites, and run nothing`;

const FLAG_MODES = [
  'long',
  'changed',
  'release',
  'all-dockerd',
  'containerd',
  'plugin',
  'kernels',
  'package',
  'node',
] as const;
const VALUE_MODES = ['rotation', 'dockerd'] as const;
const PARTS = ['gate', 'unit', 'api', 'packets', 'lab'] as const;

export type Mode = 'default' | (typeof FLAG_MODES)[number] | (typeof VALUE_MODES)[number];

export interface CommandLine {
  mode: Mode;
  /** The base, the minutes, the step or the version that belongs to the mode. */
  value: string | undefined;
  part: Part | 'gate' | undefined;
  word: string;
  title: string | undefined;
  resumes: boolean;
  shard: Shard | undefined;
  lists: boolean;
}

function parseShard(text: string | undefined): Shard | undefined {
  if (text === undefined) return undefined;
  const [index = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(text)?.slice(1).map(Number) ?? [];
  if (index < 1 || index > count) throw new Error(`--shard ${text} names no shard: write it like 2/8`);
  return { index, count };
}

function checkValue(mode: Mode, value = ''): void {
  if (mode === 'rotation' && !(Number(value) > 0))
    throw new Error(`--rotation ${value} is no number of minutes`);
  if (mode === 'dockerd' && !/^(26|28)$/.test(value)) throw new Error(`--dockerd=${value}: choose 26 or 28`);
}

/** Throws an error of one line for wrong arguments. */
export function parseCommandLine(args: readonly string[]): CommandLine {
  const declare = (type: 'boolean' | 'string', names: readonly string[]): [string, { type: typeof type }][] =>
    names.map((name) => [name, { type }]);
  const options = Object.fromEntries([
    ...declare('boolean', [...FLAG_MODES, 'resume', 'list']),
    ...declare('string', [...VALUE_MODES, 'title', 'shard']),
  ]);
  const { values, positionals } = parseArgs({ args: [...args], options, allowPositionals: true });
  const textOf = (name: string): string | undefined =>
    typeof values[name] === 'string' ? values[name] : undefined;

  const [mode = 'default', second] = [...FLAG_MODES, ...VALUE_MODES].filter((name) => name in values);
  if (second !== undefined) throw new Error(`--${mode} and --${second} are two modes: choose one`);
  const isPart = (): boolean => PARTS.some((name) => name === positionals[0]);
  const hasValue = mode === 'release' || (mode === 'changed' && !isPart());
  const value = hasValue ? positionals.shift() : textOf(mode);
  checkValue(mode, value);
  const part = PARTS.find((name) => name === positionals[0]);
  if (part !== undefined || positionals[0] === 'all') positionals.shift();
  if (positionals.length > 1)
    throw new Error(`too many arguments: ${positionals.join(' ')}; the parts are ${PARTS.join(', ')}`);
  return {
    mode,
    value,
    part,
    word: (positionals[0] ?? '').replace(/^(\.\/|dist\/)/, '').replace(/\.js$/, '.ts'),
    title: textOf('title'),
    resumes: 'resume' in values || mode === 'release' || mode === 'rotation',
    shard: parseShard(textOf('shard')),
    lists: 'list' in values,
  };
}
