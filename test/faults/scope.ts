/** The code into which scripts/mutate puts faults: what decides verdicts, holds keys, checks logins or stores data. */

/** Each entry is a file, or a folder with all below it. */
export const SCOPE = {
  verdicts: [
    'base/identity',
    'bpf/block-xdp.bpf.c',
    'bpf/block.bpf.c',
    'bpf/datapath.bpf.c',
    'bpf/gate.bpf.c',
    'bpf/lib',
    'bpf/resolver.bpf.c',
    'bpf/socket.bpf.c',
    'driver/files/bridge-records.ts',
    'driver/labels',
    'features/block',
    'features/bridges',
    'features/cut',
    'features/deadlines',
    'features/firewall',
    'features/kubernetes/policy',
    'features/l7',
    'features/names/blocked-names.ts',
    'features/names/held-queries.ts',
    'features/names/learned',
    'features/names/proxy',
    'features/names/rules',
    'features/protect',
    'features/ps/bypasses.ts',
    'features/ps/ports.ts',
    'features/ps/verdicts.ts',
    'features/sandbox',
    'network/datapath/endpoint/bridge-ports.ts',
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
    'cluster/managed/lasting-tokens.ts',
    'cluster/managed/token.ts',
    'cluster/managed/visitors.ts',
    'cluster/nodes/peer-channel.ts',
    'features/mesh',
    'features/multi-host/cluster/join.ts',
    'features/multi-host/encryption',
    'features/notify/webhook-file.ts',
    'features/page',
    'features/secrets',
  ],
  data: [
    'base/kvstore',
    'base/process',
    'bpf/loader',
    'cluster/backup.ts',
    'cluster/claims/subnets.ts',
    'cluster/managed/membership-files.ts',
    'cluster/managed/recovery.ts',
    'cluster/nodes/dead-host.ts',
    'cluster/nodes/silence.ts',
    'cluster/record-journal.ts',
    'features/adopt/move/journal.ts',
    'features/multi-host/cluster/commands.ts',
    'features/multi-host/cluster/recovery.ts',
    'features/multi-host/cluster/returning.ts',
    'features/multi-host/cluster/turnover.ts',
    'features/multi-host/definitions/claims.ts',
    'features/multi-host/definitions/subnets.ts',
    'features/notify/deliveries.ts',
    'features/notify/queue.ts',
    'ipam',
    'observe/history',
    'observe/records',
  ],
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
