/**
 * Keeps short-lived tokens current. With `weir secret set NAME --from-command COMMAND --every 30m`, the agent runs the
 * command at once and then every 30 minutes, and stores its output as the secret's value. If a renewal fails, the
 * secret keeps its value, `weir status` warns, and the command is retried with a growing delay.
 */
import { backoffMs, type api, describeError, type Log, monotonicClock } from '../../base/core/index.ts';
import { changedSecret } from './change.ts';
import type { CommandRunner } from './command.ts';
import { invalidSecret, type StoredSecret } from './secret.ts';
import type { Secrets } from './secrets.ts';

const FIRST_RETRY_MS = 5_000;
const MAX_RETRY_MS = 60_000;

interface Failure {
  reason: string;
  count: number;
  /** The time of the next attempt, on the monotonic clock. */
  retryAt: number;
}

export class Renewals {
  readonly #secrets: Secrets;
  readonly #run: CommandRunner;
  readonly #log: Log;
  readonly #recipeFolders: readonly string[] | undefined;
  /** The failed renewals. Any change of a secret replaces its object, which also clears its failure. */
  readonly #failures = new WeakMap<StoredSecret, Failure>();
  readonly #running = new Map<StoredSecret, Promise<void>>();
  readonly #closing = new AbortController();

  constructor(secrets: Secrets, run: CommandRunner, log: Log, recipeFolders?: readonly string[]) {
    this.#recipeFolders = recipeFolders;
    this.#secrets = secrets;
    this.#run = run;
    this.#log = log;
  }

  /** Whether any secret has a command, so that `renewDue` has to be called regularly. */
  get isNeeded(): boolean {
    return this.#secrets.list().some(({ renewal }) => renewal !== undefined);
  }

  /** One line for each secret whose last renewal has failed. */
  get problems(): string[] {
    return this.#secrets.list().flatMap((secret) => {
      const { reason } = this.#failures.get(secret) ?? {};
      const since = `${secret.setAt.slice(0, 19)}Z`;
      return reason === undefined
        ? []
        : `cannot renew secret ${secret.name}, which keeps its value of ${since}: ${reason}`;
    });
  }

  /**
   * Applies the input of `weir secret set`. If it has a command or an interval, the command runs first. Throws UserError,
   * and then changes nothing.
   */
  async set(name: string, spec: api.SecretSpec): Promise<StoredSecret> {
    const isRenewed = spec.command !== undefined || spec.everySeconds !== undefined;
    const complete = isRenewed ? await this.#withValue(name, spec) : spec;
    return this.#secrets.set(name, (present) => changedSecret(name, complete, present, this.#recipeFolders));
  }

  /** Starts the commands that are due, and resolves when these have ended. Calls may overlap. Never rejects. */
  async renewDue(): Promise<void> {
    const due = this.#secrets.list().filter((secret) => !this.#running.has(secret) && this.#isDue(secret));
    for (const secret of due)
      this.#running.set(
        secret,
        this.#renew(secret).finally(() => this.#running.delete(secret)),
      );
    await Promise.all(due.flatMap((secret) => this.#running.get(secret) ?? []));
  }

  /** Ends the commands that run. */
  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.all(this.#running.values());
  }

  async #withValue(name: string, spec: api.SecretSpec): Promise<api.SecretSpec> {
    if (spec.value !== undefined)
      throw invalidSecret('a secret has either a value or --from-command', 'leave one of them out');
    const present = this.#secrets.changeable(name);
    // The stored command or interval stays if only the other one is given.
    const whole = { ...present?.renewal, ...spec };
    // Validate the other options first, so that the command does not run if they have a mistake.
    changedSecret(name, { ...whole, value: 'unknown' }, present, this.#recipeFolders);
    return { ...whole, value: await this.#run(whole.command ?? '', this.#closing.signal) };
  }

  #isDue(secret: StoredSecret): boolean {
    if (secret.renewal === undefined) return false;
    const failure = this.#failures.get(secret);
    if (failure !== undefined) return monotonicClock.now() >= failure.retryAt;
    // If the clock was set back, the age is unknown, and the secret is renewed.
    const age = Date.now() - Date.parse(secret.setAt);
    return !(age >= 0 && age < secret.renewal.everySeconds * 1000);
  }

  async #renew(secret: StoredSecret): Promise<void> {
    try {
      await this.#secrets.renew(secret, await this.#run(secret.renewal?.command ?? '', this.#closing.signal));
      if (this.#failures.has(secret))
        this.#log.info('renewing a secret works again', { secret: secret.name });
    } catch (error) {
      if (!this.#closing.signal.aborted) this.#fail(secret, describeError(error));
    }
  }

  /** Records a failure. The delay doubles with each one, up to a minute or the secret's own interval. */
  #fail(secret: StoredSecret, reason: string): void {
    const count = (this.#failures.get(secret)?.count ?? 0) + 1;
    const everyMs = (secret.renewal?.everySeconds ?? 0) * 1000;
    const delay = backoffMs(count, FIRST_RETRY_MS, Math.min(MAX_RETRY_MS, everyMs));
    this.#failures.set(secret, { reason, count, retryAt: monotonicClock.now() + delay });
    if (count === 1) this.#log.warn('cannot renew a secret, trying again', { secret: secret.name, reason });
  }
}
