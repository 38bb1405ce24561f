/**
 * Keeps `docker compose up` from giving this host its own version of a cluster-wide network that other hosts still use.
 *
 * To change the options of a network, Compose removes it and at once creates another one with the same name. But while
 * other hosts have containers on the old network, the cluster keeps it, and weir creates it on this host again
 * (networks.ts). Until then, it is "returning", and Compose's new network must be refused. Docker does not send the
 * name with its request. So for that moment, weir refuses to create any cluster-wide network, unless it equals one that
 * the cluster has, or has just had. That is no change, but a `docker compose down` and `up`.
 */
import { type Clock, UserError } from '../../../base/core/index.ts';
import type { SharedNetwork } from './network-record.ts';

/** The longest time for which new networks are refused, in case the old one cannot be created again. */
const LIMIT_MS = 10_000;
/**
 * The time for which the refusal continues after the network is back. dockerd may have begun to create the new network
 * before the old one was back. Docker 20.10 would then accept both, with the same name.
 */
const PENDING_MS = 500;

export class ReturningNetworks {
  readonly #clock: Clock;
  readonly #byName = new Map<string, { spec: SharedNetwork; hosts: readonly string[]; until: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Notes a removed network. The refusal starts if other `hosts` use it, and otherwise ends. */
  add(spec: SharedNetwork, hosts: readonly string[]): void {
    this.#expire();
    this.#byName.set(spec.Name, { spec, hosts, until: this.#clock.now() + LIMIT_MS });
  }

  /** Ends the refusal after `PENDING_MS`, because the network exists here again. */
  handleCreated(name: string): void {
    const found = this.#byName.get(name);
    if (found !== undefined) found.until = Math.min(found.until, this.#clock.now() + PENDING_MS);
  }

  /** Throws UserError NETWORK_IN_USE while any network is returning, unless the new one `equals` a removed one. */
  requireUnchanged(equals: (spec: SharedNetwork) => boolean): void {
    this.#expire();
    const removed = [...this.#byName.values()];
    const used = removed.find(({ hosts, until }) => hosts.length > 0 && until > this.#clock.now());
    if (used === undefined || removed.some(({ spec }) => equals(spec))) return;
    const [{ Name: name }, { hosts }] = [used.spec, used];
    const some = hosts.slice(0, 3).join(', ') + (hosts.length > 3 ? ', …' : '');
    throw new UserError(
      'NETWORK_IN_USE',
      `network ${name} of the cluster cannot be changed: it has containers on ${some}`,
      {
        hint: `undo the change and run \`docker compose up --force-recreate\`, or run \`docker compose down\` on all hosts first; if you have not changed ${name}, repeat the command`,
      },
    );
  }

  /** A network is remembered beyond its own refusal, because a project's other networks may be removed later. */
  #expire(): void {
    for (const [name, { until }] of this.#byName)
      if (until + LIMIT_MS <= this.#clock.now()) this.#byName.delete(name);
  }
}
