/** Knows the containers of all runtimes. Subsystems that need only this one work with any of them. */
import { dirname, join } from 'node:path';
import { AttachmentTable } from '../../features/cni/index.ts';
import { DockerRuntime } from '../../driver/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { dockerSubsystem } from './docker.ts';
import { storeSubsystem } from './store.ts';

export const runtimeSubsystem = defineSubsystem({
  name: 'container runtime',
  needs: [storeSubsystem, dockerSubsystem],
  open: async ({ config, store, docker, files }) => {
    const namespaces = join(dirname(config.dockerSocket), 'docker/netns');
    const attachmentTable = new AttachmentTable(store);
    await attachmentTable.load();
    return {
      runtime: attachmentTable.before(new DockerRuntime({ docker, files, namespaces })),
      attachmentTable,
    };
  },
});
