/**
 * Docker merges an image's labels into those of its containers, but an image must not be able to grant itself access
 * with weir's labels. labels/own-labels.ts separates the two, and this file gives it the facts from disk, without
 * Docker's API: the image's labels, from Docker's own image store or from containerd's. It also reads a container's DNS
 * aliases and `--volumes-from`, which show to which Compose service the container really belongs.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Labels } from '../../network/endpoint/index.ts';
import type { ImageFiles } from '../labels/own-labels.ts';
import { type ContainerFile, readContainerFile, readHostConfig } from './container-file.ts';
import type { DockerFolderSource } from './docker-folder.ts';

/** The folder of a containerd that dockerd has started, in Docker's data folder. */
const OWN_CONTAINERD = 'containerd/daemon';
const BLOBS = 'io.containerd.content.v1.content/blobs';

interface ImageConfig {
  config?: { Labels?: Labels | null } | null;
}

export interface DockerImageFilesOptions {
  folder: DockerFolderSource;
  /** Returns the data folder of a containerd that runs as a service of its own. */
  containerdFolder?: () => string | undefined;
}

export class DockerImageFiles implements ImageFiles {
  readonly #options: DockerImageFilesOptions;

  constructor(options: DockerImageFilesOptions) {
    this.#options = options;
  }

  async imageLabelsOf(containerId: string): Promise<Labels | undefined> {
    const folder = this.#options.folder()?.path;
    const file = this.#file(containerId);
    if (folder === undefined || file === undefined) return undefined;
    const { image, storage, manifest } = file;
    const found =
      (await readDigest<ImageConfig>(join(folder, 'image', storage, 'imagedb/content'), image)) ??
      (await configIn(join(folder, OWN_CONTAINERD), manifest)) ??
      // try the system's containerd last, because finding it scans all processes
      (manifest === '' ? undefined : await configIn(this.#options.containerdFolder?.(), manifest));
    return found && (found.config?.Labels ?? {});
  }

  seriesOf(containerId: string): string | undefined {
    return this.#file(containerId)?.series;
  }

  namesOf(containerId: string): ReadonlyMap<string, string[]> {
    const networks = [...(this.#file(containerId)?.networks ?? [])];
    return new Map(networks.map(([name, { aliases }]) => [name, aliases]));
  }

  volumeSourcesOf(containerId: string): (ContainerFile | undefined)[] {
    const folder = this.#options.folder()?.path;
    const sources = folder === undefined ? [] : (readHostConfig(folder, containerId).VolumesFrom ?? []);
    return sources.filter((source) => /^[0-9a-f]{64}$/.test(source)).map((id) => this.#file(id));
  }

  #file(containerId: string): ContainerFile | undefined {
    const folder = this.#options.folder()?.path;
    try {
      return folder === undefined ? undefined : readContainerFile(folder, containerId);
    } catch {
      return undefined;
    }
  }
}

/** Reads an image's configuration from a containerd store. Blobs are named by their hash, so any store gives the same. */
async function configIn(containerd: string | undefined, manifest: string): Promise<ImageConfig | undefined> {
  if (containerd === undefined) return undefined;
  const blobs = join(containerd, BLOBS);
  const found = await readDigest<{ config?: { digest?: string } }>(blobs, manifest);
  return readDigest(blobs, found?.config?.digest ?? '');
}

/** Returns the JSON file with a digest such as "sha256:…"; undefined if it cannot be read. */
async function readDigest<T>(folder: string, digest: string): Promise<T | undefined> {
  if (!/^\w+:\w+$/.test(digest)) return undefined;
  try {
    return JSON.parse(await readFile(join(folder, digest.replace(':', '/')), 'utf8')) as T;
  } catch {
    return undefined;
  }
}
