/**
 * Reads Docker's own files for information that its API does not provide while dockerd starts or waits for a driver
 * call.
 *
 * Guarantees: files are only read, except for a container's /etc/hosts (hosts-file.ts). If a file is missing or has an
 * unknown format, the result is undefined and callers use the API.
 *
 * Caution: Docker writes a container's file, like the data of its API, only when the container is created, started or
 * stopped.
 */
export { AddressClaimants } from './address-claimants.ts';
export type { Privileges } from './container-file.ts';
export { DockerFiles } from './docker-files.ts';
export type { DockerFolder } from './docker-folder.ts';
export { DockerImageFiles } from './image-files.ts';
export { checkDockerFiles } from './docker-files-check.ts';
export { containerdFolder, dockerFolder } from './find-folders.ts';
export {
  BridgeDatabase,
  type BridgeEndpoint,
  type BridgeRecords,
  type DockerBridge,
  type DockerPort,
} from './bridge-records.ts';
