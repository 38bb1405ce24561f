/**
 * The host firewall's part in the policy map (bpf/lib/policy/host.h). With the host firewall on, the user's rules also
 * apply to connections to the host itself. The host is then a subject of that BPF map, as containers are: it has
 * entries that allow or deny its clients. Two flags tell the eBPF programs whether to use these entries, and whether to
 * only report denials.
 */
import { ConfigFlag } from '../../../bpf/index.ts';
import type { Host } from '../../../policy/index.ts';

export interface HostSubject {
  host: Host;
  /** Whether denials are only reported, not enforced. */
  isAudit: boolean;
}

/**
 * The host firewall's flags in the map `weir_config`. They change in the same write that puts a new version of the
 * policy map's entries into force (map.ts), so that flags and entries always match.
 */
export const HOST_FLAGS = ConfigFlag.CONFIG_HOST_POLICY | ConfigFlag.CONFIG_HOST_AUDIT;

export function hostSubjectFlags({ isAudit }: HostSubject): number {
  return isAudit ? HOST_FLAGS : ConfigFlag.CONFIG_HOST_POLICY;
}
