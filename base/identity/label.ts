/**
 * Parses and formats the labels by which weir's rules select containers. All containers with the same set of these
 * labels share an identity, so a set needs one canonical form. As in Cilium, a label has a source, which says where it
 * comes from: the Docker label `role=web` becomes `container:role=web`, and weir itself adds labels such as
 * `weir:network=shop`.
 */
// past the index: the web page loads this file
import { UserError } from '../core/errors.ts';

/** A label. As text: `source:key=value`, or `source:key` if the value is empty. Keys may contain dots and colons. */
export interface Label {
  source: string;
  key: string;
  value: string;
}

/** Label sources, as in Cilium. In a selector, `any` matches every source. `unspec` means that no source was given. */
const SOURCES: ReadonlySet<string> = new Set([
  'any',
  'cidr',
  'cidrgroup',
  'cni',
  'container',
  'directory',
  'fqdn',
  'k8s',
  'mesos',
  'node',
  'reserved',
  'unspec',
  'weir',
]);

/** Key of the label that weir adds for each weir network of a container. */
export const NETWORK_LABEL = 'weir:network';

/**
 * Key of the label with the name of a container. A container has it only if a rule mentions that name, so that other
 * containers can share an identity.
 */
export const NAME_LABEL = 'weir:name';

/** Key of the label with the name of another cluster. Only containers of that cluster have it. */
export const CLUSTER_LABEL = 'weir:cluster';

const FORBIDDEN_IN_KEY = /[=\s\p{Cc}]/u;

/**
 * Parses `source:key=value`. A prefix that is not a known source is part of the key: `team:web=1` has the key `team:web`.
 * Without a source the label gets `defaultSource`. Throws LABEL_INVALID.
 * @error LABEL_INVALID A label does not have the form `key=value` or `source:key=value`, as in `role=web` and
 * `container:role=web`. With Podman, the code can also mean that a rule has not reached weir as it was written.
 * Quadlet, Podman's generator of systemd units, cuts a label at its first space: put quotes around the whole
 * `Label="KEY=VALUE"`, and run `systemctl daemon-reload`. A rule in an annotation, or a rule with commas in a network's
 * options, must be written as a label instead.
 */
export function parseLabel(text: string, defaultSource = 'unspec'): Label {
  const equals = text.indexOf('=');
  const name = equals < 0 ? text : text.slice(0, equals);
  const value = equals < 0 ? '' : text.slice(equals + 1);
  const colon = name.indexOf(':');
  const known = colon > 0 && SOURCES.has(name.slice(0, colon));
  const source = known ? name.slice(0, colon) : defaultSource;
  const key = known ? name.slice(colon + 1) : name;
  if (!isLabelKey(key)) {
    throw new UserError('LABEL_INVALID', `${JSON.stringify(text)} is not a valid label`, {
      hint: 'write key=value or source:key=value, the key without spaces',
    });
  }
  return { source, key, value };
}

/** Whether `text` is a known label source. */
export function isLabelSource(text: string): boolean {
  return SOURCES.has(text);
}

/** Whether a key can be part of an identity: not empty, no `=`, no space, no control character. */
export function isLabelKey(key: string): boolean {
  return key !== '' && !FORBIDDEN_IN_KEY.test(key);
}

export function formatLabel(label: Label): string {
  const name = `${label.source}:${label.key}`;
  return label.value === '' ? name : `${name}=${label.value}`;
}

/** Returns the label of the containers on a network. */
export function networkLabel(network: string): string {
  return `${NETWORK_LABEL}=${network}`;
}

/** Returns the name of the other cluster in a container's labels, or undefined for a container of this cluster. */
export function labelledCluster(labels: readonly string[]): string | undefined {
  return labels.find((label) => label.startsWith(`${CLUSTER_LABEL}=`))?.slice(CLUSTER_LABEL.length + 1);
}

/** Returns the labels with their sources, sorted and without duplicates. Throws LABEL_INVALID. */
export function canonicalLabels(labels: Iterable<string>): string[] {
  const texts = new Set<string>();
  for (const label of labels) texts.add(formatLabel(parseLabel(label)));
  return [...texts].toSorted((a, b) => (a < b ? -1 : 1));
}
