/** The host as a subject of the policy map (bpf/lib/policy/host.h). */
import { ConfigFlag } from '../../../bpf/index.ts';
import type { Host } from '../../../policy/index.ts';

export interface HostSubject {
  host: Host;
  /** Denials are only reported. */
  isAudit: boolean;
}

/** The flags of `weir_config` that change together with the generation. */
export const HOST_FLAGS = ConfigFlag.CONFIG_HOST_POLICY | ConfigFlag.CONFIG_HOST_AUDIT;

export function hostSubjectFlags({ isAudit }: HostSubject): number {
  return isAudit ? HOST_FLAGS : ConfigFlag.CONFIG_HOST_POLICY;
}
