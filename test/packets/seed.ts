/** For the random policies and segments. `scripts/test --long` chooses another one for each run. */
export const SEED = Number(process.env['WEIR_MODEL_SEED'] ?? 1);
