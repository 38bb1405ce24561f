/**
 * Docker does not report the ports that a network plugin publishes, so `docker ps` and `docker port` show none for
 * containers on weir's networks. weir therefore offers a proxy of Docker's API (proxy.ts). This file handles the two
 * calls that report ports: the list of containers, and the inspection of one. It sends each call to dockerd, and adds
 * weir's ports to the response. It also applies the list's filters `publish` and `expose`, which depend on the ports.
 *
 * A port is "exposed" if the container declares it (`EXPOSE`), and "published" if it has a port on the host (`-p`).
 */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { http } from '../../base/core/index.ts';
import { withinMs } from '../client/time-limit.ts';
import { type Answer, endToEnd, type RequestHead } from './head.ts';
import { randomUUID } from 'node:crypto';
import type { PublishedPort } from '../../network/datapath/index.ts';

const OK = 200;
/** The path of a list, or of an inspection. The names of links contain a slash. */
const CALL = /^(\/(?:v[\d.]+\/)?containers\/([^?]+\/)?json)(?:\?(.*))?$/;
/** Time that a list waits for the exposed ports of containers. dockerd does not inspect a container while it is locked. */
const INSPECT_MS = 2_000;
const PARALLEL_INSPECTIONS = 16;
/** The prefix of the strings that replace long integers during parsing. */
const MARK = randomUUID();
const LONG = /(?<=[:,[])-?\d{16,}(?=[,}\]])/;
const STRING_OR_LONG = new RegExp(String.raw`"[^"\\]*(?:\\.[^"\\]*)*"|${LONG.source}`, 'g');
const MARKED = new RegExp(String.raw`"${MARK}(-?\d+)"`, 'g');

export interface ContainersOptions {
  /** Path of dockerd's socket. */
  dockerSocket: string;
  /** Returns the endpoints that can have ports: those of networks that are not internal. `key` is Docker's endpoint id. */
  endpoints: () => readonly { key: string; ports: readonly Binding[] }[];
}

type Networks = Record<string, { EndpointID?: string } | null> | null;

interface Listed {
  Id: string;
  Ports?: ListedPort[] | null;
  NetworkSettings?: { Networks?: Networks } | null;
}

interface Inspected {
  Config?: { ExposedPorts?: Record<string, unknown> | null } | null;
  NetworkSettings?: { Networks?: Networks; Ports?: PortMap | null } | null;
}

/** Published ports by endpoint id. */
type Bindings = ReadonlyMap<string, readonly Binding[]>;

/** Returns the ids of the container's endpoints that can have ports. */
function endpointIds({ NetworkSettings }: Listed | Inspected, bindings: Bindings): string[] {
  const ids = Object.values(NetworkSettings?.Networks ?? {}).map((network) => network?.EndpointID ?? '');
  return ids.filter((id) => bindings.has(id));
}

function exposedPorts({ Config }: Inspected): string[] {
  return Object.keys(Config?.ExposedPorts ?? {});
}

export class Containers {
  readonly #options: ContainersOptions;
  readonly #calls = new http.Agent({ keepAlive: true, maxFreeSockets: 4 });
  readonly #inspections = new http.Agent({ maxSockets: PARALLEL_INSPECTIONS });
  /**
   * The exposed ports of containers, by the id of their first endpoint. Docker's list does not contain them. The value
   * is a promise while the inspection that finds them runs.
   */
  readonly #exposed = new Map<string, string[] | Promise<void>>();

  constructor(options: ContainersOptions) {
    this.#options = options;
  }

  /** Answers a list or an inspection. Returns undefined for any other call. Rejects if dockerd does not answer. */
  answer({ method, target, headers }: RequestHead): Promise<Answer> | undefined {
    const [, path, name, query = ''] = CALL.exec(target) ?? [];
    if (method !== 'GET' || path === undefined) return undefined;
    return name === undefined ? this.#list(path, query, headers) : this.#inspect(target, headers);
  }

  /** Closes the connections to dockerd. */
  close(): void {
    this.#calls.destroy();
    this.#inspections.destroy();
  }

