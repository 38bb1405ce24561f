/**
 * The cluster's setting for encryption between hosts, and how `weir cluster encryption on`, `off` and `rotate` change
 * it. These are pure functions. Hosts cannot all switch at the same moment. So a change passes through phases, and each
 * phase ends when all hosts have completed it. That way no host sends packets that another one refuses.
 */
import { UserError } from '../../../base/core/index.ts';
import type { EncryptionState } from '../../../network/datapath/index.ts';

/**
 * The phases in which encryption is turned on, rotated and turned off:
 * - `starting`: hosts accept encrypted and plain packets, and encrypt after the handshake.
 * - `on`: they refuse plain packets.
 * - `rotating`: they also have new keys, and use them after the handshake.
 * - `accepting`: they accept plain packets again.
 * - `stopping`: they send plain packets.
 */
export type Phase = 'off' | 'starting' | 'on' | 'rotating' | 'accepting' | 'stopping';
export type Command = 'on' | 'off' | 'rotate';

export interface Setting {
  phase: Phase;
  /** A counter that increases with each phase. */
  step: number;
  /**
   * The generations of the keys that hosts have, the oldest first. Each rotation adds the next number, so [1] becomes [1,
   * 2] and then [2]. There are at most two.
   */
  generations: number[];
}

export const OFF: Setting = { phase: 'off', step: 0, generations: [] };

/** For each phase, the mode of the datapath, and the phase that follows without a command. */
const PHASES: Record<Phase, { mode: EncryptionState['mode']; next?: Phase }> = {
  off: { mode: 'off' },
  starting: { mode: 'optional', next: 'on' },
  on: { mode: 'required' },
  rotating: { mode: 'required', next: 'on' },
  accepting: { mode: 'optional', next: 'stopping' },
  stopping: { mode: 'off', next: 'off' },
};

export function encryptionMode({ phase }: Setting): EncryptionState['mode'] {
  return PHASES[phase].mode;
}

/** Whether the last command has turned encryption on. */
export function isWanted({ phase }: Pick<Setting, 'phase'>): boolean {
  return ['starting', 'on', 'rotating'].includes(phase);
}

export function isSetting(value: unknown): value is Setting {
  const { phase = '', step, generations } = (value ?? {}) as Partial<Setting>;
  return (
    Object.hasOwn(PHASES, phase) &&
    Number.isInteger(step) &&
    Array.isArray(generations) &&
    generations.every((generation) => Number.isInteger(generation) && generation > 0)
  );
}

/** Returns the setting that follows when all hosts have completed this one, or undefined if it is final. */
export function advanced({ phase, step, generations }: Setting): Setting | undefined {
  const { next } = PHASES[phase];
  if (next === undefined) return undefined;
  const kept = next === 'off' ? [] : next === 'on' ? generations.slice(-1) : generations;
  return { phase: next, step: step + 1, generations: kept };
}

/**
 * Returns the setting after a command, or undefined if it changes nothing. Throws UserError ENCRYPTION_NOT_ON.
 * @error ENCRYPTION_NOT_ON `weir cluster encryption rotate` works only while encryption is on for all hosts. Run
 * `weir cluster encryption on`, and wait until it has finished.
 */
export function commanded({ phase, step, generations }: Setting, command: Command): Setting | undefined {
  const next = { step: step + 1, generations };
  if (command === 'off') return isWanted({ phase }) ? { ...next, phase: 'accepting' } : undefined;
  if (command === 'on')
    return isWanted({ phase })
      ? undefined
      : { ...next, phase: 'starting', ...(phase === 'off' && { generations: [1] }) };
  if (phase === 'rotating') return undefined;
  if (phase === 'on')
    return { ...next, phase: 'rotating', generations: [...generations, Math.max(0, ...generations) + 1] };
  throw new UserError('ENCRYPTION_NOT_ON', 'there are no keys to rotate, because encryption is not on', {
    hint: 'run `weir cluster encryption on`, and wait until it has finished',
  });
}
