/**
 * The mounts and capabilities with which a container can control its host, and so get around all rules. `weir run` warns
 * about them, and `weir ps` does not call such a container restricted.
 */
import { realpathSync } from 'node:fs';
import { resolve } from 'node:path';

/** The paths with which a container could control the host, or read the secrets. */
const SENSITIVE_PATHS = [
  '/run/docker.sock',
  '/run/containerd/containerd.sock',
  '/run/weir/weir.sock',
  '/run/weir/docker.sock',
  '/run/weir/user.sock',
  '/var/lib/weir/secrets',
  '/var/lib/weir/authority.pem',
];
/** The capabilities with which a container can take over the host, or read its files. */
export const HOST_CAPABILITIES = /^(CAP_)?(ALL|SYS_ADMIN|SYS_MODULE|SYS_RAWIO|BPF|DAC_READ_SEARCH)$/i;

/** Whether a resolved path is one of `SENSITIVE_PATHS` or of `others`, or a folder above one. */
export function isSensitivePath(source: string, others: readonly string[] = []): boolean {
  const folder = `${source.replace(/\/$/, '')}/`;
  return [...SENSITIVE_PATHS, ...others].some((key) => `${key}/`.startsWith(folder));
}

/** Returns the absolute path, with symbolic links resolved if it exists. */
export function resolvePath(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return resolve(path);
  }
}
