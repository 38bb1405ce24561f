/**
 * Parses the parts of a service that the label `weir.service` and the options of `weir service` have in common: names,
 * ports and protocols. Each function throws UserError SERVICE_INVALID for a wrong value. `where` names the label or
 * option for that message.
 */
import { UserError } from '../../base/core/index.ts';
import type { Protocol } from './contract.ts';

const LAST_PORT = 0xffff;
const PROTOCOLS: readonly string[] = ['tcp', 'udp', 'sctp'] satisfies Protocol[];
/** Underscores are not valid in host names, but Compose allows them in names of services, and resolvers accept them. */
const NAME = /^[a-z0-9]([a-z0-9_-]{0,61}[a-z0-9])?$/;

/**
 * Returns an error about a service that cannot exist. `hint` says what would be right.
 * @error SERVICE_INVALID The label `weir.service` or `weir.publish` of a container, or an option of
 * [`weir service`](services.md), has a mistake. The message names the label or option, and says what to write instead.
 */
export function invalid(message: string, hint: string): UserError {
  return new UserError('SERVICE_INVALID', message, { hint });
}

export function parseName(text: string, where: string): string {
  if (NAME.test(text)) return text;
  const lower = text.toLowerCase();
  const hint = NAME.test(lower)
    ? `write ${lower}`
    : 'use up to 63 lower-case letters, digits and hyphens, as in web';
  throw invalid(`${where}: ${JSON.stringify(text.slice(0, 80))} is not a service name`, hint);
}

export function parsePort(text: string | number, where: string): number {
  const port = /^[1-9]\d{0,4}$/.test(String(text)) ? Number(text) : Number.NaN;
  if (port <= LAST_PORT) return port;
  const given = JSON.stringify(String(text).slice(0, 80));
  throw invalid(`${where}: ${given} is not a port`, `use a number from 1 to ${LAST_PORT}`);
}

/**
 * Throws if the protocol is SCTP and one of `others`, the service's target and published ports, differs from its own
 * port. The datapath cannot translate an SCTP port, because it cannot compute SCTP's checksum, which covers the ports.
 */
export function requireSamePort(
  { port, protocol }: { port: number; protocol: Protocol },
  others: readonly number[],
  where: string,
): void {
  const other = others.find((each) => each !== port);
  if (protocol === 'sctp' && other !== undefined)
    throw invalid(
      `${where}: SCTP needs the same port everywhere, not ${port} and ${other}`,
      `use ${port} for both`,
    );
}

/** Returns tcp for undefined. */
export function parseProtocol(text: string | undefined, where: string): Protocol {
  const protocol = (text ?? 'tcp').toLowerCase();
  if (PROTOCOLS.includes(protocol)) return protocol as Protocol;
  const given = JSON.stringify(protocol.slice(0, 80));
  throw invalid(`${where}: ${given} is not a protocol`, `use ${PROTOCOLS.join(', ')}`);
}
