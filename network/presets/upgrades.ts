/** Finds the built-in presets that differ from those with which the agent last ran. */
import { isDeepStrictEqual } from 'node:util';
import type { api, Log } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import type { Preset } from '../../policy/index.ts';

const PREFIX = 'presets/';

interface Stored {
  items: string[];
  upgrade?: api.PresetUpgrade;
}

export class PresetUpgrades {
  readonly #store: Pick<Store, 'list' | 'apply'>;
  readonly #presets = new Map<string, Stored>();
  readonly #unsaved = new Set<string>();

  constructor(store: Pick<Store, 'list' | 'apply'>) {
    this.#store = store;
  }

  /** Logs each difference. A preset that was never stored is new, and so has no users. */
  async compare(builtIn: readonly Preset[], now: Date, log: Log): Promise<void> {
    const entries = new Map((await this.#store.list(PREFIX)).map(({ key, value }) => [key, value]));
    for (const { name, items } of builtIn) {
      const value = entries.get(PREFIX + name);
      const before = isStored(value) ? value : undefined;
      const upgrade = before && describeUpgrade(before.items, items, now);
      const after = upgrade === undefined ? { ...before, items } : { items, upgrade };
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
