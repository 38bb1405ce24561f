/**
 * Computes the identity of each container, and writes it to the datapath. The set has the container's labels and the
 * names of all its networks, so it changes whenever the container joins or leaves a network.
 *
 * A container has one endpoint (interface) on each network. These endpoints are the `members` of its sandbox (network
 * namespace), and must all have the same identity, so every change updates all of them. `Owner` is what the datapath
 * gets for an endpoint: its container, identity and flags.
 */
import { UserError } from '../../base/core/index.ts';
import {
  NAME_LABEL,
  networkLabel,
  podIdentityLabels,
  RESERVED,
  SERIES_LABEL,
} from '../../base/identity/index.ts';
import {
  denyLabels,
  imageRuleLabels,
  inspectLabels,
  labelledSecrets,
  onlyLabels,
  rejectsDenied,
  secretLabels,
} from '../../policy/index.ts';
import type { Owner } from '../datapath/index.ts';
import type { Container, EndpointDatapath, IdentitySource, LabelFilter } from './contract.ts';
import { type Endpoint, endpointAddresses, isOnWeirNetwork } from './endpoint.ts';
import type { Network, Networks } from './networks.ts';
import type { DeniedPrivateNames } from './private-names.ts';
import { isOfDocker } from './requests.ts';
import type { EndpointTable } from './table.ts';

/**
 * @limit containers | weir networks of one container | The container cannot join a further network (TOO_MANY_NETWORKS).
 */
const MAX_NETWORKS = 8;

export interface SandboxOptions {
  networks: Networks;
  datapath: EndpointDatapath;
  identities: IdentitySource;
  filter: LabelFilter;
  hasName?: (name: string) => boolean;
  /** Returns the labels that a container with these labels gets for its addresses. Default: none. */
  addressLabels?: (labels: readonly string[], addresses: readonly string[]) => string[];
  /** Returns the labels that a container gets for the rules of its guests. Default: none. */
  guestLabels?: (container: Container) => string[];
  /**
   * Returns the additional identity label of a container for which `weir allow` was used. `keepsFormer` says that the
   * container also keeps its identity without that label, for the connections that were open before.
   */
  allowIn?: (sandbox: string) => { label: string; keepsFormer: boolean } | undefined;
}

function sameOwner(a: Owner | undefined, b: Owner): boolean {
  return a !== undefined && JSON.stringify(a) === JSON.stringify(b);
}

const INIT = { id: RESERVED.init, labels: ['reserved:init'] };

export class Sandboxes {
  readonly #options: SandboxOptions;
  readonly #table: Pick<EndpointTable, 'setContainer'>;
  readonly #privateNames: DeniedPrivateNames;

  constructor(
    options: SandboxOptions,
    table: Pick<EndpointTable, 'setContainer'>,
    privateNames: DeniedPrivateNames,
  ) {
    this.#options = options;
    this.#table = table;
    this.#privateNames = privateNames;
  }

