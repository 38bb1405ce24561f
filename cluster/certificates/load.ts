/** Loads the code that signs certificates on demand: its library takes 50 ms and 10 MB. */
import type * as Signing from './signing.ts';

export function loadSigning(): Promise<typeof Signing> {
  return import('./signing.ts');
}
