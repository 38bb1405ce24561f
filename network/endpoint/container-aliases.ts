/**
 * Lets a denial of a DNS name hold at the containers that have this name, as by a network alias.
 *
 * The datapath knows a container only by its identity. So the identity gets a label for each denied name or pattern that
 * matches a name of the container, and the denial selects that label. For example, a client has
 * `weir.egress-deny=*.corp.example:22`, and gitea has the alias git.corp.example. gitea then gets the label
 * `weir:alias=*.corp.example`, and the client is denied its port 22. A name that the client itself gives to gitea with
 * `--link` counts too.
 *
 * Docker stores the aliases and links of `docker network connect` only after the endpoint has joined. Such an endpoint is "due"
 * until they are known.
 */
import { Listeners } from '../../base/core/index.ts';
import { ALIAS_LABEL } from '../../base/identity/index.ts';
import { selectsName } from '../../policy/index.ts';
import type { PrivateNames, Runtime } from './contract.ts';
import { type Endpoint, endpointAddresses } from './endpoint.ts';
import type { Networks } from './networks.ts';
import { DeniedPrivateNames, joinedOnly } from './private-names.ts';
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

interface KnownNames {
  /** An endpoint's DNS names in lower case: the container's name, short ID and aliases, also as NAME.NETWORK. */
  names: string[];
  /** Whether a text is one of them, or the full ID, which a link can have. */
  has: (name: string) => boolean;
  network: string;
  isComplete: boolean;
}

export class ContainerAliases {
  /** Called when `retry` has work. */
  readonly onDue = new Listeners();
  readonly #options: AliasOptions;
  readonly #table: Pick<EndpointTable, 'all'>;
  readonly #update: Update;
  /** The due endpoints, with the time since when they are. */
  readonly #due = new Map<Endpoint, number>();
  readonly #private: DeniedPrivateNames;

  constructor(options: AliasOptions, table: Pick<EndpointTable, 'all'>, update: Update) {
    this.#options = options;
    this.#table = table;
    this.#update = update;
    this.#private = new DeniedPrivateNames(options.runtime);
  }

  /** Warnings about entries of `weir.egress-deny` that miss a name. */
  get warnings(): string[] {
    return this.#private.warnings((target) => this.#table.all().some((each) => this.#read(each).has(target)));
  }

  /** Returns the alias labels that match a name of the endpoint. They are taken from `labels`, by default all in use. */
  labelsOf(endpoint: Endpoint, labels = this.#options.aliasLabels?.() ?? []): string[] {
    const wanted = labels.filter((label) => label.startsWith(PREFIX));
    if (wanted.length === 0) return [];
    const { names, has, isComplete } = this.#read(endpoint);
    if (!isComplete && !this.#due.has(endpoint)) {
      this.#due.set(endpoint, this.#options.now());
      this.onDue.emit();
    }
    const linked = this.#private.labelsFor(has);
    return wanted.filter(
      (label) =>
        linked.includes(label) || names.some((name) => selectsName(label.slice(PREFIX.length), name)),
    );
  }

  /** Returns an address of each endpoint that has a DNS name, which is in lower case. */
  addressesOf(name: string): { network: string; address: string }[] {
    return this.#table.all().flatMap((endpoint) => {
      const { has, network } = this.#read(endpoint);
      return has(name) ? { network, address: endpointAddresses(endpoint)[0]! } : [];
    });
  }

  privateNamesOf(containerId: string): PrivateNames | undefined {
    return this.#options.runtime.privateNamesOf?.(containerId);
  }

  /** Reads the private names of an endpoint's container. Call it for all restored endpoints before any gets its identity. */
  restore(endpoint: Endpoint): void {
    this.#private.read(endpoint);
  }

  /** Reads the private names of an endpoint's container, and updates the identities of the linked containers. */
  async followLinks(endpoint: Endpoint): Promise<void> {
    if (!this.#private.read(endpoint)) return;
    for (const each of this.#table.all())
      if (this.labelsOf(each).length > 0) await this.#update(each.sandbox);
  }

  /** Updates the identities of the due endpoints. Resolves to the time until the next call, if one is needed. */
  async retry(): Promise<number | undefined> {
    for (const [endpoint] of joinedOnly(this.#due)) {
      if (!this.#read(endpoint).isComplete) continue;
      await this.#update(endpoint.sandbox);
      await this.followLinks(endpoint);
      this.#due.delete(endpoint);
    }
    if (this.#due.size === 0) return undefined;
    const waited = this.#options.now() - Math.max(...this.#due.values());
    return Math.min(Math.max(waited / 10, MIN_PAUSE_MS), MAX_PAUSE_MS);
  }

  #read({ container, networkId: id, state }: Endpoint): KnownNames {
    const network = this.#options.networks.findAny(id)?.name;
    // When the container or the network's name becomes known, the identity is computed again anyway.
    if (container === undefined || network === undefined || state !== 'joined')
      return { names: [], has: () => false, network: '', isComplete: true };
    const aliases = this.#options.runtime.aliasesOf(container.id, { id, name: network });
    const names = [container.name, container.id.slice(0, 12), ...(aliases ?? [])]
      .flatMap((name) => [name, `${name}.${network}`])
      .map((name) => name.toLowerCase());
    const has = (name: string): boolean => name === container.id || names.includes(name);
    return { names, has, network, isComplete: aliases !== undefined };
  }
}
