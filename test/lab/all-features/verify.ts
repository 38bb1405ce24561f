/** Tries the allows and denies of all features, and compares the result with `weir status`. */
import assert from 'node:assert/strict';
import { statusOf } from '../api.ts';
import type { LabHost } from '../host.ts';
import { sleep } from '../run.ts';
import { DENIED, type Site } from './site.ts';

const RECOVERY_MS = 240_000;
/** A round starts about a hundred clients. Without a pause, they would take the CPU from the hosts that recover. */
const PAUSE_MS = 3000;
/** This warning is about the past, and excuses nothing. */
const RESTARTED =
  /^(revision \d+, \d+ rules, mode \w+; )?(the (\w+ proxy|resolver) ended unexpectedly \d+ s ago and was restarted(; )?)+$/;

let attempts = 0;

/** Tries all allows or denies at once. Returns a line for each that has failed. */
async function tryAll(site: Site, kind: 'allows' | 'denies'): Promise<string[]> {
  using _ = await site.watchDrops();
  const results = site.features.flatMap((feature) =>
    Object.entries(feature[kind] ?? {}).map(async ([title, attempt]) => {
      const words = `${kind === 'denies' ? DENIED : 'allowed'} ${feature.name} ${title} ${++attempts} x`;
      return attempt(site, words.replaceAll(/\W+/g, '-')).then(
        () => [],
        (error: unknown) => [`${feature.name}: ${title}: ${String(error)}`],
      );
    }),
  );
  return (await Promise.all(results)).flat();
}

async function complaintsOf(host: LabHost): Promise<string[]> {
  try {
    const { components } = await statusOf(host);
    return Object.entries(components)
      .filter(([, { state, message }]) => state !== 'ok' && !RESTARTED.test(message))
      .map(([name, { message }]) => `${host.machine.name}: ${name}: ${message}`);
  } catch (error) {
    return [`${host.machine.name}: ${String(error)}`];
  }
}

/** Returns the lines of all hosts' status that are not Ok. */
async function complaints(site: Site): Promise<string[]> {
  return (await Promise.all([...site.hosts, site.peer].map(complaintsOf))).flat();
}

function expectNoArrival(site: Site): void {
  const denied = site.arrived().filter((path) => path.includes(DENIED));
  assert.deepEqual(denied, [], 'denied requests have arrived');
}

/** Rejects if something denied passes. That holds in any state of the hosts. */
export async function expectDenies(site: Site): Promise<void> {
  assert.deepEqual(await tryAll(site, 'denies'), []);
  expectNoArrival(site);
}

/**
 * Resolves when the status is Ok and all promises are kept. An allow may fail only while the status is not Ok, before or
 * after the attempt. Until then, the denies are tried again and again.
 */
export async function expectPromises(site: Site): Promise<void> {
  const deadline = Date.now() + RECOVERY_MS;
  for (;;) {
    const before = await complaints(site);
    const broken = before.length === 0 ? await tryAll(site, 'allows') : [];
    const excuses = [...before, ...(await complaints(site))];
    await expectDenies(site);
    if (excuses.length === 0)
      return assert.deepEqual(broken, [], 'promises are broken, and the status is Ok');
    assert.ok(Date.now() < deadline, `the hosts do not recover:\n${[...excuses, ...broken].join('\n')}`);
    await sleep(PAUSE_MS);
  }
}
