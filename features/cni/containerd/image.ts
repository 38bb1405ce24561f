/**
 * Finds the labels that a container has from its image. containerd merges them with its own, and records only the image's
 * name, which can lead to another image later. So the result is stored in containerd, as an extension of the container.
 */
import type { Labels } from '../../../network/endpoint/index.ts';
import { Field } from '../protocol/fields.ts';
import type { Containerd, ContainerMessage, Timestamp } from './messages.ts';

const EXTENSION = 'weir-image-labels';
/** As much as containerd accepts for a manifest. */
const DOCUMENT_BYTES = 4 * 1024 * 1024;
const MOST_DOCUMENTS = 256;
/** A brace, or a string with the colon that makes it a key. */
const TOKENS = /[{}]|("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?/g;
/** Go and Node replace invalid Unicode in different ways. */
const REPLACEMENT = '\uFFFD';

export interface Found {
  namespace: string;
  container: ContainerMessage;
}

/** `digest` is that of the container's image, if it is known. Resolves to undefined if the image is gone. */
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
  if (image.target.digest !== digest && isAfter(image.updatedAt, container.createdAt)) return undefined;
  const configs = await labelsBelow(containerd, namespace, image.target.digest);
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

/** Returns the labels of an image for each platform that the host has: the container does not say which one it uses. */
async function labelsBelow(containerd: Containerd, namespace: string, root: string): Promise<Labels[]> {
  const read = async (digest: string): Promise<Field | undefined> => {
    const bytes = await containerd.content(namespace, digest, DOCUMENT_BYTES);
    return bytes && parseDocument(bytes.toString());
  };
  const [manifests, configs] = [new Set([root]), new Set<string>()];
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

/** Go merges the values of keys that are equal or differ in case. An image could hide labels from weir that way. */
function parseDocument(text: string): Field {
  const document = Field.parse(text);
  const open: Set<string>[] = [];
  for (const [token, quoted = '', colon] of text.matchAll(TOKENS)) {
    if (token === '{') open.push(new Set());
    if (token === '}') open.pop();
    if (colon === undefined || open.length > 2) continue;
    const key = String(JSON.parse(quoted)).toLowerCase();
    if (open.at(-1)?.has(key) === true || key !== key.toUpperCase().toLowerCase())
      throw new Error(`its image has the ambiguous key ${quoted.slice(0, 80)}`);
    open.at(-1)?.add(key);
  }
  return document;
}
