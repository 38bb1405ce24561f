/**
 * Checks the arguments that `weir run` passes on to `docker run`. `weir run` starts a sandbox, and some Docker options
 * would undo that. Such an option is called an "opening". Those that replace the sandbox's network or Docker labels,
 * such as `--network host`, are refused. Those that give access to the host, such as `--privileged` or a mount of
 * Docker's socket, cause a warning.
 */
import { readFileSync, statSync } from 'node:fs';
import { usage } from '../../../base/command/index.ts';
// past the index: loading it would delay each command
import { HOST_CAPABILITIES, isSensitivePath, resolvePath } from '../../../base/core/host-access.ts';
import { sandboxesFolder } from '../coding/saved.ts';
import { type DockerArguments, isOn, optionValues } from './docker-arguments.ts';
import { listMounts, type Mount, writableGit } from './mounts.ts';

/** The labels that `weir run` sets, with the option for each. */
const OPTION_OF: Record<string, string> = {
  'weir.egress': '--allow',
  'weir.egress-deny': '--deny',
  'weir.localhost': '--allow localhost:PORT',
  'weir.ingress': '--ingress',
  'weir.secrets': '--secret',
  'weir.inspect': '--no-inspect',
  'weir.no-inspect': '--no-inspect',
  'weir.only-labels': '--allow',
};

/** Throws a usage error for arguments that replace the network or the rules. */
export function refuseOpenings(docker: DockerArguments): void {
  if (optionValues(docker, 'network', 'net').length > 0)
    throw usage(
      '--network after -- would take the container out of the sandbox',
      'for a network of weir, write it before --',
    );
  const labels = [...optionValues(docker, 'label'), ...optionValues(docker, 'label-file').flatMap(readLines)];
  for (const label of labels) {
    const [key = ''] = label.trim().split('=');
    if (Object.hasOwn(OPTION_OF, key))
      throw usage(`the label ${key} would replace that of the sandbox`, `write ${OPTION_OF[key]} before --`);
  }
}

/** Returns a line for each argument with which the container can leave the sandbox. */
export function warningsAbout(docker: DockerArguments): string[] {
  const mounts = listMounts(docker);
  const escapes = [
    ...['privileged', 'use-api-socket'].filter((name) => isOn(docker, name)).map((name) => `--${name}`),
    ...optionValues(docker, 'pid')
      .filter((mode) => mode === 'host')
      .map(() => '--pid host'),
    ...optionValues(docker, 'cap-add')
      .filter((name) => HOST_CAPABILITIES.test(name))
      .map((name) => `--cap-add ${name}`),
    ...mounts.filter(({ path }) => isSensitivePath(path)).map(({ source }) => `the mount of ${source}`),
  ];
  const changesNetwork = optionValues(docker, 'cap-add').some((name) => /^(CAP_)?NET_ADMIN$/i.test(name));
  const writable = mounts.filter(
    ({ path, isWritable }) => isWritable && !isSensitivePath(path) && isTrustFolder(path),
  );
  return [
    ...escapes.map((argument) => `with ${argument}, the container can leave the sandbox`),
    ...(changesNetwork
      ? [
          'with --cap-add NET_ADMIN, the container can remove the check of its DNS queries, and send data in them',
        ]
      : []),
    ...writable.map(
      ({ source }) =>
        `the mount of ${source} is writable, so the container can change whom all sandboxes trust: add :ro`,
    ),
    ...gitWarnings(mounts),
  ];
}

/** Returns the lines of a file of labels or variables. Throws a usage error for a pipe, which only Docker may read. */
export function readLines(file: string): string[] {
  try {
    if (statSync(file).isFile()) return readFileSync(file, 'utf8').split(/\r?\n/);
  } catch (error) {
    throw usage(`cannot read ${file}: ${(error as Error).message}`);
  }
  throw usage(`${file} is not a regular file, so weir cannot check it`, 'write its lines as options');
}

/** Warns of each clone whose hooks and settings the container can change. Only containers run git in those of `weir sandbox`. */
function gitWarnings(mounts: readonly Mount[]): string[] {
  return mounts
    .flatMap((mount) => writableGit(mount, mounts) ?? [])
    .filter(({ path }) => !path.startsWith(`${resolvePath(sandboxesFolder())}/`))
    .map(
      ({ source }) =>
        `${source} is writable, so the container can leave a hook that runs at your next git command: use weir sandbox, or mount it again with :ro`,
    );
}

/** Whether a path lies in the folder with the CA certificates that all sandboxes trust. */
function isTrustFolder(path: string): boolean {
  return `${path}/`.startsWith('/run/weir/ca/');
}
