/** Restores which labels of Docker's containers are their own, and which are those of their images. */
import { defineSubsystem } from '../subsystem.ts';
import { dockerSubsystem } from './docker.ts';
import { endpointsSubsystem } from './endpoints.ts';

export const dockerLabelsSubsystem = defineSubsystem({
  name: "labels of Docker's containers",
  needs: [dockerSubsystem, endpointsSubsystem],
  open: ({ docker, endpoints }) => ({ restore: () => docker.labels.load(endpoints.containers()) }),
});
