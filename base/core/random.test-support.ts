/**
 * fast-check with a fixed seed, so that a test has the same cases in each run. `scripts/test --long` chooses another one,
 * and WEIR_MODEL_SEED repeats it.
 */
import * as fc from 'fast-check';

export * from 'fast-check';

export const SEED = Number(process.env['WEIR_MODEL_SEED'] ?? 1);
fc.configureGlobal({ seed: SEED });

/** Any code point but a surrogate. fast-check needs two seconds to prepare its unit "binary", which has the same ones. */
export const anyCharacter = fc
  .oneof(fc.nat(0x7f), fc.nat(0xd7ff), fc.integer({ min: 0xe000, max: 0x10_ffff }))
  .map((code) => String.fromCodePoint(code));
