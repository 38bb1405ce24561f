/**
 * Networks that were removed on this host and are created again, because other hosts use them. To change the options of a
 * network, Compose removes it and creates another one of the same name at once. That one has to be refused. Docker does not
 * send its name, so meanwhile every network is refused that should span hosts and that the cluster does not have.
 */
import { type Clock, UserError } from '../../../base/core/index.ts';

/** Longest wait for a network that cannot be created. */
const LIMIT_MS = 10_000;
/** Time for requests that dockerd has begun before the network was back. Docker 20.10 would accept its name twice. */
const PENDING_MS = 500;

export class ReturningNetworks {
  readonly #clock: Clock;
  readonly #byName = new Map<string, { hosts: readonly string[]; until: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(name: string, hosts: readonly string[]): void {
    this.#byName.set(name, { hosts, until: this.#clock.now() + LIMIT_MS });
  }

  handleCreated(name: string): void {
    const found = this.#byName.get(name);
    if (found !== undefined) found.until = Math.min(found.until, this.#clock.now() + PENDING_MS);
  }

  /** Throws UserError NETWORK_IN_USE if a network is returning. */
  requireNone(): void {
    for (const [name, { hosts, until }] of this.#byName) {
      if (until <= this.#clock.now()) {
        this.#byName.delete(name);
        continue;
      }
      const some = hosts.slice(0, 3).join(', ') + (hosts.length > 3 ? ', …' : '');
      throw new UserError(
        'NETWORK_IN_USE',
        `network ${name} of the cluster cannot be changed: it has containers on ${some}`,
        {
          hint: `undo the change and run \`docker compose up --force-recreate\`, or run \`docker compose down\` on all hosts first; if you have not changed ${name}, repeat the command`,
        },
      );
    }
  }
}
