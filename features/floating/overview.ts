/** Lists the floating addresses with their holders and services, and finds those that clients cannot use. */
import type { api } from '../../base/core/index.ts';
import { byAddress } from './range.ts';
import { type Offer, type OfferedPort, offersFor, type Report } from './reports.ts';
import type { FloatingTable } from './table.ts';

export interface Overview {
  table: Pick<FloatingTable, 'rangeOf' | 'reservations'>;
  /** The offers of this host and of the other live ones. */
  live: ReadonlyMap<string, Report['offers']>;
  /** The last offers of the hosts that do not count now. */
  lost: ReadonlyMap<string, Report['offers']>;
}

/** Also returns those that are only reserved. */
export function listAddresses({ table, live }: Overview): api.FloatingAddress[] {
  return addressesIn([...live.values()], table.reservations.keys()).flatMap((address) => {
    const range = table.rangeOf(address);
    if (range === undefined) return [];
    const offers = offersFor(address, live);
    const names = [
      table.reservations.get(address)?.service ?? [],
      offeredPorts(offers).map(({ service }) => service),
    ];
    const services = [...new Set(names.flat())].toSorted();
    return { address, range: range.name, announce: range.announce, hosts: findHolders(offers), services };
  });
}

/** Returns a sentence for each address with published ports that no host holds, or whose holder lacks one of them. */
export function findProblems({ table, live, lost }: Overview): string[] {
  return addressesIn([...live.values(), ...lost.values()]).flatMap((address) => {
    const [offers, former] = [offersFor(address, live), offersFor(address, lost)];
    const holders = findHolders(offers);
    const [port] = [...offeredPorts(offers), ...offeredPorts(former)];
    if (port === undefined || table.rangeOf(address) === undefined) return [];
    if (holders.length > 0) return holders.flatMap((host) => missingParts(address, host, offers));
    const reasons = [
      ...[...offers].map(([host, offer]) => `${host} ${offerReason(offer)}`),
      ...[...former.keys()].map((host) => `${host} does not answer`),
    ];
    return `no host holds ${address} of service ${port.service}: ${reasons.join(', ')}`;
  });
}

function offerReason({ obstacle, served }: Offer): string {
  return obstacle ?? (served === 0 ? 'reaches no healthy backend' : 'has not announced it yet');
}

/** A holder lacks the ports of services on networks that it does not have. */
function missingParts(address: string, holder: string, offers: ReadonlyMap<string, Offer>): string[] {
  const own = offers.get(holder)?.ports ?? [];
  const isServed = ({ port, protocol, service }: OfferedPort): boolean =>
    own.some((each) => each.port === port && each.protocol === protocol && each.service === service);
  const missing = offeredPorts(offers).find((port) => !isServed(port));
  if (missing === undefined) return [];
  const { service, network, port, protocol } = missing;
  return [
    `${holder} holds ${address} without port ${port}/${protocol} of service ${service} on network ${network}: make that network cluster-wide, or give the service another address`,
  ];
}

function addressesIn(offers: readonly Report['offers'][], more: Iterable<string> = []): string[] {
  return [...new Set([...more, ...offers.flatMap((each) => Object.keys(each))])].toSorted(byAddress);
}

function offeredPorts(offers: ReadonlyMap<string, Offer>): OfferedPort[] {
  return [...offers.values()].flatMap(({ ports }) => ports);
}

function findHolders(offers: ReadonlyMap<string, Offer>): string[] {
  return [...offers].flatMap(([host, { isHeld }]) => (isHeld ? host : [])).toSorted();
}
