/** A copy of the built checkout with probes, in which one test at a time records what it reaches, or meets one fault. */
import { type ChildProcess, execFile, execFileSync, spawn, type StdioOptions } from 'node:child_process';
import { once } from 'node:events';
import {
  appendFileSync,
  chmodSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
} from 'node:fs';
import { readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { rename } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import { BpfMap, MAP_TYPE } from '../../base/kernel/index.ts';
import { clearLeftovers } from '../lab/leftovers.ts';
import { CACHE, digest } from '../runner/checkout.ts';
import { compiledPath, type TestFile } from '../runner/test-files.ts';
import type { Fault, Source } from './faults.ts';
import { FAILURE_MARK } from './first-failure.ts';
import {
  faultyCProbe,
  javaScriptProbe,
  mapOpener,
  PROBE,
  type ProbeFiles,
  RECORDING_C_PROBE,
  takeOutcomes,
} from './probes.ts';
import { instrument } from './site.ts';
import type { WarmAnswer } from './warm-main.ts';
import { NO_END, WarmProcess } from './warm-process.ts';

const execute = promisify(execFile);

/**
 * Faulty code runs as root, and a test ends at its first failure without cleaning up. So it gets its own network, processes,
 * bpffs and temporary folder. A lab test has private hosts already, and `clearLeftovers` removes them.
 */
const ISOLATION = ['unshare', '--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
const PREPARE = 'ip link set lo up; mount -t bpf bpf /sys/fs/bpf; mount -t tmpfs tmpfs "$TMPDIR";';
const TIMED = 'TIMEFORMAT="CPU time: %U %S"; time "$@"';
/** Each takes about 80 MB. */
const MOST_WARM_PROCESSES = 16;

function copyObjects(from: string, to: string): void {
  mkdirSync(to, { recursive: true });
  for (const name of readdirSync(from))
    if (name.endsWith('.o')) copyFileSync(join(from, name), join(to, name));
}

export interface Trial {
  /** The title of the first test that has failed, or what else went wrong. */
  failure: string | undefined;
  seconds: number;
  cpuSeconds: number;
}

export interface Recording extends Trial {
  outcomes: Set<number>;
}

export class Workspace {
  readonly #folder = mkdtempSync(join(tmpdir(), 'weir-fault-'));
  readonly #copy = join(this.#folder, 'weir');
  readonly #files: ProbeFiles = {
    state: join(this.#folder, 'state'),
    reached: join(this.#folder, 'reached'),
    map: join(this.#folder, 'bpffs', 'reached'),
  };
  readonly #root: string;
  readonly #sources: readonly Source[];
  readonly #probe = join(this.#copy, 'dist/fault-probe.js');
  /** The least recently used comes first. */
  readonly #warm = new Map<TestFile, WarmProcess>();
  /** What the BPF objects of the copy were compiled for. */
  #objects: 'nothing' | 'recording' | Fault = 'nothing';

  private constructor(root: string, sources: readonly Source[]) {
    this.#root = root;
    this.#sources = sources;
  }

  /** Needs a private mount namespace. The copy and its processes last until this process exits. */
  static async create(root: string, sources: readonly Source[]): Promise<Workspace> {
    const workspace = new Workspace(root, sources);
    await workspace.#fill();
    return workspace;
  }

  /** Runs tests without a fault in one process, and returns what each has reached, up to the first that fails. */
  async record(tests: readonly TestFile[], notesC: boolean): Promise<Recording[]> {
    const { state, reached, map } = this.#files;
    await this.#compileFor(notesC ? 'recording' : 'nothing');
    writeFileSync(state, 'record');
    writeFileSync(reached, '');
    chmodSync(reached, 0o666); // the proxies run as another user
    const files = tests.map(({ path }) => compiledPath(path));
    const args =
      files.length === 1 ? files : ['dist/test/faults/record-main.js', this.#probe, reached, map, ...files];
    const trial = await this.#run(tests[0]!, args, 1200);

    const recordings: Recording[] = [];
    let outcomes = new Set<number>();
    for (const line of readFileSync(reached, 'utf8').split('\n').filter(Boolean)) {
      if (line.startsWith('end ')) {
        const seconds = Number(line.slice('end '.length));
        recordings.push({
          failure: undefined,
          seconds,
          cpuSeconds: (seconds * trial.cpuSeconds) / trial.seconds,
          outcomes,
        });
        outcomes = new Set();
      } else outcomes.add(Number(line));
    }
    return [...recordings, { ...trial, outcomes: new Set([...outcomes, ...takeOutcomes(map)]) }].slice(
      0,
      tests.length,
    );
  }

  async tryFault(fault: Fault, test: TestFile, limitSeconds: number): Promise<Trial> {
    await this.#compileFor(fault.source.isC ? fault : 'nothing');
    writeFileSync(this.#files.state, String(fault.outcome));
    return this.#run(test, [compiledPath(test.path)], limitSeconds);
  }

  /** Tries a fault in TypeScript with unit tests in a process that stays for further faults. */
  async tryWarm(fault: Fault, test: TestFile, limitSeconds: number): Promise<WarmAnswer> {
    await this.#compileFor('nothing');
    writeFileSync(this.#files.state, '');
    let warm = this.#warm.get(test);
    this.#warm.delete(test);
    if (warm === undefined || warm.hasEnded) {
      const args = ['dist/test/faults/warm-main.js', compiledPath(test.path), this.#probe];
      warm = new WarmProcess(this.#start(test, 'warm-test', args, ['pipe', 'ignore', 'ignore', 'pipe']));
    }
    this.#warm.set(test, warm);
    for (const [oldest, idle] of [...this.#warm].slice(0, -MOST_WARM_PROCESSES)) {
      idle.stop();
      this.#warm.delete(oldest);
    }
    return warm.tryFault(fault.outcome, limitSeconds);
  }

  async #fill(): Promise<void> {
    chmodSync(this.#folder, 0o755);
    for (const name of ['weir', 'bpffs', 'tmp', 'programs']) mkdirSync(join(this.#folder, name));
    execFileSync('mount', ['-t', 'bpf', 'bpf', join(this.#folder, 'bpffs')]);
    process.on('exit', () => {
      execFileSync('umount', [join(this.#folder, 'bpffs')]);
      rmSync(this.#folder, { recursive: true, force: true, maxRetries: 3 });
    });
    const entries = readdirSync(this.#root).filter(
      (name) => !/^(\.git|node_modules|packaging|coverage)$/.test(name),
    );
    await execute('cp', ['-a', ...entries, this.#copy], { cwd: this.#root });
    for (const name of ['node_modules', 'packaging'])
      symlinkSync(join(this.#root, name), join(this.#copy, name));

    const outcomeCount = 2 * this.#sources.reduce((sum, { sites }) => sum + sites.length, 0);
    const map = BpfMap.create({
      name: 'reached',
      type: MAP_TYPE.array,
      keySize: 4,
      valueSize: outcomeCount,
      maxEntries: 1,
    });
    map.pin(this.#files.map);
    map.close();
    const probe = this.#probe;
    writeFileSync(probe, javaScriptProbe(this.#files, outcomeCount));
    for (const { path, text, sites } of this.#sources.filter(({ isC }) => !isC)) {
      const code = `import { ${PROBE} } from ${JSON.stringify(probe)}; ${instrument(text, sites, PROBE)}`;
      if (sites.length > 0) writeFileSync(join(this.#copy, compiledPath(path)), code);
    }
    appendFileSync(join(this.#copy, 'dist/base/kernel/ebpf/object.js'), mapOpener(this.#files, probe));
    await execute(join(this.#copy, 'scripts/build.d/bundle'));
  }

  async #compileFor(purpose: 'nothing' | 'recording' | Fault): Promise<void> {
    if (purpose === this.#objects) return;
    this.#objects = purpose;
    const objects = join(this.#copy, 'dist/bpf');
    if (purpose === 'nothing') return copyObjects(join(this.#root, 'dist/bpf'), objects);
    const texts = this.#sources.flatMap(({ isC, text, sites }) =>
      isC ? [text, `${sites[0]?.outcome}`] : [],
    );
    const kept = join(CACHE, 'faults/objects', digest(RECORDING_C_PROBE, ...texts));
    if (purpose === 'recording' && existsSync(kept)) return copyObjects(kept, objects);
    const isWanted = (outcome: number): boolean =>
      purpose === 'recording' || outcome === purpose.outcome - (purpose.outcome % 2);
    const inC = this.#sources.filter(({ isC }) => isC);
    for (const { path, text, sites } of inC) {
      const wanted = sites.filter(({ outcome }) => isWanted(outcome));
      writeFileSync(join(this.#copy, path), instrument(text, wanted, PROBE));
    }
    const header = join(this.#folder, 'probe.h');
    writeFileSync(header, purpose === 'recording' ? RECORDING_C_PROBE : faultyCProbe(purpose.outcome));
    await execute(join(this.#copy, 'scripts/build.d/compile-bpf'), ['-w', '-include', header]);
    if (purpose === 'recording') {
      const partial = `${kept}.${basename(this.#folder)}`;
      copyObjects(objects, partial);
      await rename(partial, kept).catch(() => rmSync(partial, { recursive: true })); // another lane was faster
    }
    // Some tests read or compile the sources themselves.
    for (const { path, text } of inC) writeFileSync(join(this.#copy, path), text);
  }

  /** Starts Node.js in the copy, with a reporter of this folder, as the leader of a process group. */
  #start(test: TestFile, reporter: string, args: readonly string[], stdio: StdioOptions): ChildProcess {
    const isLab = test.suite.part === 'lab';
    const node = ['node', `--test-reporter=${this.#copy}/dist/test/faults/${reporter}.js`, ...args];
    const shell = isLab ? ['bash', '-c', TIMED] : [...ISOLATION, 'bash', '-c', PREPARE + TIMED];
    const env = {
      ...process.env,
      ...(isLab ? {} : { TMPDIR: join(this.#folder, 'tmp') }),
      NODE_TEST_CONTEXT: undefined,
      WEIR_LONG: undefined,
      NODE_COMPILE_CACHE: join(this.#folder, 'compile-cache'),
      WEIR_TEST_PROGRAMS: join(this.#folder, 'programs'),
      GOGC: '400',
    };
    const command = ['--pdeathsig', 'KILL', ...shell, 'bash', ...node];
    return spawn('setpriv', command, { cwd: this.#copy, env, detached: true, stdio });
  }

  async #run(test: TestFile, args: readonly string[], limitSeconds: number): Promise<Trial> {
    const started = performance.now();
    const child = this.#start(test, 'first-failure', args, ['ignore', 'pipe', 'pipe']);
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream?.on('data', (chunk: Buffer) => (output = (output + chunk.toString()).slice(-100_000)));
    const timer = setTimeout(() => process.kill(-child.pid!, 'SIGKILL'), limitSeconds * 1000);
    const closed = once(child, 'close');
    const [code] = (await once(child, 'exit')) as [number | null];
    clearTimeout(timer);
    if (test.suite.part === 'lab') await clearLeftovers();
    await closed;

    const title = new RegExp(`^${FAILURE_MARK}(.*)`, 'm').exec(output)?.[1];
    const other = code === null ? `${NO_END} ${Math.round(limitSeconds)} s` : `exit code ${code}`;
    const seconds = (performance.now() - started) / 1000;
    const [, user = seconds, system = 0] = /^CPU time: (\S+) (\S+)$/m.exec(output) ?? [];
    return {
      failure: code === 0 ? undefined : (title ?? other),
      seconds,
      cpuSeconds: Number(user) + Number(system),
    };
  }
}
