/** DNS names of rules whose new addresses could not be allowed, for the status and for traces. */
import type { LearnedName, LearnedNamesOptions } from './learned-name.ts';

const MAX_NAMES = 1000;

/** The last such address of a name in a container. */
export interface RefusedName extends LearnedName {
  /** The limit that was reached. */
  reason: string;
}

type Options = Pick<LearnedNamesOptions, 'log' | 'now' | 'running'>;

export class RefusedNames {
  readonly #options: Options;
  /** By container and name, the latest last. */
  readonly #names = new Map<string, RefusedName>();
  #loggedAt = -Infinity;

  constructor(options: Options) {
    this.#options = options;
  }

  list(): RefusedName[] {
    if (this.#names.size === 0) return [];
    const [now, running] = [this.#options.now(), this.#options.running()];
    return [...this.#names.values()].filter(
      ({ container, expires }) => running.has(container) && expires > now,
    );
  }

  /** Logs once a minute at most, because containers can cause thousands. */
  add(refused: RefusedName): void {
    const { container, name, reason } = refused;
    const { log, now } = this.#options;
    this.delete(container, name);
    this.#names.set(`${container} ${name}`, refused);
    if (this.#names.size > MAX_NAMES) this.#names.delete(this.#names.keys().next().value!);
    if (now() - this.#loggedAt < 60_000) return;
    this.#loggedAt = now();
    log.warn('cannot allow the addresses of a name', { container, name, reason });
  }

  delete(container: string, name: string): void {
    this.#names.delete(`${container} ${name}`);
  }
}
