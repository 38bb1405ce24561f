/** fast-check with the seed of the run. */
import * as fc from 'fast-check';
import { SEED } from './seed.test-support.ts';

export * from 'fast-check';

export { SEED };

fc.configureGlobal({ seed: SEED });

/** Any code point but a surrogate. fast-check needs two seconds to prepare its unit "binary", which has the same ones. */
export const anyCharacter = fc
  .oneof(fc.nat(0x7f), fc.nat(0xd7ff), fc.integer({ min: 0xe000, max: 0x10_ffff }))
  .map((code) => String.fromCodePoint(code));
