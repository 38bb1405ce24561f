/**
 * Lets a denial of a DNS name hold at the containers that have this name, as by a network alias.
 *
 * The datapath knows a container only by its identity. So the identity gets a label for each denied name or pattern that
 * matches a name of the container, and the denial selects that label. For example, a client has
 * `weir.egress-deny=*.corp.example:22`, and gitea has the alias git.corp.example. gitea then gets the label
 * `weir:alias=*.corp.example`, and the client is denied its port 22. A name that the client itself gives to gitea with
 * `--link` counts too.
 *
 * Docker stores the aliases of `docker network connect` only after the endpoint has joined. Such an endpoint is "due"
 * until they are known.
 */
import { Listeners } from '../../base/core/index.ts';
import { ALIAS_LABEL } from '../../base/identity/index.ts';
import { DENY_KEY, missedHosts, selectsName } from '../../policy/index.ts';
import type { PrivateNames, Runtime } from './contract.ts';
import { type Endpoint, endpointAddresses } from './endpoint.ts';
import type { Networks } from './networks.ts';
import type { EndpointTable } from './table.ts';

const PREFIX = `${ALIAS_LABEL}=`;
/**
 * The pause between two attempts to read aliases is a tenth of the wait so far, within these limits. A denial misses the
 * aliases meanwhile, but Docker never stores those of some endpoints, such as one on docker_gwbridge.
 */
const [MIN_PAUSE_MS, MAX_PAUSE_MS] = [10, 60_000];

export interface AliasOptions {
  runtime: Pick<Runtime, 'aliasesOf' | 'privateNamesOf'>;
  networks: Pick<Networks, 'findAny'>;
  /** Returns the labels `weir:alias=NAME` that rules need. Default: none. */
  aliasLabels?: (() => readonly string[]) | undefined;
  now: () => number;
}

/** Computes the identity of the container in a sandbox again. */
type Update = (sandbox: string | undefined) => Promise<void>;

export class ContainerAliases {
  /** Called when `retry` has work. */
  readonly onDue = new Listeners();
  readonly #options: AliasOptions;
  readonly #table: Pick<EndpointTable, 'all'>;
  readonly #update: Update;
  /** The due endpoints, with the time since when they are. */
  readonly #due = new Map<Endpoint, number>();
  /** The private names of the containers with `weir.egress-deny`, for those that have any. */
  readonly #private = new Map<Endpoint, PrivateNames>();

  constructor(options: AliasOptions, table: Pick<EndpointTable, 'all'>, update: Update) {
    this.#options = options;
    this.#table = table;
    this.#update = update;
  }

  /** Warnings about entries of `weir.egress-deny` that miss a name. */
  get warnings(): string[] {
    const warnings = joinedOnly(this.#private).flatMap(([{ container }, { hosts }]) =>
      missedHosts(container?.labels[DENY_KEY] ?? '', hosts).map((text) => `${container?.name}: ${text}`),
    );
    return [...new Set(warnings)];
  }

  /** Returns the alias labels that match a name of the endpoint. They are taken from `labels`, by default all in use. */
  labelsOf(endpoint: Endpoint, labels = this.#options.aliasLabels?.() ?? []): string[] {
    const wanted = labels.filter((label) => label.startsWith(PREFIX));
    if (wanted.length === 0) return [];
    const { names: own, isComplete } = this.#read(endpoint);
    if (isComplete) this.#due.delete(endpoint);
    else if (!this.#due.has(endpoint)) {
      this.#due.set(endpoint, this.#options.now());
      this.onDue.emit();
    }
    const links = joinedOnly(this.#private).flatMap(([, each]) => each.links);
    const linked = links.filter(({ target }) => own.includes(target.toLowerCase()));
    const names = [...own, ...linked.map(({ alias }) => alias.toLowerCase())];
    return wanted.filter((label) => names.some((name) => selectsName(label.slice(PREFIX.length), name)));
  }

  /** Returns an address of each endpoint that has a DNS name, which is in lower case. */
  addressesOf(name: string): { network: string; address: string }[] {
    return this.#table.all().flatMap((endpoint) => {
      const { names, network = '' } = this.#read(endpoint);
      return names.includes(name) ? { network, address: endpointAddresses(endpoint)[0]! } : [];
    });
  }

  /** Reads the private names of an endpoint's container, and returns its links. */
  notePrivateNames(endpoint: Endpoint): PrivateNames['links'] {
    const { container } = endpoint;
    if (container?.labels[DENY_KEY] === undefined) return [];
    const names = this.#options.runtime.privateNamesOf?.(container.id);
    if (names === undefined || names.links.length + names.hosts.length === 0) return [];
    this.#private.set(endpoint, names);
    return names.links;
  }

  /** Does the same, and updates the identities of the linked containers. */
  async followLinks(endpoint: Endpoint): Promise<void> {
    if (this.notePrivateNames(endpoint).length === 0) return;
    for (const each of this.#table.all())
      if (this.labelsOf(each).length > 0) await this.#update(each.sandbox);
  }

  /** Updates the identities of the due endpoints. Resolves to the time until the next call, if one is needed. */
  async retry(): Promise<number | undefined> {
    for (const [{ sandbox }] of joinedOnly(this.#due)) await this.#update(sandbox);
    if (this.#due.size === 0) return undefined;
    const waited = this.#options.now() - Math.max(...this.#due.values());
    return Math.min(Math.max(waited / 10, MIN_PAUSE_MS), MAX_PAUSE_MS);
  }

  /** Returns the DNS names of an endpoint in lower case: the container's name, short ID and aliases, also as NAME.NETWORK. */
  #read({ container, networkId: id, state }: Endpoint): {
    names: string[];
    network?: string;
    isComplete: boolean;
  } {
    const network = this.#options.networks.findAny(id)?.name;
    // When the container or the network's name becomes known, the identity is computed again anyway.
    if (container === undefined || network === undefined || state !== 'joined')
      return { names: [], isComplete: true };
    const aliases = this.#options.runtime.aliasesOf(container.id, { id, name: network });
    const names = [container.name, container.id.slice(0, 12), ...(aliases ?? [])]
      .flatMap((name) => [name, `${name}.${network}`])
      .map((name) => name.toLowerCase());
    return { names, network, isComplete: aliases !== undefined };
  }
}

/** Deletes the endpoints that have left their containers, and returns the other entries. */
function joinedOnly<Value>(map: Map<Endpoint, Value>): [Endpoint, Value][] {
  for (const endpoint of map.keys()) if (endpoint.state !== 'joined') map.delete(endpoint);
  return [...map];
}
