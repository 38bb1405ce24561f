/**
 * Declares the agent's settings for working with Docker: the two sockets between dockerd and weir, the proxy of
 * Docker's API, and whether networks are for Swarm. The arguments of `setting` are the form of the value, the help
 * text, the default and the parser.
 */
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
