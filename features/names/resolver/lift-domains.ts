/** Lets `weir cleanup --firewall-only` lift the blocked domains in a resolver that runs without an agent. */
import { join } from 'node:path';
import { readRecords, signal } from '../../../base/process/index.ts';
import { LIFT_SIGNAL, RESOLVER_FOLDER } from './protocol.ts';

/** The next agent sends the lists again. */
export function liftResolverDomains(runDir: string): void {
  for (const record of readRecords(join(runDir, RESOLVER_FOLDER))) signal(record, LIFT_SIGNAL);
}
