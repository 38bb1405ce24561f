/**
 * Lets each part of the agent declare its settings once. The flags of `weir agent`, the environment variables, the keys
 * of the configuration file and docs/reference/settings.md are derived from these declarations. This file also has the
 * parsers for common kinds of values, and the settings that all parts share, such as the state folder.
 */
import { isIPv6 } from 'node:net';
import { hostname } from 'node:os';
import { parseAddress, parseCidr, UserError, WeirError } from '../core/index.ts';
import type { SubsystemDefinition } from './subsystem-definition.ts';

/** Length of the IPv6 subnet of a network. */
export const SUBNET_LENGTH6 = 64;

/** Parses the text of a setting. Throws an error that says what is valid. */
export type Reader<T> = (text: string) => T;

export interface Setting<T> {
  /** The value's name in --help. */
  placeholder: string;
  help: string;
  /** The default, as text that `read` parses. A function computes it on this host. */
  fallback: string | (() => string);
  read: Reader<T>;
  /** For a value that can contain credentials: returns it as it may be shown, and says where they belong instead of a flag. */
  credentials?: { hide: (text: string) => string; hint: string };
}

export function setting<T>(
  placeholder: string,
  help: string,
  fallback: Setting<T>['fallback'],
  read: Reader<T>,
): Setting<T> {
  return { placeholder, help, fallback, read };
}

export type SettingTable = Record<string, Setting<unknown>>;
export type ValuesOf<Table extends SettingTable> = { [Name in keyof Table]: ReturnType<Table[Name]['read']> };

/**
 * The settings that one folder of the source declares. A subsystem that lists them in `needs` finds their values in
 * `config`.
 */
export interface Settings<Config = never> extends SubsystemDefinition<{ config: Config }> {
  /** The tables of settings, by their heading in the reference. The keys of a table are those of `Config`. */
  topics: Record<string, SettingTable>;
  /** Throws for values that do not fit together. It may also complete them. */
  check?: (config: Config, readFile: (path: string) => string) => void;
}

export function defineSettings<Config>(
  topics: Settings['topics'],
  check?: Settings<Config>['check'],
): Settings<Config> {
  // provides nothing at run time, where `config` has all settings; being a need only adds these to its type
  return { name: 'settings', needs: [], open: () => ({}) as never, topics, ...(check && { check }) };
}

/**
 * Calls `read`. If it fails, rethrows the error prefixed with `place`, which says where the value was set.
 * @error CONFIG_INVALID A [setting](settings.md) has an invalid value, or weir does not know its name. The message says
 * where it was set.
 */
export function readAt<T>(place: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof WeirError)) throw error;
    const options =
      error.hint === undefined ? { cause: error.cause } : { cause: error.cause, hint: error.hint };
    throw new UserError('CONFIG_INVALID', `${place}: ${error.message}`, options);
  }
}

/** Returns an error about a value. `loadConfig` prefixes the message with where the value was set. */
export function invalid(message: string, hint?: string): UserError {
  return new UserError('CONFIG_INVALID', message, hint === undefined ? {} : { hint });
}

/** Makes a reader return undefined for empty text. The setting is then unset, and weir chooses the value. */
export function optional<T>(read: Reader<T>): Reader<T | undefined> {
  return (text) => (text === '' ? undefined : read(text));
}

export function oneOf<const T extends string>(...values: T[]): Reader<T> {
  return (text) => {
    const found = values.find((value) => value === text);
    if (found === undefined) throw invalid(`"${text}" is not one of ${values.join(', ')}`);
    return found;
  };
}

/** Parses a comma-separated list. Empty text is an empty list. */
export function listOf<T>(read: Reader<T>): Reader<T[]> {
  return (text) => (text === '' ? [] : text.split(',').map((item) => read(item.trim())));
}

export function integerIn(least: number, most: number): Reader<number> {
  return (text) => {
    const value = /^\d{1,9}$/.test(text) ? Number(text) : Number.NaN;
    if (!(value >= least && value <= most))
      throw invalid(`"${text}" is not a number from ${least} to ${most}`);
    return value;
  };
}

export const cidr: Reader<string> = (text) => parseCidr(text).text;

export const cidr4: Reader<string> = (text) => {
  const parsed = parseCidr(text);
  if (parsed.family !== 4) throw invalid(`"${text}" is not an IPv4 prefix`);
  return parsed.text;
};

/** Accepts IPv6 prefixes with space for at least one subnet. */
export const cidr6: Reader<string> = (text) => {
  const parsed = parseCidr(text);
  if (parsed.family !== 6) throw invalid(`"${text}" is not an IPv6 prefix`);
  if (parsed.length > SUBNET_LENGTH6)
    throw invalid(`"${text}" has no space for a network of /${SUBNET_LENGTH6}`, 'a /48 is usual');
  return parsed.text;
};

export const address: Reader<string> = parseAddress;

export const directory: Reader<string> = (text) => {
  if (!text.startsWith('/') || text.includes('\0')) throw invalid(`"${text}" is not an absolute path`);
  return text === '/' ? text : text.replace(/\/+$/, '');
};

