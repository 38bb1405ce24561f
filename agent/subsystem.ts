import type { Log, Supervisor } from '../base/index.ts';
import type { SizableMap } from '../bpf/index.ts';
import type { AgentConfig } from './config/config.ts';

/** Available to every subsystem. */
export interface Environment {
  config: AgentConfig;
  log: Log;
  supervisor: Supervisor;
  /** Maps that are larger than configured, because the stored state needs more space. Default: none. */
  enlargedMaps?: readonly SizableMap[];
  /** Stops all subsystems, and starts them again. */
  restart?: () => void;
}
