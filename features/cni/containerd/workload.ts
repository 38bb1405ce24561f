/**
 * When `ctr` or nerdctl starts a container, its CNI call has an ID, but not the container's name, labels and DNS flags.
 * weir needs those to apply rules and resolve names. This file reads them from containerd, and returns them as a
 * `Workload`, the description of a container that is the same for all runtimes.
 *
 * containerd merges an image's labels into the container's own. They are separated again here, because an image must
 * not grant itself access with weir's labels, or choose its DNS name with nerdctl's.
 */
import { UserError } from '../../../base/core/index.ts';
import { countedLabels, needsImage, ownKeys } from '../../../network/endpoint/index.ts';
import type { ImageLabelsMode, Labels } from '../../../network/endpoint/index.ts';
import { type DnsSettings, hashValue, type Workload } from '../attachments/contract.ts';
import { type CniRequest, readSearchDomain } from '../protocol/cni-request.ts';
import { Field } from '../protocol/fields.ts';
import { type Found, inheritedLabels } from './image.ts';
import type { Containerd } from './messages.ts';

/** The form of containerd's namespaces and IDs. */
const IDENTIFIER = /^(?=.{1,76}$)[A-Za-z0-9]+([._-][A-Za-z0-9]+)*$/;
const RANDOM_ID = /^[0-9a-f]{64}$/;
export const NAMESPACE_LABEL = 'containerd.namespace';
export const NERDCTL = 'nerdctl/';
/** The labels in which the runtimes keep their state. */
const BOOKKEEPING = /^(nerdctl\/|containerd\.io\/|io\.(cri-)?containerd\.)/;

/** Resolves to undefined if containerd has no such container. */
export async function workloadOfContainerd(
  containerd: Containerd,
  request: CniRequest,
  mode: ImageLabelsMode,
): Promise<Workload | undefined> {
  const found = await find(containerd, request.containerId);
  if (found === undefined) return undefined;
  const { namespace, container } = found;
  const own = await ownLabels(containerd, found, request, mode);
  // `countedLabels` keeps the labels that weir uses, which depends on `mode`, the setting `image-labels`.
  const counted = countedLabels(withoutBookkeeping(container.labels), Object.keys(own), mode);
  const labels: Labels = { ...counted.labels, [NAMESPACE_LABEL]: namespace };
  const name = own[`${NERDCTL}name`] || container.id;
  const names = [own[`${NERDCTL}hostname`], labels['com.docker.compose.service']];
  const networks = new Set([request.network, ...jsonIn(own, 'networks').texts()]);
  return {
    runtime: 'containerd',
    container: { ...counted, id: workloadId(found), name, labels, networks: [...networks] },
    aliases: [...new Set([...request.aliases, ...names.flatMap((each) => each || [])])],
    dns: readDns(jsonIn(own, 'dns'), request.dns),
  };
}

/** Finds the container of a call. Its ID is NAMESPACE-ID, and both parts can contain dashes, so every split is tried. */
async function find(containerd: Containerd, full: string): Promise<Found | undefined> {
  const lookups = [...full.matchAll(/-/g)].map(async ({ index }): Promise<Found[]> => {
    const [namespace, id] = [full.slice(0, index), full.slice(index + 1)];
    if (!IDENTIFIER.test(namespace) || !IDENTIFIER.test(id)) return [];
    const container = await containerd.container(namespace, id);
    return container === undefined ? [] : [{ namespace, container }];
  });
  const found = (await Promise.all(lookups)).flat();
  if (found.length <= 1) return found[0];
  const names = found.map(({ namespace, container }) => `${container.id} in namespace ${namespace}`);
  throw new UserError('LABELS_UNKNOWN', `container ${full} can be ${names.join(' or ')}`, {
    hint: 'give one of them another name',
  });
}

/** Returns an ID that is unique, even in its first digits. A user of `ctr` chooses the container's ID, and can reuse it. */
export function workloadId({ namespace, container: { id, createdAt } }: Found): string {
  return RANDOM_ID.test(id) ? id : hashValue([namespace, id, createdAt.seconds, createdAt.nanos]);
}

/**
 * Returns the labels that do not come from the image. If the origin of no label matters under `mode` (the setting
 * `image-labels`), it does not read the image, and returns all labels.
 */
async function ownLabels(
  containerd: Containerd,
  found: Found,
  { args }: CniRequest,
  mode: ImageLabelsMode,
): Promise<Labels> {
  const { labels, image } = found.container;
  // Labels such as `nerdctl/name` decide the DNS names. nerdctl overwrites them, but `ctr` passes on those of an image,
  // so they must be checked unless nerdctl is the caller. This argument identifies nerdctl.
  const isNerdctl = args.has('NERDCTL_CNI_DHCP_HOSTNAME');
  const claimsNerdctl = !isNerdctl && Object.keys(labels).some((key) => key.startsWith(NERDCTL));
  if (!claimsNerdctl && !needsImage(withoutBookkeeping(labels), mode)) return labels;
  const digest = isNerdctl ? labels[`${NERDCTL}image-digest`] : undefined;
  const inherited = await inheritedLabels(containerd, found, digest);
  if (inherited === undefined)
    throw new UserError(
      'LABELS_UNKNOWN',
      `image ${image} was removed or replaced before the container's first start`,
      {
        hint: 'its labels cannot be separated from those of the container: create the container again',
      },
    );
  const own = ownKeys(labels, inherited);
  return Object.fromEntries(Object.entries(labels).filter(([key]) => own.includes(key)));
}

function withoutBookkeeping(labels: Labels): Labels {
  return Object.fromEntries(Object.entries(labels).filter(([key]) => !BOOKKEEPING.test(key)));
}

/** Parses the JSON in the label `nerdctl/NAME`. The result is empty if the label is missing. */
export function jsonIn(labels: Labels, name: string): Field {
  return new Field(JSON.parse(labels[NERDCTL + name] ?? 'null'), `label ${NERDCTL}${name}`);
}

/** `--dns` and `--dns-search` take precedence over the configuration. */
function readDns(flags: Field, configured: DnsSettings): DnsSettings {
  const [servers, searches] = [flags.get('DNSServers').list(), flags.get('DNSSearchDomains').list()];
  return {
    servers: servers.length > 0 ? servers.map((server) => server.address()) : configured.servers,
    searches: searches.length > 0 ? searches.map(readSearchDomain) : configured.searches,
  };
}
