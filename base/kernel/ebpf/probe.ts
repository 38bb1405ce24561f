/**
 * Detects the kernel's BPF features by trying them, because distributions backport features and the version says
 * little. With the result, weir's agent refuses to start if a required feature is missing, and uses a fallback for an
 * optional one.
 */
import { existsSync } from 'node:fs';
import { BpfMap, MAP_FLAG, MAP_TYPE } from './map.ts';
import { ENOTSUPP, ERRNO, errnoName, KernelError } from '../failure.ts';
import { libbpf } from './libbpf.ts';

export interface Probe {
  name: string;
  present: boolean;
  /** Whether weir requires the feature. */
  required: boolean;
  /** False if the test failed for another reason, such as missing permissions or memory. `present` is false then. */
  conclusive: boolean;
  /** Linux version that introduced the feature. */
  since: string;
  /** What weir uses the feature for, and the error if the test was inconclusive. */
  detail: string;
}

interface Feature {
  name: string;
  since: string;
  use: string;
  optional?: true;
  /**
   * Returns 1 if the feature is present, 0 if not, or a negative errno if the test was inconclusive. May also throw
   * KernelError then.
   */
  test(): number;
}

const SCHED_CLS = 3; // BPF_PROG_TYPE_SCHED_CLS
const HELPER = { fibLookup: 69, redirectNeigh: 152, redirectPeer: 155 } as const;
const TCX_INGRESS = 46;
const LOOPBACK = 1;

/** Errors that mean that the kernel does not know the feature, unlike missing memory or permissions. */
const UNSUPPORTED: readonly string[] = ['EINVAL', 'EOPNOTSUPP', 'ENOTSUPP', 'ENOSYS'];

function helper(number: number): () => number {
  return () => libbpf().libbpf_probe_bpf_helper(SCHED_CLS, number, null);
}

function testMap(
  type: number,
  sizes: { key: number; value: number; max: number },
  then?: (map: BpfMap) => number,
): number {
  const flags = type === MAP_TYPE.lpmTrie ? MAP_FLAG.noPrealloc : 0;
  const shape = {
    type,
    name: 'weir_probe',
    keySize: sizes.key,
    valueSize: sizes.value,
    maxEntries: sizes.max,
    flags,
  };
  let map: BpfMap;
  try {
    map = BpfMap.create(shape);
  } catch (error) {
    if (error instanceof KernelError && UNSUPPORTED.includes(error.errno)) return 0;
    throw error;
  }
  try {
    return then === undefined ? 1 : then(map);
  } finally {
    map.close();
  }
}

/** Tests with a batch of one entry, because the kernel accepts an empty batch without batch support. */
function testBatch(map: BpfMap): number {
  const count = Buffer.from([1, 0, 0, 0]);
  const key = Buffer.alloc(map.keySize);
  const result = libbpf().bpf_map_update_batch(map.fd, key, Buffer.alloc(map.valueSize), count, null);
  if (result === -ENOTSUPP || result === -ERRNO.EINVAL) return 0;
  return result < 0 ? result : 1;
}

function testTcx(): number {
  const count = Buffer.alloc(4);
  const result = libbpf().bpf_prog_query(LOOPBACK, TCX_INGRESS, 0, null, null, count);
  if (result === -ERRNO.EINVAL) return 0;
  return result < 0 ? result : 1;
}

const FEATURES: readonly Feature[] = [
  {
    name: 'lpm trie',
    since: '4.11',
    use: 'policy and address lookups',
    test: () => testMap(MAP_TYPE.lpmTrie, { key: 8, value: 4, max: 1 }),
  },
  {
    name: 'lru hash',
    since: '4.10',
    use: 'connection tracking',
    test: () => testMap(MAP_TYPE.lruHash, { key: 4, value: 4, max: 64 }),
  },
  {
    name: 'ring buffer',
    since: '5.8',
    use: 'flow events',
    test: () => testMap(MAP_TYPE.ringbuf, { key: 0, value: 0, max: 65536 }),
  },
  { name: 'fib_lookup', since: '4.18', use: 'routes to the world', test: helper(HELPER.fibLookup) },
  { name: 'redirect_neigh', since: '5.10', use: 'sending to the world', test: helper(HELPER.redirectNeigh) },
  { name: 'redirect_peer', since: '5.10', use: 'local delivery', test: helper(HELPER.redirectPeer) },
  {
    name: 'hash batch',
    since: '5.6',
    use: 'fast map updates; single updates without it',
    optional: true,
    test: () => testMap(MAP_TYPE.hash, { key: 4, value: 4, max: 1 }, testBatch),
  },
  {
    name: 'lpm batch',
    since: '5.13',
    use: 'fast policy updates; single updates without it',
    optional: true,
    test: () => testMap(MAP_TYPE.lpmTrie, { key: 8, value: 4, max: 1 }, testBatch),
  },
  { name: 'tcx', since: '6.6', use: 'attachment by links; clsact without it', optional: true, test: testTcx },
  {
    name: 'btf',
    since: '4.18',
    use: 'readable map dumps',
    optional: true,
    test: () => (existsSync('/sys/kernel/btf/vmlinux') ? 1 : 0),
  },
];

const cache = new Map<string, Probe>();

function run({ test }: Feature): number {
  try {
    return test();
  } catch (error) {
    if (error instanceof KernelError) return -(ERRNO[error.errno as keyof typeof ERRNO] ?? ENOTSUPP);
    throw error;
  }
}

function probe(feature: Feature): Probe {
  const known = cache.get(feature.name);
  if (known !== undefined) return known;
  const answer = run(feature);
  const conclusive = answer >= 0;
  const detail = conclusive ? feature.use : `${feature.use}; inconclusive: ${errnoName(answer)}`;
  const { name, since } = feature;
  const required = feature.optional !== true;
  const result = { name, present: answer > 0, required, conclusive, since, detail };
  if (conclusive) cache.set(feature.name, result);
  return result;
}

/** Tests all features. Conclusive results are cached. Throws HostError if libbpf is missing. */
export function probeHost(): Probe[] {
  return FEATURES.map(probe);
}

/** Features that `hasFeature` accepts. */
export type FeatureName = 'tcx' | 'lpm batch' | 'hash batch' | 'ring buffer' | 'redirect_peer';

/** Whether the kernel has a feature. False if the test was inconclusive. */
export function hasFeature(name: FeatureName): boolean {
  const feature = FEATURES.find((candidate) => candidate.name === name);
  return feature !== undefined && probe(feature).present;
}
