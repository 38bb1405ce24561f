/**
 * The seed of all random tests. It is fixed, so that a test has the same cases in each run. `scripts/test --long` chooses
 * another one, and WEIR_MODEL_SEED repeats it.
 */
export const SEED = Number(process.env['WEIR_MODEL_SEED'] ?? 1);
