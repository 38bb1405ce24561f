/**
 * Tracks networks that were removed on this host and are being created again, because other hosts use them.
 *
 * To change the options of a network, Compose removes it and at once creates another one with the same name. While
 * other hosts use the old network, the new one must be refused. Docker does not send the name with the request, so
 * until the old network is back, weir refuses every new cluster-wide network that the cluster does not have.
 */
import { type Clock, UserError } from '../../../base/core/index.ts';

/** The longest time for which new networks are refused, in case the old one cannot be created again. */
const LIMIT_MS = 10_000;
/**
 * The time for which the refusal continues after the network is back. dockerd may have begun to create the new network
 * before the old one was back. Docker 20.10 would then accept both, with the same name.
 */
const PENDING_MS = 500;

export class ReturningNetworks {
  readonly #clock: Clock;
  readonly #byName = new Map<string, { hosts: readonly string[]; until: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Starts the refusal, because the network `name` was removed here although `hosts` use it. */
  add(name: string, hosts: readonly string[]): void {
    this.#byName.set(name, { hosts, until: this.#clock.now() + LIMIT_MS });
  }

  /** Ends the refusal after `PENDING_MS`, because the network exists here again. */
  handleCreated(name: string): void {
    const found = this.#byName.get(name);
    if (found !== undefined) found.until = Math.min(found.until, this.#clock.now() + PENDING_MS);
  }

  /** Throws UserError NETWORK_IN_USE while a removed network is being created again. */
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
