/**
 * Parses and checks the options of `weir service create` and `update`. The result is a `Definition`: one port of a
 * service, with its selector, its backends, its published ports and its health check. A fixed backend is an address
 * given with `--backend`, as opposed to a container that `--selector` matches.
 */
import {
  type api,
  cidrContains,
  ipFamily,
  parseCidr,
  parseDuration,
  tryAddress,
} from '../../../base/core/index.ts';
import type { Member, Protocol } from '../contract.ts';
import { invalid, parseName, parsePort, parseProtocol, requireSamePort } from '../port.ts';
import { type FloatingPort, parseFloatingPort, uniqueFloating } from './floating-port.ts';
import type { ServiceRef } from './source.ts';

export interface FixedBackend {
  address: string;
  port: number;
  /** The backend's share of new connections, from 0 to 100. With 0 it takes none. */
  weight: number;
}

/** "tcp" connects, "http:/PATH" sends a GET request, "none" regards a backend as healthy. */
export type Check = 'tcp' | 'none' | `http:/${string}`;

export interface Definition extends ServiceRef {
  port: number;
  protocol: Protocol;
  targetPort: number;
  /** Containers of the network with all of these labels are backends: "KEY=VALUE" or "KEY". */
  selector: string[];
  backends: FixedBackend[];
  /** The ports on all addresses of the host that lead to this port. */
  publish: number[];
  /** Ports on single addresses; missing if there are none. */
  floating?: FloatingPort[];
  affinitySeconds: number;
  check: Check;
}

/**
 * @limit services | weight in `--backend ADDRESS:PORT/WEIGHT` of `weir service create` and `update` | With a larger
 * weight, the command fails (SERVICE_INVALID).
 */
const MAX_WEIGHT = 100;
/** Unspecified, loopback, multicast and reserved addresses, and IPv6 link-local ones, which need an interface. */
const NO_BACKENDS = [
  ...['0.0.0.0/8', '127.0.0.0/8', '224.0.0.0/3'],
  ...['::/127', 'fe80::/10', 'ff00::/8'],
].map(parseCidr);
const MAX_AFFINITY_SECONDS = 99_999 * 3_600;

/** Parses the arguments of `weir service create`. Throws UserError SERVICE_INVALID. */
export function newDefinition(spec: api.ServiceSpec, networkId: string): Definition {
  const protocol = parseProtocol(spec.protocol, '--protocol');
  if (spec.port === undefined)
    throw invalid(`service ${spec.name} has no port`, 'add --port, as in --port 80');
  const port = parsePort(spec.port, '--port');
  const plain: Definition = {
    networkId,
    name: parseName(spec.name, 'service'),
    port,
    protocol,
    targetPort: port,
    selector: [],
    backends: [],
    publish: [],
    affinitySeconds: 0,
    check: protocol === 'tcp' ? 'tcp' : 'none',
  };
  return changeDefinition(plain, spec);
}

/** Returns the definition with the given settings; others stay as they are. Throws UserError SERVICE_INVALID. */
export function changeDefinition(before: Definition, change: api.ServiceSpec): Definition {
  const { targetPort, selector, backends, publish, affinity, check } = change;
  const { floating: _former, ...withoutFloating } = before;
  const changed: Definition = {
    ...(publish === undefined ? before : withoutFloating),
    ...(targetPort !== undefined && { targetPort: parsePort(targetPort, '--target-port') }),
    ...(selector !== undefined && { selector: selector.map(parseSelector) }),
    ...(backends !== undefined && { backends: backends.map(parseBackend) }),
    ...(publish !== undefined && parsePublish(publish)),
    ...(affinity !== undefined && { affinitySeconds: parseAffinity(affinity) }),
    ...(check !== undefined && { check: parseCheck(check, before.protocol) }),
  };
  const others = [...changed.backends, ...(changed.floating ?? [])];
  const ports = [changed.targetPort, ...changed.publish, ...others.map(({ port }) => port)];
  requireSamePort(changed, ports, `service ${before.name}`);
  if (check !== undefined && changed.backends.length === 0)
    throw invalid(
      `--check has no effect: service ${before.name} has no --backend`,
      'containers are checked by Docker: use `docker run --health-cmd`',
    );
  return changed;
}

/** Returns whether the selector selects a container. An empty selector selects none. */
export function selects({ networkId, selector }: Definition, member: Member): boolean {
  if (selector.length === 0 || member.networkId !== networkId) return false;
  return selector.every((text) => {
    const [key = '', ...value] = text.split('=');
    const found = member.labels[key];
    return found !== undefined && (value.length === 0 || found === value.join('='));
  });
}

/** Parses items such as 8080, "lan:80" and "192.168.1.245:53". */
function parsePublish(items: readonly (number | string)[]): Pick<Definition, 'publish' | 'floating'> {
  const texts = items.map(String);
  const publish = texts.filter((text) => !text.includes(':')).map((text) => parsePort(text, '--publish'));
  const floating = texts
    .filter((text) => text.includes(':'))
    .map((text) => parseFloatingPort(text, '--publish'));
  return { publish, ...(floating.length > 0 && { floating: uniqueFloating(floating) }) };
}

function parseSelector(text: string): string {
  const label = text.replace(/^container:/, '');
  if (/^[^\s=]+(=.*)?$/s.test(label)) return label;
  throw invalid(`--selector: ${JSON.stringify(text)} is not a label`, 'write KEY=VALUE, as in role=web');
}

/** Parses "ADDRESS:PORT" or "ADDRESS:PORT/WEIGHT". IPv6 addresses are in brackets. */
function parseBackend(text: string): FixedBackend {
  const [, bracketed, plain, port = '', weight = '1'] =
    /^(?:\[(.+)\]|([^:]+)):(\d+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const address = tryAddress(bracketed ?? plain ?? '');
  const isWellFormed = address !== undefined && (ipFamily(address) === 6) === (bracketed !== undefined);
  if (!isWellFormed)
    throw invalid(
      `--backend: ${JSON.stringify(text)} is not a backend`,
      'write ADDRESS:PORT, as in 192.0.2.10:5432 or [2001:db8::1]:5432',
    );
  if (NO_BACKENDS.some((range) => cidrContains(range, address)))
    throw invalid(
      `--backend: ${address} cannot be a backend`,
      'use the address of a container or of another machine',
    );
  if (Number(weight) > MAX_WEIGHT)
    throw invalid(`--backend: the weight of ${text} is too large`, `use a number from 0 to ${MAX_WEIGHT}`);
  return { address, port: parsePort(port, '--backend'), weight: Number(weight) };
}

/** Returns whole seconds. A number without a unit is seconds too. */
function parseAffinity(text: string): number {
  const seconds = parseDuration(/^\d+$/.test(text) ? `${text}s` : text) ?? NaN;
  if (!Number.isInteger(seconds) || seconds > MAX_AFFINITY_SECONDS)
    throw invalid(`--affinity: ${JSON.stringify(text)} is not a time`, 'write 30s, 10m or 1h; 0 for none');
  return seconds;
}

function parseCheck(text: string, protocol: Protocol): Check {
  const path = /^http(?::(\/[!-~]*))?$/.exec(text);
  if (path !== null && protocol === 'tcp') return `http:${path[1] ?? '/'}` as Check;
  if (text === 'none' || (text === 'tcp' && protocol === 'tcp')) return text;
  const hint =
    protocol === 'tcp' ? 'write tcp, http:/PATH or none' : `services of ${protocol} have only none`;
  throw invalid(`--check: ${JSON.stringify(text)} is not a check`, hint);
}
