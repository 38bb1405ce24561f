/** The sizes of BPF maps that differ from the programs' own. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from './config.ts';

/** Each of the 65,535 backends has a number and a slot, and during a start also its former slot. */
const FOR_KUBERNETES = { weir_service: 65_536, weir_backend: 262_144 };

export function mapSizesOf({ stateDir, bpfMapSize }: AgentConfig): Record<string, number> {
  const hasKubernetes = existsSync(join(stateDir, 'kubernetes', 'settings.json'));
  return hasKubernetes ? { ...FOR_KUBERNETES, ...bpfMapSize } : bpfMapSize;
}
