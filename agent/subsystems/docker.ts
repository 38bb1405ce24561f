/** Docker's API and Docker's files. */
import {
  containerdFolder,
  DockerClient,
  DockerFiles,
  dockerFolder,
  DockerImageFiles,
  dockerStatus,
  OwnLabels,
} from '../../driver/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { storeSubsystem } from './store.ts';

export const dockerSubsystem = defineSubsystem({
  name: "Docker's API and files",
  needs: [storeSubsystem],
  open: ({ config, log, store }) => {
    const images = new DockerImageFiles({ folder: dockerFolder, containerdFolder });
    const labels = new OwnLabels({
      records: store,
      files: images,
      mode: config.imageLabels,
      log: log.child('driver'),
    });
    const docker = new DockerClient({ socketPath: config.dockerSocket, labels });
    const files = new DockerFiles({ folder: dockerFolder, labels });
    return { docker, files, status: { docker: () => dockerStatus(docker, config.dockerSocket) } };
  },
});
