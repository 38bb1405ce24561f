/** Gives Envoy new rules, and waits until it has them. */
import { existsSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { HostError, monotonicClock } from '../../../base/core/index.ts';
import type { ProxyProcess } from '../process.ts';
import { statistics } from './admin.ts';
import { SOCKET } from './config.ts';
import { type EnvoyKind, resourceFile, type Resource } from './resources.ts';

const LOAD_MS = 30_000;
const POLL_MS = 5;
const FAILURES = /\.update_(rejected|failure)$/;

interface Loaded {
  versions: Set<string>;
  failures: number;
}

/** Starts the process if necessary. Rejects with HostError PROXY_FAILED. */
export async function load(
  process: ProxyProcess,
  resources: ReadonlyMap<EnvoyKind, Resource>,
): Promise<void> {
  const before = await loadedBy(process);
  for (const [kind, { version, text }] of resources) {
    const path = process.path(resourceFile(kind));
    const isLoaded = before?.versions.has(version) === true && existsSync(path);
    // The file can have a later version, which Envoy has refused or not read yet.
    if (!isLoaded || readFileSync(path, 'utf8') !== text) process.write(resourceFile(kind), text);
  }
  for (
    const deadline = monotonicClock.now() + LOAD_MS;
    monotonicClock.now() < deadline;
    await sleep(POLL_MS)
  ) {
    await process.start();
    const now = await loadedBy(process);
    if (now === undefined) continue;
    if ([...resources.values()].every(({ version }) => now.versions.has(version))) return;
    if (now.failures > (before?.failures ?? 0))
      throw new HostError(
        'PROXY_FAILED',
        `Envoy has refused the rules; see ${process.path('../output.log')}`,
      );
  }
  throw new HostError('PROXY_FAILED', 'change the rules of Envoy: no answer');
}

/** Returns undefined if no process answers. */
async function loadedBy(process: ProxyProcess): Promise<Loaded | undefined> {
  const pattern = String.raw`\.decide\.(version_text|update_rejected|update_failure)$`;
  const found = await statistics(process.path(SOCKET), pattern).catch(() => undefined);
  if (found === undefined) return undefined;
  const failures = [...found].reduce(
    (sum, [name, value]) => sum + (FAILURES.test(name) ? Number(value) : 0),
    0,
  );
  return { versions: new Set(found.values()), failures };
}
