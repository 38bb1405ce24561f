/** Skips tests whose kernel feature is missing, but only on kernels that are older than the feature. */
import { hasFeature, isKernelAtLeast, probeHost } from '../../base/kernel/index.ts';
import type { FeatureName } from '../../base/kernel/index.ts';

type Skip = { skip?: string };

/**
 * Returns the options of a test that needs a feature. On a kernel that should have the feature, the test runs and
 * fails.
 */
export function needs(name: FeatureName): Skip {
  const since = probeHost().find((probe) => probe.name === name)?.since ?? '';
  return hasFeature(name) ? {} : needsLinux(since, name);
}

/** Returns the options of a test that needs something that cannot be probed. It exists since Linux `since`. */
export function needsLinux(since: string, what: string): Skip {
  return isKernelAtLeast(since) ? {} : { skip: `${what}, in Linux since ${since}` };
}

/** Whether the test runs on the slow machine of scripts/run-kernel. */
export const isEmulated = process.env['WEIR_EMULATED'] !== undefined;
