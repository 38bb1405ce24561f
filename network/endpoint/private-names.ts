/**
 * Lets `weir.egress-deny` hold for the names that a container defines for itself with `--add-host`. No DNS server sees
 * such a name. So the container's own identity gets a label for each place to which a denied one leads
 * (policy/declared/denied-places.ts).
 */
import { addressBytes, addressFromBytes, tryAddress } from '../../base/core/index.ts';
import {
  denialsAtContainer,
  DENY_KEY,
  type FrontendKind,
  type Place,
  PLACE_LABEL,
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
  /** Returns what forwards the ports of an address to containers. A rule for the address would not match these. */
  forwarderOf: (address: string) => FrontendKind | undefined;
}

/** Returns an address of `--add-host` as packets have it: IPv4 if it is IPv4-mapped. Undefined for `host-gateway`. */
export function packetAddress(text: string): string | undefined {
  const written = tryAddress(text);
  return written && addressFromBytes(addressBytes(written));
}

export class DeniedPrivateNames {
  readonly #options: PrivateNameOptions;
  readonly #hosts = new WeakMap<Container, PrivateNames['hosts']>();

  constructor(options: PrivateNameOptions) {
    this.#options = options;
  }

  /** Returns the labels that a container's identity gets for these names. */
  labelsOf(container: Container): string[] {
    const { runtime, denials } = this.#options;
    const text = container.labels[DENY_KEY];
    if (denials === undefined || text === undefined) return [];
    const hosts = this.#hosts.get(container) ?? runtime.privateNamesOf?.(container.id).hosts ?? [];
    this.#hosts.set(container, hosts);
    if (hosts.length === 0) return [];
    const denialsOf = denialsAtContainer(text);
    const labels = hosts.flatMap(({ name, address }) =>
      denialsOf(name).flatMap(({ site }) =>
        placesAt(address, denials).map((place) => placeLabel(place, site.text)),
      ),
    );
    return [...new Set(labels)];
  }

  /** Whether an address of the container's names has become one of this host or of a service, or is none any more. */
  isOutdated({ container, owner }: Endpoint): boolean {
    if (container === undefined || owner === undefined || !this.#hosts.get(container)?.length) return false;
    const present = owner.labels.filter((label) => label.startsWith(`${PLACE_LABEL}=`));
    return present.toSorted().join() !== this.labelsOf(container).toSorted().join();
  }
}

function placesAt(text: string, { forwarderOf }: PlaceSources): Place[] {
  const address = packetAddress(text);
  if (address === undefined) return ['host'];
  const forwarder = forwarderOf(address);
  return forwarder === undefined ? [{ address }] : [{ address }, forwarder];
}
