/** Chooses the container runtime. Subsystems that need only this one work with any runtime. */
import { dirname, join } from 'node:path';
import { DockerRuntime } from '../../driver/index.ts';
import type { Runtime } from '../../endpoint/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { dockerSubsystem } from './docker.ts';

export const runtimeSubsystem = defineSubsystem({
  name: 'container runtime',
  needs: [dockerSubsystem],
  open: ({ config, docker, files }) => {
    const namespaces = join(dirname(config.dockerSocket), 'docker/netns');
    const runtime: Runtime = new DockerRuntime({ docker, files, namespaces });
    return { runtime };
  },
});
