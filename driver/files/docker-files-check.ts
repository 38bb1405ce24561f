/**
 * A background task that makes `weir status` report when the agent cannot read Docker's data folder. weir uses those
 * files to recognize a starting container and to read its labels. Without them, containers still start, so the problem
 * would be easy to miss. But a container may get another address than before, or be treated as one with unknown labels
 * (the identity `init`), whose traffic is denied by default.
 */
import type { TaskOptions } from '../../base/core/index.ts';
import type { DockerClient } from '../client/docker-client.ts';
import type { DockerFiles } from './docker-files.ts';

const PERIOD_MS = 60_000;
/** The delay of the next attempt while dockerd's API does not answer. */
const BOOT_MS = 1_000;
const MAX_RETRY_MS = 10_000;

export interface DockerFilesCheckOptions {
  docker: Pick<DockerClient, 'isWatching'>;
  files: Pick<DockerFiles, 'verify'>;
}

/** Returns a task that checks the files every minute while dockerd runs. */
export function checkDockerFiles({ docker, files }: DockerFilesCheckOptions): TaskOptions {
  const run = (): number => {
    if (!docker.isWatching) return BOOT_MS;
    files.verify();
    return PERIOD_MS;
  };
  return { name: "read Docker's files", maxRetryMs: MAX_RETRY_MS, run };
}
