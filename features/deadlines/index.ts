/** Ends the permissions of `--for` in time while no agent runs. feature.ts provides the timer. */
export { takeTurn } from './turn.ts';

/** The option with which `weir agent` applies its stored state and exits. */
export const ONCE = '--once';
