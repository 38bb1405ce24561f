/**
 * Matches the regular expressions of HTTP rules (pattern.ts) in the agent, for example for `weir policy trace`. A
 * pattern can come from an untrusted image, and a backtracking matcher such as `RegExp` can take exponential time. This
 * nondeterministic automaton takes at most the pattern's size times the value's length.
 */
import { type ByteSet, hasByte } from './byte-set.ts';
import type { Pattern } from './pattern.ts';

/**
 * A state of the automaton. With a `set`, it consumes one byte of that set. Without one, it leads to all of `next` at
 * once.
 */
export interface State {
  set?: ByteSet;
  next: State[];
}

/** Returns a function that tells whether the pattern matches a whole value. */
export function compileAutomaton(pattern: Pattern): (value: string) => boolean {
  const end: State = { next: [] };
  const start = build(pattern, end);
  return (value) => {
    let states = reachable([start]);
    for (const byte of Buffer.from(value)) {
      if (states.size === 0) return false;
      states = reachable([...states].flatMap(({ set = 0n, next }) => (hasByte(set, byte) ? next : [])));
    }
    return states.has(end);
  };
}

/** Returns the states, and all states that they lead to without consuming a byte. The loop also visits what it adds. */
export function reachable(from: State[]): Set<State> {
  const states = new Set(from);
  for (const state of states) if (state.set === undefined) for (const next of state.next) states.add(next);
  return states;
}

/** Returns the state from which a match of the pattern leads to `after`. */
export function build(pattern: Pattern, after: State): State {
  if (pattern.kind === 'byte') return { set: pattern.set, next: [after] };
  if (pattern.kind === 'choice') return { next: pattern.parts.map((part) => build(part, after)) };
  if (pattern.kind === 'sequence') return pattern.parts.reduceRight((next, part) => build(part, next), after);
  if (pattern.kind !== 'repeat') return after;
  const { part, min, max } = pattern;
  let state: State = { next: [after] };
  if (max === Infinity) state.next.push(build(part, state));
  else for (let count = min; count < max; count++) state = { next: [build(part, state), after] };
  for (let count = 0; count < min; count++) state = build(part, state);
  return state;
}
