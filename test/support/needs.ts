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

/** Returns the options of a test that needs nf_tables or iptables. Debian builds user-mode Linux without both. */
export function needsNetfilter(): Skip {
  return process.env['WEIR_TEST_KERNEL'] === undefined ? {} : { skip: 'user-mode Linux has no nf_tables' };
}

/**
 * Returns the options of a test that inserts into a hash map in bursts. Since Linux 6.1, an interrupt refills the cache
 * of free entries. User-mode Linux has none, and refills it only at each tick, so most inserts of a burst fail there.
 */
export function needsBursts(): Skip {
  const isSlowToRefill = process.env['WEIR_TEST_KERNEL'] !== undefined && isKernelAtLeast('6.1');
  return isSlowToRefill ? { skip: 'user-mode Linux 6.1 cannot allocate entries of maps in bursts' } : {};
}
