/** Exports the commands `weir protect` and `weir review`. */
export { addProtect } from './cli/protect.ts';
export { addReview } from './cli/review.ts';
