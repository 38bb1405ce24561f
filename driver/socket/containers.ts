/** Answers the two calls that report ports: the list of containers, and the inspection of one. */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { http } from '../../base/core/index.ts';
import { withinMs } from '../client/time-limit.ts';
import { type Answer, endToEnd, type RequestHead } from './head.ts';
import { parseJson, printJson } from './json.ts';
import { takePortFilter } from './port-filter.ts';
import { type Binding, type ListedPort, toPortList, toPortMap, type PortMap, withPorts } from './ports.ts';

const OK = 200;
/** The path of a list, or of an inspection. The names of links contain a slash. */
const CALL = /^(\/(?:v[\d.]+\/)?containers\/([^?]+\/)?json)(?:\?(.*))?$/;
/** Time that a list waits for the exposed ports of containers. dockerd does not inspect a container while it is locked. */
const INSPECT_MS = 2_000;
const PARALLEL_INSPECTIONS = 16;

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
  /** The exposed ports of containers, by the id of their first endpoint. Docker's list does not contain them. */
  readonly #exposed = new Map<string, string[] | Promise<void>>();

  constructor(options: ContainersOptions) {
    this.#options = options;
  }

  /** Returns undefined if the request is another call. Rejects if dockerd does not answer. */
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

  /** Returns whether any of the containers is on a weir network. */
  async #addPorts(containers: Listed[], headers: string[]): Promise<boolean> {
    const bindings = this.#bindings();
    for (const key of this.#exposed.keys()) if (!bindings.has(key)) this.#exposed.delete(key);
    const members = containers.flatMap((container) => {
      const own = endpointIds(container, bindings);
      return own[0] === undefined ? [] : [{ container, own, key: own[0] }];
    });
    const waiting = members.flatMap(({ key, container }) => this.#learn(key, container.Id, headers) ?? []);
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
  #learn(key: string, containerId: string, headers: string[]): Promise<void> | undefined {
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