  async #inspect(target: string, headers: string[]): Promise<Answer> {
    const answer = await this.#get(target, headers);
    if (answer.status !== OK) return answer;
    const container = parseJson(answer.body) as Inspected;
    const bindings = this.#bindings();
    const own = endpointIds(container, bindings);
    const { NetworkSettings: settings } = container;
    if (own.length === 0 || !settings) return answer;
    const published = own.flatMap((id) => bindings.get(id) ?? []);
    settings.Ports = withPorts(settings.Ports ?? {}, exposedPorts(container), published);
    return { ...answer, body: printJson(container) };
  }

  async #list(path: string, query: string, headers: string[]): Promise<Answer> {
    const filter = takePortFilter(query);
    const answer = await this.#get(query === '' ? path : `${path}?${filter?.query ?? query}`, headers);
    if (answer.status !== OK) return answer;
    const containers = parseJson(answer.body) as Listed[];
    const isChanged = await this.#addPorts(containers, headers);
    if (!isChanged && filter === undefined) return answer;
    return { ...answer, body: printJson(filter?.apply(containers) ?? containers) };
  }

  /** Adds weir's ports to the listed containers. Resolves to whether any of them is on a weir network. */
  async #addPorts(containers: Listed[], headers: string[]): Promise<boolean> {
    const bindings = this.#bindings();
    for (const key of this.#exposed.keys()) if (!bindings.has(key)) this.#exposed.delete(key);
    const members = containers.flatMap((container) => {
      const own = endpointIds(container, bindings);
      return own[0] === undefined ? [] : [{ container, own, key: own[0] }];
    });
    const waiting = members.flatMap(
      ({ key, container }) => this.#fetchExposedPorts(key, container.Id, headers) ?? [],
    );
    if (waiting.length > 0)
      await withinMs(INSPECT_MS, (signal) => Promise.race([Promise.all(waiting), once(signal, 'abort')]));
    for (const { container, own, key } of members) {
      const exposed = this.#exposed.get(key);
      const published = own.flatMap((id) => bindings.get(id) ?? []);
      const known = toPortMap(container.Ports ?? []);
      container.Ports = toPortList(withPorts(known, Array.isArray(exposed) ? exposed : [], published));
    }
    return members.length > 0;
  }

  /** Requests the exposed ports of a container once. Returns undefined if they are known. Never rejects. */
  #fetchExposedPorts(key: string, containerId: string, headers: string[]): Promise<void> | undefined {
    const known = this.#exposed.get(key);
    if (known !== undefined) return Array.isArray(known) ? undefined : known;
    const learning = this.#get(`/containers/${containerId}/json`, headers, this.#inspections)
      .then(({ status, body }) => {
        if (status === OK) this.#exposed.set(key, exposedPorts(parseJson(body) as Inspected));
        else this.#exposed.delete(key);
      })
      .catch(() => void this.#exposed.delete(key));
    this.#exposed.set(key, learning);
    return learning;
  }

  #bindings(): Bindings {
    return new Map(this.#options.endpoints().map(({ key, ports }) => [key, ports]));
  }

  #get(path: string, given: string[], agent = this.#calls): Promise<Answer> {
    const hasHost = given.some((name, at) => at % 2 === 0 && name.toLowerCase() === 'host');
    const headers = [...endToEnd(given), ...(hasHost ? [] : ['Host', 'docker'])];
    return new Promise((resolve, reject) => {
      const collect = (response: IncomingMessage): void => {
        const chunks: Buffer[] = [];
        const { statusCode: status = 0, rawHeaders } = response;
        response.on('data', (chunk: Buffer) => chunks.push(chunk)).on('error', reject);
        response.on('end', () => resolve({ status, headers: rawHeaders, body: Buffer.concat(chunks) }));
      };
      http.get({ socketPath: this.#options.dockerSocket, path, headers, agent }, collect).on('error', reject);
    });
  }
}

// The next two functions parse and print Docker's JSON without rounding its 64-bit integers, such as the limits of
// `--ulimit`.

/** Parses JSON. Long integers become marked strings, which `printJson` converts back. */
export function parseJson(body: Buffer): unknown {
  const text = body.toString();
  if (!/\d{16}[,}\]]/.test(text)) return JSON.parse(text);
  return JSON.parse(
    text.replace(STRING_OR_LONG, (token) => (token[0] === '"' ? token : `"${MARK}${token}"`)),
  );
}

export function printJson(value: unknown): Buffer {
  return Buffer.from(`${JSON.stringify(value).replace(MARKED, '$1')}\n`);
}

export interface PortFilter {
  /** The query for dockerd: without these filters, and without the limit, which applies after them. */
  query: string;
  apply<T extends { Ports?: ListedPort[] | null }>(containers: T[]): T[];
}

interface Range {
  first: number;
  last: number;
  protocol: string;
}

/** Parses "80", "53/udp" or "8000-8080/tcp". */
function parseRange(text: unknown): Range | undefined {
  const match = typeof text === 'string' ? /^(\d+)(?:-(\d+))?(?:\/([^:/]*))?$/.exec(text) : null;
  if (match === null) return undefined;
  const [, first, last = first, protocol] = match;
  const range = { first: Number(first), last: Number(last), protocol: protocol || 'tcp' };
  return range.first <= range.last && range.last <= 0xffff ? range : undefined;
}

