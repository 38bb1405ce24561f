/**
 * Loads dockerode, the library for Docker's API, without its dependencies for image builds and SSH. The agent does not
 * use them, and they would take 17 MB of memory and an eighth of its start time. Import `Dockerode` from here instead
 * of from the package.
 */
import { createRequire, Module } from 'node:module';
import type Docker from 'dockerode';

const UNUSED = ['@grpc/grpc-js', '@grpc/proto-loader', 'ssh2', 'tar-fs', '@balena/dockerignore'];

const require = createRequire(import.meta.url);

/** Loads dockerode with empty modules in place of the unused ones. Other packages still get the real ones. */
function load(): typeof Docker {
  const fromDockerode = createRequire(require.resolve('dockerode'));
  const paths = UNUSED.map((name) => fromDockerode.resolve(name)).filter((path) => !(path in require.cache));
  for (const path of paths)
    require.cache[path] = Object.assign(new Module(path), { exports: {}, loaded: true });
  try {
    return require('dockerode') as typeof Docker;
  } finally {
    for (const path of paths) Reflect.deleteProperty(require.cache, path);
  }
}

export type { Docker };
export const Dockerode = load();
