/** For the random policies and segments. `scripts/test --long` chooses another one for each run. */
export { SEED } from '../../base/core/seed.test-support.ts';
