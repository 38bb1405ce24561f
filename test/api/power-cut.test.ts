/**
 * Simulates a power failure: shuts down a file system, which discards all data that was not synced, and mounts it
 * again. All acknowledged writes must exist, and an agent must start with the store.
 */
import { test } from 'node:test';
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLog } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import { openEmbeddedStore } from '../../base/kvstore/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { Random, SEED } from '../support/random.ts';

// The mount must not be copied to other namespaces, because unmounting would then not remove it.
enterOwnNamespace('--mount');

const ROUNDS = sized(5, 5, 100);
const LANES = 4;
/** Write numbers per round, a multiple of the number of writers. */
const A_ROUND = 1_000_000;
const KEYS = 20;
/** Large enough that the journal is compacted sometimes. */
const FILLER = 'x'.repeat(8_000);
const MAIN = fileURLToPath(new URL('../../bundle/agent.js', import.meta.url));

/** ioctl EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH: discards everything that is not on the disk. */
const SHUTDOWN =
  'open F, "<", $ARGV[0] or die $!; my $how = pack("L", 2); ioctl(F, 0x8004587D, $how) or die $!';

/** A file system in an image file that supports simulated power failures. */
class Disk implements Disposable {
  readonly #folder = mkdtempSync(path.join(tmpdir(), 'weir-power-'));
  readonly #image = path.join(this.#folder, 'image');
  readonly mountPoint = path.join(this.#folder, 'disk');
  /** Acknowledgements after the power failure do not count. */
  isCut = false;

  constructor() {
    mkdirSync(this.mountPoint);
    execFileSync('mkfs.ext4', ['-q', '-F', this.#image, '64M']);
    this.#mount();
  }

  cut(): void {
    this.isCut = true;
    execFileSync('perl', ['-e', SHUTDOWN, this.mountPoint]);
  }

  restart(): void {
    execFileSync('umount', [this.mountPoint]);
    this.isCut = false;
    this.#mount();
  }

  [Symbol.dispose](): void {
    execFileSync('umount', ['--lazy', this.mountPoint]);
    rmSync(this.#folder, { recursive: true });
  }

  #mount(): void {
    execFileSync('mount', ['-o', 'loop', this.#image, this.mountPoint]);
  }
}

/** The last acknowledged write and the last started one, by key. */
type Written = Map<string, { acknowledged: number; started: number }>;

/** Writes until the disk fails. Each transaction contains a pair of keys. */
async function write(disk: Disk, store: Store, written: Written, first: number): Promise<void> {
  try {
    for (let n = first; ; n++) {
      const key = `lane${first % LANES}/${n % KEYS}`;
      const entry = written.get(key) ?? { acknowledged: -1, started: -1 };
      written.set(key, entry);
      entry.started = n;
      const value = { n, filler: FILLER };
      await store.apply([
        { put: key, value },
        { put: `${key}/twin`, value },
      ]);
      if (!disk.isCut) entry.acknowledged = n;
    }
  } catch (error) {
    assert.equal((error as { code: string }).code, 'STORE_WRITE');
  }
}

/** Starts an agent with the store, and stops it when it is ready. Docker's API does not answer. */
async function startAgent(state: string, folder: string): Promise<void> {
  const docker = createServer().listen(path.join(folder, 'docker.sock')).unref();
  const bpffs = path.join(folder, 'bpf');
  mkdirSync(bpffs);
  execFileSync('mount', ['-t', 'bpf', 'bpf', bpffs]);
  const settings = {
    'state-dir': state,
    'run-dir': path.join(folder, 'run'),
    'plugin-socket': path.join(folder, 'plugin.sock'),
    'docker-socket': path.join(folder, 'docker.sock'),
    bpffs,
  };
  const flags = Object.entries(settings).map(([name, value]) => `--${name}=${value}`);
  const agent = spawn('unshare', ['--net', process.execPath, MAIN, 'agent', ...flags], {
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const ended = once(agent, 'exit');
  const [output] = (await Promise.race([once(agent.stdout, 'data'), ended])) as [unknown];
  assert.match(String(output), /ready/);
  agent.kill();
  assert.deepEqual(await ended, [0, null], 'stops without an error');
  docker.close();
  execFileSync('umount', [bpffs]);
}

async function check(store: Store, written: Written): Promise<void> {
  const entries = await store.list('');
  const found = new Map(entries.map(({ key, value }) => [key, (value as { n: number }).n]));
  for (const [key, entry] of written) {
    const n = found.get(key) ?? -1;
    assert.ok(n === entry.acknowledged || n === entry.started, `${key}: ${n}, ${JSON.stringify(entry)}`);
    assert.equal(found.get(`${key}/twin`) ?? -1, n, `${key} was written only partly`);
    entry.acknowledged = entry.started = n;
  }
}

test(`loses no acknowledged write in at least ${ROUNDS} power failures`, async () => {
  using disk = new Disk();
  const file = path.join(disk.mountPoint, 'state', 'store.json');
  const written: Written = new Map();
  const random = new Random(SEED);
  let writes = 0;
  // a slow machine needs more rounds for the same number of writes
  for (let round = 0; round < ROUNDS || writes <= ROUNDS; round++) {
    const store = await openEmbeddedStore({ file, log: silentLog });
    await check(store, written);
    const first = (round + 1) * A_ROUND;
    const lanes = Array.from({ length: LANES }, (_, lane) => write(disk, store, written, first + lane));
    // Sometimes during the first write.
    await sleep(random.below(round % 3 === 0 ? 3 : 120));
    disk.cut();
    await Promise.all(lanes);
    await store.close().catch(() => {});
    writes += [...written.values()].filter(({ acknowledged }) => acknowledged >= first).length;
    disk.restart();
  }
  const store = await openEmbeddedStore({ file, log: silentLog });
  await check(store, written);
  await store.close();
  await startAgent(path.dirname(file), disk.mountPoint);
  assert.deepEqual(readdirSync(path.dirname(file)).toSorted(), [
    'authority.pem',
    'history',
    'policy-history',
    'store.json',
    'store.json.journal',
    'store.json.revision',
  ]);
});
