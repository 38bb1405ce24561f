/** The settings for Docker. */
import {
  defineSettings,
  type HostConfig,
  oneOf,
  setting,
  socketPath,
  type ValuesOf,
} from '../base/feature/index.ts';

export const DOCKER_SOCKET = '/var/run/docker.sock';

const DOCKER = {
  pluginSocket: setting(
    '<path>',
    'plugin socket to which dockerd connects',
    '/run/docker/plugins/weir.sock',
    socketPath,
  ),
  dockerSocket: setting('<path>', "socket of Docker's API", DOCKER_SOCKET, socketPath),
  dockerApiProxy: setting(
    '<on|off>',
    "serve Docker's API with the ports of weir networks, as docker.sock in --run-dir",
    'on',
    oneOf('on', 'off'),
  ),
  scope: setting(
    '<scope>',
    'scope of Docker networks: local to this host, or global for Swarm',
    'local',
    oneOf('local', 'global'),
  ),
};

export interface DockerConfig extends HostConfig, ValuesOf<typeof DOCKER> {}

export const dockerSettings = defineSettings<DockerConfig>({ Docker: DOCKER });
