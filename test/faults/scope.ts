/** The code into which scripts/mutate puts faults: what decides verdicts, holds keys or stores data. */

/** Each entry is a file, or a folder with all below it. */
export const SCOPE = {
  verdicts: [
    'base/identity',
    'bpf/lib',
    'bpf/block.bpf.c',
    'bpf/block-xdp.bpf.c',
    'bpf/datapath.bpf.c',
    'bpf/gate.bpf.c',
    'bpf/resolver.bpf.c',
    'bpf/socket.bpf.c',
    'driver/labels',
    'features/block',
    'features/firewall',
    'features/kubernetes/policy',
    'features/l7',
    'features/names/learned',
    'features/names/proxy',
    'features/names/rules',
    'features/sandbox',
    'network/datapath/policy',
    'network/datapath/protect-egress-rules.ts',
    'network/endpoint',
    'network/policy',
    'network/subsystems',
    'policy',
  ],
  keys: [
    'cluster/certificates',
    'cluster/link.ts',
    'cluster/managed/admission.ts',
    'cluster/managed/join-protocol.ts',
    'cluster/managed/token.ts',
    'cluster/managed/visitors.ts',
    'cluster/nodes/peer-channel.ts',
    'features/mesh/admission.ts',
    'features/mesh/token.ts',
    'features/secrets',
    'features/multi-host/encryption',
  ],
  data: ['base/kvstore', 'bpf/loader', 'ipam', 'observe/history', 'observe/records'],
};

/** What lies in those folders, but only presents or explains their decisions. Envoy is not in the default run. */
const OUTSIDE = [
  /\.(test|test-support|gen)\.ts$/,
  /\/cli(\/|\.ts$)/,
  /^policy\/(advice|report|verdict)\//,
  /^features\/firewall\/(clients|flows)\//,
  /^features\/l7\/envoy\//,
];

export function isBelow(path: string, entry: string): boolean {
  return `${path}/`.startsWith(`${entry.replace(/\/$/, '')}/`);
}

export function isInScope(path: string): boolean {
  const entries = Object.values(SCOPE).flat();
  return (
    /\.(ts|c|h)$/.test(path) &&
    entries.some((entry) => isBelow(path, entry)) &&
    !OUTSIDE.some((pattern) => pattern.test(path))
  );
}