/** Accepts "https://10.0.0.5:2379". */
export const etcdUrl: Reader<string> = (text) => {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const [, port] = /:(\d+)\/?$/.exec(text) ?? [];
  // `URL` leaves out the usual port of a protocol
  if (url !== undefined && /^https?:$/.test(url.protocol) && port !== undefined && url.pathname === '/')
    return `${url.protocol}//${url.hostname}:${port}`;
  throw invalid(`"${text}" is not the URL of an etcd member`, 'write http:// or https://, address and port');
};

/** Reads a name or an address with an optional port. Returns IPv6 addresses in brackets. */
export const hostAndPort: Reader<string> = (text) => {
  const host = isIPv6(text) ? `[${text}]` : text;
  if (/^[\w.:[\]-]+$/.test(host) && URL.canParse(`https://${host}`)) return host;
  throw invalid(
    `"${text}" is not a host`,
    'write a name or an address, such as 192.0.2.7 or [2001:db8::7]:2481',
  );
};

export interface ListenAddress {
  /** Undefined for all addresses. */
  host: string | undefined;
  port: number;
}

/** Reads "127.0.0.1:9962", "localhost:9962", "[::1]:9962" or ":9962". */
export const listenAddress: Reader<ListenAddress> = (text) => {
  const [, host, port] = /^(\[[^\]]+\]|[^:]*):(\d+)$/.exec(text) ?? [];
  if (host === undefined || port === undefined)
    throw invalid(
      `"${text}" is not an address with a port`,
      'write 127.0.0.1:9962, [::1]:9962, or :9962 for all addresses',
    );
  const literal = host === 'localhost' ? '127.0.0.1' : host.replace(/^\[|\]$/g, '');
  return { host: literal === '' ? undefined : parseAddress(literal), port: integerIn(1, 65_535)(port) };
};

/** sockaddr_un has 108 bytes for the path, including the terminating zero. */
const SOCKET_PATH_BYTES = 107;

export const socketPath: Reader<string> = (text) => {
  const path = directory(text.replace(/^unix:\/\//, ''));
  if (Buffer.byteLength(path) > SOCKET_PATH_BYTES) {
    throw invalid(`"${path}" is too long for a socket: ${SOCKET_PATH_BYTES} bytes at most`);
  }
  return path;
};

export const nodeName: Reader<string> = (text) => {
  if (/^[A-Za-z0-9](?:[-._A-Za-z0-9]{0,61}[A-Za-z0-9])?$/.test(text)) return text;
  throw invalid(`"${text}" is not a node name: use at most 63 letters and digits, with - . _ between them`);
};

/** Converts a host name to a valid node name. Linux allows 64 characters of any kind. */
export function toNodeName(hostName: string): string {
  const kept = hostName.replace(/[^-._A-Za-z0-9]+/g, '-').slice(0, 63);
  return kept.replace(/^[-._]+|[-._]+$/g, '') || 'host';
}

export const interfaceName: Reader<string> = (text) => {
  if (/^[^\s/:]{1,15}$/.test(text) && text !== '.' && text !== '..') return text;
  throw invalid(`"${text}" is not the name of a network device`);
};

export interface PortRange {
  first: number;
  last: number;
}

export const portRange: Reader<PortRange> = (text) => {
  const [, first, last] = /^(\d{1,5})-(\d{1,5})$/.exec(text) ?? [];
  const range = { first: Number(first), last: Number(last) };
  if (range.first >= 1024 && range.first <= range.last && range.last <= 65_535) return range;
  throw invalid(`"${text}" is not a port range`, 'write first-last within 1024-65535');
};

const HOST = {
  nodeName: setting(
    '<name>',
    'name of this host in flows, in rules and in a cluster',
    () => toNodeName(hostname()),
    nodeName,
  ),
  nodeAddress: setting(
    '<ip>',
    'address at which other hosts reach this one (default: that of the uplink)',
    '',
    optional(address),
  ),
  stateDir: setting('<path>', 'folder for state that is kept across reboots', '/var/lib/weir', directory),
  runDir: setting(
    '<path>',
    'folder for the API socket and state that is not kept across reboots',
    '/run/weir',
    directory,
  ),
  logLevel: setting(
    '<level>',
    'level of the log: debug, info, warn or error',
    'info',
    oneOf('debug', 'info', 'warn', 'error'),
  ),
  logFormat: setting('<format>', 'format of the log: text or json', 'text', oneOf('text', 'json')),
};

/** The settings that every subsystem has. */
export interface HostConfig extends ValuesOf<typeof HOST> {}

export const hostSettings = defineSettings<HostConfig>(
  { 'This host, its folders and the log': HOST },
  ({ runDir }) => {
    readAt('--run-dir', () => socketPath(apiSocket({ runDir })));
  },
);

export function apiSocket({ runDir }: Pick<HostConfig, 'runDir'>): string {
  return `${runDir}/weir.sock`;
}
