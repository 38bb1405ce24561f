/**
 * weir reads dockerd's files directly, because Docker's API does not always answer while a container starts. These
 * types say where the files are. find-folders.ts finds that location on a real host.
 */
export interface DockerFolder {
  /** Docker's data folder, for example "/var/lib/docker". */
  path: string;
  /**
   * File that lists dockerd's mounts, for example "/proc/812/mounts". The kernel generates it twice as fast as
   * `mountinfo`.
   */
  mounts: string;
}

/** Returns undefined while no dockerd runs. */
export type DockerFolderSource = () => DockerFolder | undefined;
