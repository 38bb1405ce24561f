/** The pointer to the manual at the end of a command's error. This file imports nothing, so that commands start fast. */

/** Returns the end of an error's line that leads to the explanation of its code; nothing if it has no code of weir. */
export function helpMark(error: unknown): string {
  // Node's errors have codes too. A WeirError and a CommandError are recognized by a property.
  const isOwn = error instanceof Error && ('retryable' in error || 'exitCode' in error);
  const code = isOwn && 'code' in error ? error.code : undefined;
  return typeof code === 'string' && /^[A-Z][A-Z\d_]{2,}$/.test(code) ? ` [weir help ${code}]` : '';
}
