/**
 * Lets `weir.egress-deny` hold for the names that a container defines for itself, with `--add-host` or `--link`. No DNS
 * server sees such a name. So the container's identity gets a label for each place to which a denied one leads
 * (policy/declared/denied-places.ts).
 */
import { addressBytes, addressFromBytes, tryAddress } from '../../base/core/index.ts';
import {
  denialsAtContainer,
  DENY_KEY,
  type FrontendKind,
  type Place,
  placeLabel,
} from '../../policy/index.ts';
import type { PrivateNames, Runtime } from './contract.ts';
import type { Endpoint } from './endpoint.ts';

export interface PrivateNameOptions {
  runtime: Pick<Runtime, 'privateNamesOf'>;
  /** Undefined if the rules in labels are off. */
  denials?: PlaceSources | undefined;
}

interface PlaceSources {
  /** Returns what forwards the ports of an address to containers. A rule for the address would not match these. */
  forwarderOf: (address: string) => FrontendKind | undefined;
  /** Resolves when the containers that the rules of these identity labels select have their alias labels. */
  use: (labels: readonly string[]) => Promise<void>;
}

export class DeniedPrivateNames {
  readonly #options: PrivateNameOptions;
  readonly #known = new WeakMap<Endpoint, { names: PrivateNames; labels: string[] }>();

  constructor(options: PrivateNameOptions) {
    this.#options = options;
  }

  /** Reads the names of an endpoint's container. Its identity has to be computed afterwards. */
  async read(endpoint: Endpoint): Promise<void> {
    const { runtime, denials } = this.#options;
    const { container } = endpoint;
    const names = container?.labels[DENY_KEY] ? runtime.privateNamesOf?.(container.id) : undefined;
    if (denials === undefined || names === undefined) return;
    const labels = this.#labels(endpoint, names);
    await denials.use(labels);
    this.#known.set(endpoint, { names, labels });
  }

  labelsOf(endpoint: Endpoint): string[] {
    return this.#known.get(endpoint)?.labels ?? [];
  }

  /** Whether an address of the container's names has become one of this host or of a service, or is none any more. */
  isOutdated(endpoint: Endpoint): boolean {
    const known = this.#known.get(endpoint);
    return known !== undefined && this.#labels(endpoint, known.names).join() !== known.labels.join();
  }

  #labels({ container }: Endpoint, { links, hosts }: PrivateNames): string[] {
    if (links.length + hosts.length === 0) return [];
    const denialsOf = denialsAtContainer(container?.labels[DENY_KEY] ?? '');
    const ofLinks = links.flatMap(({ alias, target }) =>
      denialsOf(alias).map(({ site }) => placeLabel({ container: target.toLowerCase() }, site.text)),
    );
    const ofHosts = hosts.flatMap(({ name, address }) =>
      denialsOf(name).flatMap(({ site }) =>
        this.#placesAt(address).map((place) => placeLabel(place, site.text)),
      ),
    );
    return [...new Set([...ofLinks, ...ofHosts])];
  }

  #placesAt(text: string): Place[] {
    const written = tryAddress(text);
    if (written === undefined) return ['host']; // Docker's word `host-gateway`
    // An IPv4-mapped address becomes the IPv4 address that packets have.
    const address = addressFromBytes(addressBytes(written));
    const forwarder = this.#options.denials?.forwarderOf(address);
    return forwarder === undefined ? [{ address }] : [{ address }, forwarder];
  }
}
