/**
 * Validates `--from-command` and `--every` of `weir secret set`. These options keep a short-lived token current: the
 * agent runs the shell command at that interval, and stores its output as the secret's value (renewals.ts).
 */
import type { api } from '../../base/core/index.ts';
import { invalidSecret, type Secret } from './secret.ts';

const MAX_COMMAND = 8192;
const MAX_SECONDS = 366 * 86_400;

/** Parses both options. Returns undefined if neither is given. Throws UserError SECRET_INVALID. */
export function parseRenewal({ command, everySeconds }: api.SecretSpec): Secret['renewal'] {
  if (command === undefined && everySeconds === undefined) return undefined;
  if (command === undefined)
    throw invalidSecret('--every needs --from-command', 'add the command that prints the value');
  if (everySeconds === undefined)
    throw invalidSecret(
      '--from-command needs --every',
      "add about half of the token's lifetime, as in --every 30m",
    );
  if (command.trim() === '' || command.length > MAX_COMMAND || command.includes('\0'))
    throw invalidSecret(
      `--from-command needs a shell command of at most ${MAX_COMMAND} characters`,
      "write --from-command 'gcloud auth print-access-token'",
    );
  if (!(everySeconds >= 1 && everySeconds <= MAX_SECONDS))
    throw invalidSecret('--every must be between a second and a year', 'write --every 30m');
  return { command, everySeconds };
}
