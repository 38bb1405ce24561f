/** Compares kernel versions by major and minor number. */
import { release } from 'node:os';

export interface KernelVersion {
  major: number;
  minor: number;
}

/** Parses versions like "6.1.0-18-amd64" and "5.10". Returns 0.0 for anything else. */
export function parseKernelVersion(text: string): KernelVersion {
  const [, major = '0', minor = '0'] = /^(\d+)\.(\d+)/.exec(text) ?? [];
  return { major: Number(major), minor: Number(minor) };
}

/**
 * Whether a kernel has at least version `since`. Older kernels may have the feature too, because distributions
 * backport them.
 */
export function isKernelAtLeast(since: string, running: string = release()): boolean {
  const have = parseKernelVersion(running);
  const want = parseKernelVersion(since);
  return have.major > want.major || (have.major === want.major && have.minor >= want.minor);
}
