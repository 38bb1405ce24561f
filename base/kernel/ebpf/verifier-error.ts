/** Errors of the BPF verifier: a short message and the complete log. */
import { KernelError } from '../failure.ts';

/** Log lines that do not explain the error: statistics, register states, instructions and source code. */
const NOISE =
  /^(processed \d|verification time|stack depth|peak_states|max_states|insns |;|\d+: |from \d|R\d+(_\w+)?=|mark_)/;

/** Returns the last lines that explain the error, at most three. */
export function decisiveLines(log: string): string[] {
  const lines = log.split('\n').map((line) => line.trim());
  const relevant = lines.filter((line) => line !== '' && !NOISE.test(line));
  const last = relevant.slice(-3);
  return last.length > 0 ? last : lines.filter(Boolean).slice(-2);
}

/** The kernel rejected a program. `log` is the verifier's log, possibly truncated. */
export class VerifierError extends KernelError {
  readonly log: string;

  constructor(operation: string, code: number, log: string) {
    super(operation, code, decisiveLines(log).join('; '), { kind: 'PROGRAM_REFUSED' });
    this.log = log;
  }
}
