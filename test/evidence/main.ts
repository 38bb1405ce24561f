/** Entry point for scripts/gate. Prints the faults of docs/design/test-evidence.md, and exits with 1 if there are any. */
import { existsSync, readFileSync } from 'node:fs';
import { checkEvidence } from './check.ts';
import { CHECKOUT } from './evidence.ts';

const faults = checkEvidence((path) =>
  existsSync(CHECKOUT + path) ? readFileSync(CHECKOUT + path, 'utf8') : undefined,
);
for (const fault of faults) console.error(fault);
process.exitCode = faults.length > 0 ? 1 : 0;
