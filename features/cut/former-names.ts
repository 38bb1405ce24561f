/**
 * Remembers the name under which each container of this host was cut. A cut selects a name, and weir knows nothing else
 * of a stopped container, so it could otherwise start under a new name without its cut.
 */
import { describeError, isSameJson, type Log } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import type { Target } from './targets.ts';

const KEY = 'cuts/containers';
/** Each recreation under a cut name brings a new ID, so only the latest are kept. */
const MAX_CONTAINERS = 1_000;

interface Options {
  store: Pick<Store, 'get' | 'put'>;
  log: Log;
  /** Returns the names that are cut now. */
  cutNames: () => string[];
}

export class FormerNames {
  readonly #options: Options;
  #known: Target[];
  #saved: Target[] | undefined;

  private constructor(options: Options, known: Target[]) {
    this.#options = options;
    this.#known = this.#saved = known;
  }

  static async open(options: Options): Promise<FormerNames> {
    return new FormerNames(options, ((await options.store.get(KEY))?.value ?? []) as Target[]);
  }

  of(containerId: string): string | undefined {
    return this.#known.find(({ id }) => id === containerId)?.name;
  }

  /**
   * Remembers those of the containers that are cut, and forgets all whose cut was undone. It never rejects, because a
   * full disk must not hold up a cut; the next call writes again.
   */
  async update(containers: readonly Target[] = []): Promise<void> {
    const { store, log, cutNames } = this.#options;
    const names = cutNames();
    const cut = [...this.#known, ...containers].filter(({ name }) => names.includes(name));
    this.#known = [...new Map(cut.map(({ id, name }) => [id, { id, name }])).values()].slice(-MAX_CONTAINERS);
    if (isSameJson(this.#known, this.#saved)) return;
    this.#saved = this.#known;
    try {
      await store.put(KEY, this.#known);
    } catch (error) {
      this.#saved = undefined;
      log.warn('cannot save the names of cut containers', { reason: describeError(error) });
    }
  }
}
