/** Counts the costly starts of a test run. scripts/test has limits for them, which hold on a machine of any speed. */
import { appendFileSync } from 'node:fs';

export function countStart(program: 'agent' | 'dockerd'): void {
  const file = process.env['WEIR_TEST_STARTS'];
  if (file !== undefined) appendFileSync(file, `${program}\n`);
}
