/** Errors of commands: a message for stderr and an exit code. They do not use the errors of base/core/, which load the log. */
export const FAILED = 1;
export const USAGE = 2;

export class CommandError extends Error {
  /** The message without its hint. */
  readonly problem: string;
  readonly exitCode: number;
  /** Code of the agent's error, see docs/reference/errors.md. */
  readonly code: string | undefined;

  constructor(
    message: string,
    options: { hint?: string | undefined; exitCode?: number; cause?: unknown; code?: string } = {},
  ) {
    super(options.hint === undefined ? message : `${message} (${options.hint})`, { cause: options.cause });
    this.problem = message;
    this.exitCode = options.exitCode ?? FAILED;
    this.code = options.code;
  }
}

/** Returns the error for a wrong command line, with exit code 2. */
export function usage(message: string, hint?: string): CommandError {
  return new CommandError(message, { hint, exitCode: USAGE });
}
