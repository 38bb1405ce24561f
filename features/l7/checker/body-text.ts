/**
 * Writes and parses the line that says what the body of a request does. Rules can restrict these operations, such as
 * the branches that a git push changes. A helper process parses the body (checker.ts), and gives HAProxy this line.
 * HAProxy appends it to the text that it matches against the rules' regular expressions, and to its log, from which the
 * agent parses it again.
 *
 * The line has the kind of body and its operations, or `!` and the reason why the body is unreadable. Each word has a
 * space before and after it, so that a pattern cannot match a part of a name:
 *
 *     " git push:refs/heads/a delete:refs/heads/b "
 *     " !the body is a signed push"
 */
// past the index: the checker's process loads as little as it can
import { type Body, type BodyKind, hasValue } from '../../../policy/requests/operations.ts';

export const PROBLEM = '!';

/** Returns an operation or a pattern as one word. One with a value starts differently, so that only such a pattern matches it. */
export function operationToken(operation: string): string {
  return operation.replace(' ', hasValue(operation) ? '=' : ':');
}

export function bodyText(body: Body): string {
  if ('problem' in body) return ` ${PROBLEM}${body.problem}`;
  return ` ${[body.kind, ...body.operations.map(operationToken)].join(' ')} `;
}

export function parseBodyText(text: string): Body {
  if (text.startsWith(` ${PROBLEM}`)) return { problem: text.slice(2) };
  const [kind, ...tokens] = text.trim().split(' ');
  return { kind: kind as BodyKind, operations: tokens.map((token) => token.replace(/[:=]/, ' ')) };
}
