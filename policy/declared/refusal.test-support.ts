import assert from 'node:assert/strict';
import { describeError, UserError } from '../../base/core/index.ts';

/** Returns the message and hint with which a check refuses a label; the empty text if it accepts it. */
export function refusalOf(check: () => unknown): string {
  try {
    check();
    return '';
  } catch (error) {
    assert.ok(error instanceof UserError && error.code === 'POLICY_LABEL_INVALID', String(error));
    return describeError(error);
  }
}

/** Asserts that the refusal of each text contains the other one. An empty one means that the text is accepted. */
export function assertRefusals(check: (text: string) => unknown, cases: Record<string, string>): void {
  const found = Object.entries(cases).map(([text, says]) => {
    const refusal = refusalOf(() => check(text));
    return [text, says !== '' && refusal.includes(says) ? says : refusal];
  });
  assert.deepEqual(Object.fromEntries(found), cases);
}
