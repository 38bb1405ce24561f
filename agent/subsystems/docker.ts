/** Docker's API and Docker's files. */
import { existsSync } from 'node:fs';
import type { Checks } from '../../base/core/index.ts';
import {
  containerdFolder,
  DockerClient,
  DockerFiles,
  dockerFolder,
  DockerImageFiles,
  dockerStatus,
  OwnLabels,
} from '../../driver/index.ts';
import { isOfDocker } from '../../network/endpoint/index.ts';
import { DOCKER_SOCKET } from '../config/settings.ts';
import { defineSubsystem } from '../subsystem.ts';
import { networksSubsystem } from './networks.ts';
import { storeSubsystem } from './store.ts';

export const dockerSubsystem = defineSubsystem({
  name: "Docker's API and files",
  needs: [storeSubsystem, networksSubsystem],
  open: ({ config, log, store, networks }) => {
    const images = new DockerImageFiles({ folder: dockerFolder, containerdFolder });
    const labels = new OwnLabels({
      records: store,
      files: images,
      mode: config.imageLabels,
      log: log.child('driver'),
    });
    const docker = new DockerClient({ socketPath: config.dockerSocket, labels });
    const files = new DockerFiles({ folder: dockerFolder, labels });
    const { dockerSocket } = config;
    // a socket that the user has named must answer, and so must the owner of a network
    const hasDocker = (): boolean =>
      dockerSocket !== DOCKER_SOCKET || networks.list().some(isOfDocker) || existsSync(dockerSocket);
    const status: Checks = {
      docker: () =>
        hasDocker()
          ? dockerStatus(docker, dockerSocket)
          : { state: 'ok', message: `not in use: ${dockerSocket} does not exist` },
    };
    return { docker, files, hasDocker, status };
  },
});