/**
 * Parses the values of a filter, which clients send as a list or as the keys of an object. Returns undefined if one is
 * invalid.
 */
function parseRanges(values: unknown): Range[] | undefined {
  if (values === undefined || values === null) return [];
  if (typeof values !== 'object') return undefined;
  const ranges = (Array.isArray(values) ? values : Object.keys(values)).map(parseRange);
  return ranges.every((range) => range !== undefined) ? ranges : undefined;
}

function parseFilters(query: URLSearchParams): Record<string, unknown> {
  try {
    return Object(JSON.parse(query.get('filters') ?? '{}')) as Record<string, unknown>;
  } catch {
    return {};
  }
}

function includes(ranges: readonly Range[], port: number, type: string): boolean {
  return ranges.some(({ first, last, protocol }) => protocol === type && port >= first && port <= last);
}

/**
 * Takes the filters `publish` and `expose` out of the query of a container list, so that weir can apply them: dockerd
 * lacks the ports. Returns undefined if the query has neither filter, or is invalid. dockerd then gets it unchanged,
 * and reports errors.
 */
export function takePortFilter(text: string): PortFilter | undefined {
  const query = new URLSearchParams(text);
  const { publish, expose, ...others } = parseFilters(query);
  const [published, exposed] = [parseRanges(publish), parseRanges(expose)];
  const limit = Number(query.get('limit'));
  if (published === undefined || exposed === undefined || !Number.isInteger(limit)) return undefined;
  if (published.length + exposed.length === 0) return undefined;
  query.set('filters', JSON.stringify(others));
  query.delete('limit');
  // as in dockerd, one match of either filter is enough
  const matches = ({ PrivatePort, PublicPort = 0, Type }: ListedPort): boolean =>
    includes(published, PublicPort, Type) || includes(exposed, PrivatePort, Type);
  return {
    query: query.toString(),
    apply: (containers) =>
      containers.filter(({ Ports }) => Ports?.some(matches)).slice(0, limit > 0 ? limit : undefined),
  };
}

// The rest of this file converts ports to the two formats of Docker's API, with the values and the order that Docker's
// bridge driver gives them.

/** A port in a list of containers. A port that is only exposed has no `IP` and no `PublicPort`. */
export interface ListedPort {
  IP?: string;
  PrivatePort: number;
  PublicPort?: number;
  Type: string;
}

/** The ports in an inspection, by names such as "80/tcp". A port that is only exposed has the value null. */
export type PortMap = Record<string, { HostIp: string; HostPort: string }[] | null>;

export type Binding = Pick<PublishedPort, 'protocol' | 'hostAddress' | 'hostPort' | 'port'>;

/** Adds exposed and published ports to those that Docker reports for networks of other drivers. */
export function withPorts(known: PortMap, exposed: readonly string[], bindings: readonly Binding[]): PortMap {
  const names = exposed.map((name) => (name.includes('/') ? name : `${name}/tcp`));
  const ports: PortMap = { ...Object.fromEntries(names.map((name) => [name, null])), ...known };
  const ipv4First = bindings.toSorted((a, b) => +a.hostAddress.includes(':') - +b.hostAddress.includes(':'));
  for (const { port, protocol, hostAddress: HostIp, hostPort } of ipv4First) {
    const HostPort = String(hostPort);
    const all = (ports[`${port}/${protocol}`] ??= []);
    if (!all.some((other) => other.HostIp === HostIp && other.HostPort === HostPort))
      all.push({ HostIp, HostPort });
  }
  return Object.fromEntries(Object.entries(ports).sort(([a], [b]) => (a < b ? -1 : 1)));
}

export function toPortList(ports: PortMap): ListedPort[] {
  return Object.entries(ports).flatMap(([name, bindings]): ListedPort[] => {
    const [port, Type = 'tcp'] = name.split('/');
    const PrivatePort = Number(port);
    // Docker accepts any text as an exposed port, and its clients fail on a list with an invalid one
    if (!/^\d{1,5}$/.test(port ?? '') || PrivatePort > 0xffff) return [];
    if (bindings === null || bindings.length === 0) return [{ PrivatePort, Type }];
    return bindings.map(({ HostIp, HostPort }) => ({ IP: HostIp, PrivatePort, PublicPort: +HostPort, Type }));
  });
}

export function toPortMap(ports: readonly ListedPort[]): PortMap {
  const map: PortMap = {};
  for (const { IP: HostIp = '', PrivatePort, PublicPort, Type } of ports) {
    const name = `${PrivatePort}/${Type}`;
    if (PublicPort === undefined) map[name] ??= null;
    else (map[name] ??= []).push({ HostIp, HostPort: String(PublicPort) });
  }
  return map;
}