  /**
   * Assigns the same identity to all joined endpoints of one sandbox. While the labels are unknown it is `init`, which
   * the default isolation allows nowhere. Must not run concurrently for one sandbox. If an endpoint fails, the
   * remaining ones are not updated; calling it again completes them.
   */
  async update(members: Endpoint[]): Promise<void> {
    const networks = members.map((member) => this.#options.networks.get(member.networkId));
    const containerLabels = this.#identityLabels(members, networks);
    const labels = containerLabels && [
      ...containerLabels,
      ...(this.#options.addressLabels?.(containerLabels, members.flatMap(endpointAddresses)) ?? []),
    ];
    const ofWeir = networks.filter((_, at) => isOnWeirNetwork(members[at]!));
    // Containers of one network group reach each other without rules. On a network with enable_icc=false they must not,
    // so its group is left out.
    const openGroups = ofWeir.filter((network) => network.isClosed !== true).map((network) => network.group);
    const shared = {
      groups: labels === undefined ? [] : [...new Set(openGroups)].sort((a, b) => a - b),
      noWorld: ofWeir.every((network) => network.internal),
      ...(ofWeir.length > 1 && { isMultihomed: true as const }),
    };
    // A port of a bridge leads only to that bridge, so a container can be on any number of them.
    const noWorld = networks.every((network) => network.internal);
    for (const [at, member] of members.entries()) {
      const fields = member.port ? { groups: [networks[at]!.group], noWorld } : shared;
      await this.#updateOne(member, labels, fields);
    }
  }

  /** Returns undefined while the container or the name of one of its networks is unknown. */
  #identityLabels(members: Endpoint[], networks: Network[]): string[] | undefined {
    const container = members.find((member) => member.container !== undefined)?.container;
    const names = networks.map((network) => network.name).filter((name) => name !== undefined);
    if (container === undefined || names.length < networks.length) return undefined;
    for (const member of members)
      if (member.container === undefined) this.#table.setContainer(member, container);
    const ofNetworks = new Set(names.map(networkLabel));
    return [...this.#labelsOfContainer(container), ...ofNetworks, ...this.#privateNames.labelsOf(container)];
  }

  #labelsOfContainer(container: Container): string[] {
    const { filter, hasName = () => false, guestLabels = () => [] } = this.#options;
    const name = container.hookOf ?? container.name;
    return [
      ...filter.identityLabels(container.labels),
      ...podIdentityLabels(container.pod?.labels ?? {}, hasName),
      ...imageRuleLabels(container.imageRules ?? {}),
      ...guestLabels(container),
      ...secretLabels(labelledSecrets(container.labels)),
      ...inspectLabels(container.labels),
      ...onlyLabels(container.labels),
      ...denyLabels(container.labels),
      ...(container.series !== undefined && hasName(SERIES_LABEL)
        ? [`${SERIES_LABEL}=${container.series}`]
        : []),
      ...(hasName(name) ? [`${NAME_LABEL}=${name}`] : []),
    ];
  }

  async #acquireIdentities(
    { key, sandbox = '' }: Endpoint,
    labels: string[] | undefined,
  ): Promise<{ identity: { id: number; labels: string[] } } & Pick<Owner, 'former'>> {
    if (labels === undefined) return { identity: INIT };
    const { identities, allowIn } = this.#options;
    const allow = allowIn?.(sandbox);
    const former =
      allow?.keepsFormer === true ? await identities.acquire(labels, formerHolder(key)) : undefined;
    const identity = await identities.acquire(allow === undefined ? labels : [...labels, allow.label], key);
    return { identity, ...(former && { former: { identity: former.id, labels: former.labels } }) };
  }

  async #updateOne(
    member: Endpoint,
    labels: string[] | undefined,
    shared: Pick<Owner, 'groups' | 'noWorld' | 'isMultihomed'>,
  ): Promise<void> {
    const { identities, datapath, networks } = this.#options;
    const { identity, ...former } = await this.#acquireIdentities(member, labels);
    const owner: Owner = {
      containerId: member.container?.id ?? '',
      containerName: member.container?.name ?? '',
      identity: identity.id,
      labels: identity.labels,
      ...former,
      ...shared,
      ...(member.audit === true && { audit: true }),
      ...(rejectsDenied(member.container?.labels ?? {}) && { rejectsDenied: true }),
      ...resolverFields(member),
      ...networkFields(networks.get(member.networkId), labels !== undefined),
    };
    if (sameOwner(member.owner, owner)) return;
    await datapath.activateEndpoint(member.key, owner);
    if (labels === undefined) await identities.release(member.key);
    member.owner = owner;
  }
}

function resolverFields(member: Endpoint): Pick<Owner, 'lacksResolver' | 'isPod'> {
  return isOfDocker(member) ? {} : { lacksResolver: true, ...(member.container?.pod && { isPod: true }) };
}

/** Returns the properties that depend only on the endpoint's own network. */
function networkFields(network: Network, isKnown: boolean): Pick<Owner, 'network' | 'isRouted'> {
  const { group, isClosed = false, isRouted } = network;
  return { network: isKnown && !isClosed ? group : 0, ...(isRouted === true && { isRouted }) };
}

/**
 * Returns the name under which an endpoint holds its former identity (`Owner.former`). It needs a second name, because
 * the allocator gives each holder only one identity.
 */
export function formerHolder(key: string): string {
  return `${key} former`;
}

/** Returns the sandboxes of the endpoints, without duplicates. */
export function listSandboxes(endpoints: Endpoint[]): Set<string> {
  return new Set(endpoints.map(({ sandbox }) => sandbox).filter((sandbox) => sandbox !== undefined));
}

/**
 * Throws UserError TOO_MANY_NETWORKS if a container with these endpoints cannot join another network.
 * @error TOO_MANY_NETWORKS A container is to join a ninth weir network, but it can be on at most eight. Disconnect it
 * from one of them first.
 */
export function requireSpace(endpoints: readonly Endpoint[]): void {
  if (endpoints.length < MAX_NETWORKS) return;
  throw new UserError('TOO_MANY_NETWORKS', `a container can be on ${MAX_NETWORKS} weir networks at most`, {
    hint: 'disconnect it from one first',
  });
}
