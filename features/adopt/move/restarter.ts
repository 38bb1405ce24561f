/**
 * Stops and starts the containers of a move ("members") so that they come back as they were: with their addresses
 * (placeholders.ts), and with the effects of Compose's hooks, such as a route that `post_start` adds.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Hooks } from '../compose/hooks.ts';
import { addressesOn, type Container } from '../docker.ts';
import type { Waiting } from './checks.ts';
import type { Journal, Member } from './journal.ts';
import { Placeholders } from './placeholders.ts';

/** The exit code of a hook whose container has ended. Docker reports that end a little later, within END_MS. */
const KILLED = 137;
const END_MS = 10_000;
const POLL_MS = 100;

export class Restarter {
  readonly placeholders: Placeholders;
  readonly #how: Waiting;
  readonly #say: (text: string) => void;
  /** For each member, the time of the last start after which its hooks have run. */
  readonly #hookedStarts: Map<string, string | undefined>;

  constructor(journal: Journal, how: Waiting, say: (text: string) => void) {
    this.placeholders = new Placeholders(how.docker, journal);
    this.#how = how;
    this.#say = say;
    this.#hookedStarts = new Map(journal.members.map(({ id, startedAt }) => [id, startedAt]));
  }

  /** Rejects if a hook fails, and the container keeps running. A rollback, which has no signal, stops it anyway. */
  async stop(member: Member): Promise<void> {
    await this.#runHooks(member, 'pre_stop').catch((error: Error) => {
      if (this.#how.signal !== undefined) throw error;
      this.#say(`${member.name}: ${error.message}`);
    });
    await this.#how.docker.change(member.id, 'stop');
  }

  /** Rejects if the start or a hook fails. */
  async start(member: Member): Promise<void> {
    await this.withAddresses(member, () => this.#how.docker.change(member.id, 'start'));
    this.#hookedStarts.set(member.id, await this.#runHooks(member, 'post_start'));
  }

  /** Runs a step in which Docker assigns the member's addresses. */
  withAddresses(member: Member, step: () => Promise<void>): Promise<void> {
    return this.placeholders.withAddresses(member, step, ({ message }) =>
      this.#say(`cannot reserve the address of ${member.name}: ${message}`),
    );
  }

  /** Returns whether Docker has restarted a container by itself since its hooks ran. */
  lacksHooks({ id, hooks, staysUp }: Member, { State }: Container): boolean {
    return !staysUp && (hooks?.post_start.length ?? 0) > 0 && State.StartedAt !== this.#hookedStarts.get(id);
  }

  /** Returns the time at which a container has started; undefined if it has no process. */
  async #startOf(id: string): Promise<string | undefined> {
    const { State } = (await this.#how.docker.inspect(id)) ?? {};
    return State?.Running && !State.Restarting ? State.StartedAt : undefined;
  }

  /** Resolves to whether the run of a container that began at `startedAt` is over, or ends within `ms`. */
  async #ends(id: string, startedAt: string | undefined, ms: number): Promise<boolean> {
    const deadline = Date.now() + ms;
    while (startedAt === (await this.#startOf(id))) {
      if (Date.now() >= deadline) return false;
      await sleep(POLL_MS, undefined, { signal: this.#how.signal });
    }
    return true;
  }

  /** Resolves to the start of the container in which the hooks have run. A hook may fail because its container ends. */
  async #runHooks({ id, hooks }: Member, kind: keyof Hooks): Promise<string | undefined> {
    const { docker, timeoutMs, signal } = this.#how;
    const startedAt = await this.#startOf(id);
    for (const hook of startedAt === undefined ? [] : (hooks?.[kind] ?? [])) {
      const timeout = AbortSignal.timeout(timeoutMs);
      const result = await docker
        .exec(id, hook, signal ? AbortSignal.any([signal, timeout]) : timeout)
        .catch((error: Error) =>
          timeout.aborted ? 'takes longer than --timeout' : `fails: ${error.message}`,
        );
      if (result === 0) continue;
      if (await this.#ends(id, startedAt, result === KILLED ? END_MS : 0)) return undefined;
      const problem = typeof result === 'number' ? `exits with code ${result}` : result;
      throw new Error(`its ${kind} hook ${hook.Cmd[0]} ${problem}`);
    }
    return startedAt;
  }
}

/** Describes each network on which a running container lacks an address that it had. */
export function changedAddresses({ name, addresses = {} }: Member, container: Container): string[] {
  return Object.entries(addresses).flatMap(([network, former]) => {
    const now = addressesOn(container, network);
    return former.every((address) => now.includes(address))
      ? []
      : `${name} has ${now.join(' and ') || 'no address'} on ${network} instead of ${former.join(' and ')}`;
  });
}
