/**
 * Connected clusters of a mesh tell each other their hosts and containers, so that these can reach each other. This
 * file defines the two kinds of record for that, "host/NAME" and "container/ADDRESS", and validates received ones.
 * Hosts of all versions must agree on the format. Another cluster is not trusted, so each `read` function checks types
 * and sizes, and copies only the fields that it knows.
 */
import { cidrContains, tryAddress } from '../../base/core/index.ts';
import type { Cidr } from '../../base/core/index.ts';
import { type HostMesh, PUBLIC_KEY } from '../../network/datapath/index.ts';
import {
  canonicalLabels,
  isEndpointIdentity,
  isMeshIdentity,
  NETWORK_LABEL,
  POD_SOURCE,
} from '../../base/identity/index.ts';
import { messageFields } from './member.ts';

/** The prefixes of keys. They are followed by the name of a host, or by the address of a container. */
export const HOST = 'host/';
export const CONTAINER = 'container/';

/**
 * @limit cluster | characters in the record (names, labels and services) of one container in another cluster of a mesh
 * | That container is not reachable from this cluster, and `weir status` warns.
 */
export const MAX_RECORD = 8_192;
const MAX_NAME = 253;
const MAX_PROBLEM = 300;
/** Matches control characters, and lone surrogates, which are not valid in UTF-8. */
const UNPRINTABLE = /[\p{Cc}\p{Cs}]/u;
const NAME = /^[^\s\p{Cc}\p{Cs}\p{Cf}]+$/u;
const TOO_LARGE = `its names and labels have more than ${MAX_RECORD} characters`;
/** The prefixes of the labels that are exchanged: those of containers, of pods, and of networks. */
const KEPT_LABELS = ['container:', `${POD_SOURCE}:`, `${NETWORK_LABEL}=`];

/** The record of a host. A host whose version has no meshes has no key. */
export type HostRecord = HostMesh | { address: string; publicKey?: undefined; problem: string };

/** An address of a container on a mesh network. */
export interface ContainerRecord {
  /** Name of the container's host. */
  node: string;
  name: string;
  aliases?: readonly string[];
  network: string;
  /** Its identity number in its own cluster. */
  identity: number;
  labels: readonly string[];
  /**
   * A number that changes when the container's host reboots. If probes report another number, the container is gone.
   */
  boot?: number;
  /** The services that it declares. declaration.ts checks the content. */
  backend?: unknown;
}

/** A placeholder for a record that is too large for any cluster to accept, and that might not fit into a message. */
export interface OversizedRecord {
  node: string;
  isTooLarge: true;
}

/** A key with its new record, or without one if the record was deleted. */
export type Change = readonly [key: string, record?: unknown];

/** Whether a value is a string of 1 to 253 characters without spaces or invisible characters. */
export function isName(value: unknown): value is string {
  return typeof value === 'string' && value.length <= MAX_NAME && NAME.test(value);
}

/** Returns a text of another cluster as one short line. */
export function toShortLine(text: string): string {
  // The text is copied, because a slice alone would keep the whole string in memory.
  return Buffer.from(text.slice(0, MAX_PROBLEM).replaceAll(/[^ -~]/g, '?')).toString();
}

/** Returns the number of characters in a message. The record must be a checked one, or of this cluster. */
export function recordSize(record: object | undefined): number {
  return record === undefined ? 0 : JSON.stringify(record).length;
}

/**
 * Returns whether a label may be exchanged with other clusters. Of the labels that weir itself sets, only that of a
 * network may.
 */
export function isSharedLabel(label: string): boolean {
  return KEPT_LABELS.some((prefix) => label.startsWith(prefix)) && !UNPRINTABLE.test(label);
}

/** Checks the record of a host. Returns undefined if it is not valid. */
export function readHost(name: string, value: unknown): HostRecord | undefined {
  const { address: text, publicKey, session, problem: said } = messageFields(value);
  const address = isName(text) ? tryAddress(text) : undefined;
  if (!isName(name) || address === undefined) return undefined;
  const problem = typeof said === 'string' ? { problem: toShortLine(said) } : {};
  if (typeof publicKey !== 'string' || !PUBLIC_KEY.test(publicKey) || !isName(session))
    return { address, problem: 'it has no key', ...problem };
  return { address, publicKey, session, ...problem };
}

/** Returns the record with only the labels that another cluster may set, or the reason why it is not valid. */
export function readContainer(
  address: string,
  value: unknown,
  ranges: readonly Cidr[],
): ContainerRecord | string {
  if (
    !isName(address) ||
    tryAddress(address) !== address ||
    !ranges.some((range) => cidrContains(range, address))
  )
    return 'its address is not in the range of that cluster';
  const fields = messageFields(value);
  const { node, name, network, identity, labels: all, isTooLarge } = fields;
  if (isTooLarge === true) return TOO_LARGE;
  const labels = readLabels(all);
  if (!isName(node) || !isName(name) || !isName(network)) return 'a name is not valid';
  if (!isContainerIdentity(identity) || labels === undefined) return 'its identity is not valid';
  const record = { node, name, network, identity, labels, ...readOptionalFields(fields) };
  return recordSize(record) > MAX_RECORD ? TOO_LARGE : record;
}

/**
 * Whether a value is an identity that a cluster may give its own containers: not reserved, and without the index of a
 * cluster.
 */
function isContainerIdentity(value: unknown): value is number {
  return (
    typeof value === 'number' &&
    Number.isInteger(value) &&
    isEndpointIdentity(value) &&
    !isMeshIdentity(value)
  );
}

function readOptionalFields({
  aliases,
  boot,
  backend,
}: Partial<Record<string, unknown>>): Partial<ContainerRecord> {
  return {
    ...(Array.isArray(aliases) && { aliases: aliases.filter(isName) }),
    ...(typeof boot === 'number' && Number.isInteger(boot) && { boot }),
    ...(backend !== undefined && { backend: readBackend(backend) }),
  };
}

/**
 * Copies the known fields of a backend. It keeps only strings, because nested values can overflow the stack. Other
 * values become null, which `readDeclaration` refuses.
 */
function readBackend(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return null;
  const fields = messageFields(value);
  const present = ['ports', 'defined', 'state'].filter((key) => fields[key] !== undefined);
  return Object.fromEntries(
    present.map((key) => [key, typeof fields[key] === 'string' ? fields[key] : null]),
  );
}

function readLabels(value: unknown): string[] | undefined {
  if (!Array.isArray(value)) return undefined;
  try {
    return canonicalLabels(value.filter((label) => typeof label === 'string' && isSharedLabel(label)));
  } catch {
    return undefined;
  }
}
