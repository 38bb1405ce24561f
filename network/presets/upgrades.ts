/**
 * Tells the user when an upgrade of weir has changed what containers may reach. A built-in preset, such as `@npm`, is a
 * named list of allowed destinations (its `items`) that comes with weir, so a new version can change it.
 *
 * This file stores the items of each built-in preset, and compares them at the next start of the agent. The log and
 * `weir status` report the differences.
 */
import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { type api, type Log, readBuild } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import type { PresetFile, Presets } from '../../policy/index.ts';

const PREFIX = 'presets/';

interface Stored {
  items: string[];
  /** A checksum of what the items were derived from: the build, and the files of all built-in presets. */
  source?: string;
  upgrade?: api.PresetUpgrade;
}

interface BuiltIn {
  files: readonly PresetFile[];
  presets: Pick<Presets, 'find'>;
}

export class PresetUpgrades {
  readonly #store: Pick<Store, 'list' | 'apply'>;
  readonly #presets = new Map<string, Stored>();
  readonly #unsaved = new Set<string>();

  constructor(store: Pick<Store, 'list' | 'apply'>) {
    this.#store = store;
  }

  /**
   * Compares the built-in presets with the stored ones, and logs each difference. A preset that was never stored is
   * new, so no container uses it yet, and it is not logged. `presets.find` parses a file, so it is not called if the
   * build and the files are the same as at the last start.
   */
  async compare({ files, presets }: BuiltIn, now: Date, log: Log): Promise<void> {
    const entries = new Map((await this.#store.list(PREFIX)).map(({ key, value }) => [key, value]));
    const source = createHash('sha256')
      .update(JSON.stringify([readBuild(), files]))
      .digest('hex')
      .slice(0, 16);
    for (const { name } of files) {
      const value = entries.get(PREFIX + name);
      const before = isStored(value) ? value : undefined;
      const items = before?.source === source ? before.items : (presets.find(name)?.items ?? []);
      const upgrade = before && describeUpgrade(before.items, items, now);
      const after = upgrade === undefined ? { ...before, items, source } : { items, source, upgrade };
      this.#presets.set(name, after);
      if (!isDeepStrictEqual(before, after)) this.#unsaved.add(name);
      if (upgrade === undefined) continue;
      const [added, removed] = [upgrade.added.join(', '), upgrade.removed.join(', ')];
      log.warn('an upgrade has changed a preset', { name, added, removed });
    }
  }

  /** Returns the last change of a built-in preset on this host. */
  of(name: string): api.PresetUpgrade | undefined {
    return this.#presets.get(name)?.upgrade;
  }

  async save(): Promise<void> {
    const writes = [...this.#unsaved].map((name) => ({ put: PREFIX + name, value: this.#presets.get(name) }));
    if (writes.length > 0) await this.#store.apply(writes);
    this.#unsaved.clear();
  }
}

function isStored(value: unknown): value is Stored {
  return typeof value === 'object' && value !== null && 'items' in value && Array.isArray(value.items);
}

function describeUpgrade(before: string[], after: string[], now: Date): api.PresetUpgrade | undefined {
  const added = after.filter((item) => !before.includes(item));
  const removed = before.filter((item) => !after.includes(item));
  return added.length + removed.length === 0 ? undefined : { at: now.toISOString(), added, removed };
}
