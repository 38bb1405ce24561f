import { UserError } from '../../base/core/index.ts';

/** A secret has either a value, or the texts for TLS. */
export interface Secret {
  /** `NAME` or `NAMESPACE/NAME`. */
  name: string;
  value?: string;
  /**
   * The only places that may get the value, for `secretTarget`. Their DNS names are patterns as in `weir.egress`, in lower
   * case and without a final dot.
   */
  names?: string[];
  /** The header that containers with the secret in their label get. `template` contains `{}` once, for the value. */
  header?: { name: string; template: string };
  /** The shell command that prints the value, and the time after which it runs again. */
  renewal?: { command: string; everySeconds: number };
  /** PEM of a certificate and its chain. It comes with `key`. */
  certificate?: string;
  /** PEM. */
  key?: string;
  /** PEM of the authorities that a server's certificate must come from. */
  authority?: string;
}

export interface StoredSecret extends Secret {
  /** When it was set or renewed last, as RFC 3339. */
  setAt: string;
}

/** How a rule or a label refers to a secret. */
export interface SecretName {
  namespace?: string;
  name: string;
}

/** The place of the value in the template of a header. */
export const PLACEHOLDER = '{}';

/** Returns the header's value with the secret in it; undefined if the secret has no header. */
export function secretHeaderValue({ header, value }: Secret): string | undefined {
  if (header === undefined || value === undefined) return undefined;
  return header.template.replace(PLACEHOLDER, () => value);
}

export const NAME_HINT = 'write up to 63 letters, digits, dots, dashes and underscores, such as openai';

/**
 * The message must not quote input, which may be a value in the wrong place.
 * @error SECRET_INVALID The name, value, `--for`, `--header` or PEM of a [secret](secrets.md) is not valid. Nothing was
 * changed.
 */
export function invalidSecret(message: string, hint: string): UserError {
  return new UserError('SECRET_INVALID', message, { hint });
}
