/**
 * The classes of weir's errors. Each error has a code, such as BAD_CIDR, that users can look up in
 * docs/reference/errors.md, and may have a hint on what to do. Messages are in lower case, name the operation and its
 * object, and have no full stop.
 */
export interface WeirErrorOptions {
  cause?: unknown;
  /** What the user can do about it, in one clause. It is shown after the message. */
  hint?: string;
  /** Whether the same call may succeed later. */
  retryable?: boolean;
}

/** Base class of weir's errors. `code` is an UPPER_SNAKE name that one comment explains (scripts/reference/errors.js). */
export class WeirError extends Error {
  readonly code: string;
  readonly hint: string | undefined;
  readonly retryable: boolean;

  constructor(code: string, message: string, options: WeirErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = new.target.name;
    this.code = code;
    this.hint = options.hint;
    this.retryable = options.retryable ?? false;
  }
}

/** Invalid input: a bad label, an overlapping pool, an unknown option. */
export class UserError extends WeirError {}

/** A problem of the host: no BPF, an old kernel, a missing library. The hint says what to install or change. */
export class HostError extends WeirError {}

/** A bug in weir: an invariant does not hold. */
export class BugError extends WeirError {
  /**
   * @error BUG An internal assumption of weir is wrong. Please [report](../troubleshooting.md#report-a-bug) the log
   * line.
   */
  constructor(message: string, options: WeirErrorOptions = {}) {
    super('BUG', message, options);
  }
}

/** Formats an error as one line: the message, the messages of its causes, and the hint. */
export function describeError(error: unknown): string {
  const { line, hint } = errorParts(error);
  return hint === undefined ? line : `${line} (${hint})`;
}

/** Returns the messages of an error and of its causes as one line, and separately the first hint among them. */
export function errorParts(error: unknown): { line: string; hint: string | undefined } {
  const parts: string[] = [];
  let hint: string | undefined;
  for (
    let at: unknown = error;
    at !== undefined && parts.length < 5;
    at = at instanceof Error ? at.cause : undefined
  ) {
    const text = at instanceof Error ? at.message : String(at);
    if (!parts.some((part) => part.includes(text))) parts.push(text);
    if (at instanceof WeirError) hint ??= at.hint;
  }
  return { line: parts.join(': ').replace(/\s*\n\s*/g, ' '), hint };
}
