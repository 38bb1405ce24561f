/**
 * Users grant a container network access with labels such as `weir.egress`. An image can have labels too, and must not
 * be able to grant itself access that way. But containerd merges an image's labels into the container's own. So this
 * file reads the image, and finds the labels that the container has inherited from it.
 *
 * containerd records only the image's name, which can lead to another image later. The result is therefore stored in
 * containerd, as an "extension" (custom data) of the container, and reused at its later starts.
 */
import type { Labels } from '../../../network/endpoint/index.ts';
import { Field } from '../protocol/fields.ts';
import type { Containerd, ContainerMessage, Timestamp } from './messages.ts';

const EXTENSION = 'weir-image-labels';
/** The size limit of a document, which is also containerd's limit for a manifest. */
const DOCUMENT_BYTES = 4 * 1024 * 1024;
const MOST_DOCUMENTS = 256;
/** Matches a brace, or a string together with the colon that makes it a key. */
const TOKENS = /[{}]|("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?/g;
/**
 * A label with this character counts as inherited if the image has its key: Go and Node replace invalid Unicode
 * differently.
 */
const REPLACEMENT = '\uFFFD';

/** A container with the containerd namespace that it is in. */
export interface Found {
  namespace: string;
  container: ContainerMessage;
}

/**
 * Resolves to the labels that a container has inherited from its image, or to undefined if the image is gone or was
 * replaced. `digest` is that of the container's image, if it is known.
 */
export async function inheritedLabels(
  containerd: Containerd,
  { namespace, container }: Found,
  digest?: string,
): Promise<Labels | undefined> {
  if (container.image === '') return {};
  const stored = container.extensions[EXTENSION];
  if (stored !== undefined) return readTexts(Field.parse(stored.value.toString()));
  const image = await containerd.image(namespace, container.image);
  if (image === undefined) return undefined;
  // If the name was updated after the container's creation, it may now lead to another image, unless the digest
  // matches.
  if (image.target.digest !== digest && isAfter(image.updatedAt, container.createdAt)) return undefined;
  const configs = await labelsPerPlatform(containerd, namespace, image.target.digest);
  if (configs.length === 0) return undefined;
  const inherited = Object.fromEntries(
    Object.entries(container.labels).filter(([key, value]) =>
      configs.some(
        (labels) => Object.hasOwn(labels, key) && (labels[key] === value || value.includes(REPLACEMENT)),
      ),
    ),
  );
  await containerd.extend(namespace, container.id, EXTENSION, Buffer.from(JSON.stringify(inherited)));
  return inherited;
}

function isAfter(one: Timestamp, other: Timestamp): boolean {
  return (one.seconds - other.seconds || one.nanos - other.nanos) > 0;
}

function readTexts(object: Field): Labels {
  return Object.fromEntries(object.entries().map(([key, value]) => [key, value.text()]));
}

/**
 * Returns an image's labels for each platform that the host has, because the container does not record which one it
 * uses.
 */
async function labelsPerPlatform(containerd: Containerd, namespace: string, root: string): Promise<Labels[]> {
  const read = async (digest: string): Promise<Field | undefined> => {
    const bytes = await containerd.content(namespace, digest, DOCUMENT_BYTES);
    return bytes && parseDocument(bytes.toString());
  };
  const [manifests, configs] = [new Set([root]), new Set<string>()];
  // An index lists further manifests. The loop also visits those that it adds.
  for (const digest of manifests) {
    if (manifests.size > MOST_DOCUMENTS) throw new Error(`its image has over ${MOST_DOCUMENTS} manifests`);
    const manifest = await read(digest);
    for (const child of manifest?.get('manifests').list() ?? []) manifests.add(child.get('digest').text());
    const config = manifest?.get('config').get('digest').text() ?? '';
    if (config !== '') configs.add(config);
  }
  const found = await Promise.all([...configs].map(read));
  return found
    .filter((config) => config !== undefined)
    .map((config) => readTexts(config.get('config').get('Labels')));
}

/**
 * Parses an image's JSON, and refuses ambiguous keys. Go merges the values of keys that are equal or differ only in
 * case, so an image could use them to hide labels from weir.
 */
function parseDocument(text: string): Field {
  const document = Field.parse(text);
  const open: Set<string>[] = [];
  for (const [token, quoted = '', colon] of text.matchAll(TOKENS)) {
    if (token === '{') open.push(new Set());
    if (token === '}') open.pop();
    // Only the keys of the two outer levels are checked, which lead to the labels: `config` and `Labels`.
    if (colon === undefined || open.length > 2) continue;
    const key = String(JSON.parse(quoted)).toLowerCase();
    if (open.at(-1)?.has(key) === true || key !== key.toUpperCase().toLowerCase())
      throw new Error(`its image has the ambiguous key ${quoted.slice(0, 80)}`);
    open.at(-1)?.add(key);
  }
  return document;
}
