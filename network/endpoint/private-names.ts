/**
 * Lets `weir.egress-deny` hold for the names that a container defines for itself, with `--add-host` or `--link`. No DNS
 * server sees such a name. So the container's identity gets a label for each place to which a denied one leads
 * (policy/declared/denied-places.ts).
 *
 * This host and services forward their ports to other ports of containers, and the datapath checks only where a
 * connection ends. A denial cannot follow that, so a container with such an address for a denied name does not start. One
 * that already runs is denied all hosts and containers.
 */
import { addressBytes, addressFromBytes, tryAddress, UserError } from '../../base/core/index.ts';
import {
  denialsAtContainer,
  DENY_KEY,
  DENY_THE_SERVER,
  DOCKER_HOST,
  placeLabel,
} from '../../policy/index.ts';
import type { Container, PrivateNames, Runtime } from './contract.ts';
import type { Endpoint } from './endpoint.ts';

export interface PrivateNameOptions {
  runtime: Pick<Runtime, 'privateNamesOf'>;
  /** Undefined if the rules in labels are off. */
  denials?: PlaceSources | undefined;
}

interface PlaceSources {
  /** Whether an address belongs to this host or to a service. */
  isForwarded: (address: string) => boolean;
  /** Resolves when the containers that the rules of these identity labels select have their alias labels. */
  use: (labels: readonly string[]) => Promise<void>;
}

/** What the private names of a container mean for its denials. */
interface Effect {
  labels: string[];
  /** A line for each denial that cannot follow its name. */
  conflicts: string[];
}

const NO_EFFECT: Effect = { labels: [], conflicts: [] };
const REMEDY = `remove that --add-host; or, ${DENY_THE_SERVER}`;

export class DeniedPrivateNames {
  readonly #options: PrivateNameOptions;
  readonly #known = new WeakMap<Endpoint, Effect & { names: PrivateNames }>();

  constructor(options: PrivateNameOptions) {
    this.#options = options;
  }

  /** Throws UserError POLICY_LABEL_INVALID if a denial of the container cannot follow one of its names. */
  check(container: Container | undefined): void {
    const [conflict] = this.#effect(container, this.#namesOf(container)).conflicts;
    if (conflict !== undefined) throw new UserError('POLICY_LABEL_INVALID', conflict, { hint: REMEDY });
  }

  /** Reads the names of an endpoint's container. Its identity has to be computed afterwards. */
  async read(endpoint: Endpoint): Promise<void> {
    const names = this.#namesOf(endpoint.container);
    if (names === undefined) return;
    const effect = this.#effect(endpoint.container, names);
    await this.#options.denials?.use(effect.labels);
    this.#known.set(endpoint, { ...effect, names });
  }

  labelsOf(endpoint: Endpoint): string[] {
    return this.#known.get(endpoint)?.labels ?? [];
  }

  /** Whether an address of the container's names has become one of this host or of a service, or is none any more. */
  isOutdated(endpoint: Endpoint): boolean {
    const { names, labels = [] } = this.#known.get(endpoint) ?? {};
    return this.#effect(endpoint.container, names).labels.join() !== labels.join();
  }

  warningsOf(endpoint: Endpoint): string[] {
    const who = `${endpoint.container?.name} is cut off from hosts and containers, and cannot start again`;
    return (this.#known.get(endpoint)?.conflicts ?? []).map((conflict) => `${who}: ${conflict} (${REMEDY})`);
  }

  #namesOf(container: Container | undefined): PrivateNames | undefined {
    const { runtime, denials } = this.#options;
    return denials && container?.labels[DENY_KEY] ? runtime.privateNamesOf?.(container.id) : undefined;
  }

  #effect(container: Container | undefined, names: PrivateNames | undefined): Effect {
    if (names === undefined || names.links.length + names.hosts.length === 0) return NO_EFFECT;
    const denialsOf = denialsAtContainer(container?.labels[DENY_KEY] ?? '');
    const ofLinks = names.links.flatMap(({ alias, target }) =>
      denialsOf(alias).map(({ site }) => placeLabel({ container: target.toLowerCase() }, site.text)),
    );
    const ofHosts = names.hosts.flatMap((host) =>
      denialsOf(host.name).map(({ site }) => this.#atAddress(host, site.text)),
    );
    return {
      labels: [...new Set([...ofLinks, ...ofHosts.flatMap(({ labels }) => labels)])],
      conflicts: ofHosts.flatMap(({ conflicts }) => conflicts),
    };
  }

  #atAddress({ name, address: text }: PrivateNames['hosts'][number], entry: string): Effect {
    // Docker's word `host-gateway` is no address. An IPv4-mapped address becomes the IPv4 address that packets have.
    const written = tryAddress(text);
    const address = written && addressFromBytes(addressBytes(written));
    if (address !== undefined && this.#options.denials?.isForwarded(address) !== true)
      return { labels: [placeLabel({ address }, entry)], conflicts: [] };
    // In every rule, Docker's name for the host means the peer `host`.
    if (name.toLowerCase() === DOCKER_HOST) return { labels: [placeLabel('host', entry)], conflicts: [] };
    const conflict = `label ${DENY_KEY} "${entry}" cannot hold for ${name}, to which --add-host gives an address of this host or of a service`;
    return { labels: [placeLabel('cluster', entry)], conflicts: [conflict] };
  }
}
