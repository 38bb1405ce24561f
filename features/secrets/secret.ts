import { UserError } from '../../base/core/index.ts';
import { IN_QUERY, secretBindings } from '../../policy/index.ts';

export interface Header {
  /** After `IN_QUERY`, the name of a parameter of the query. */
  name: string;
  /** Contains `{}` once, for the value. */
  template: string;
  /** Set for HTTP Basic authentication, in which the value is the password of this user. */
  user?: string;
}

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
  /** The header that containers with the secret in their label get. With `bindings`, it is that of the first one. */
  header?: Header;
  /** From a recipe: the header for each of the places. */
  bindings?: { names: string[]; header: Header }[];
  /** From a recipe: the variables that `weir run` sets to a placeholder, or to the text after their `=`. */
  variables?: string[];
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

/** Returns the value of a header or parameter with a secret's value in it. */
export function headerValue(header: Header, value: string): string {
  return header.template.replace(PLACEHOLDER, () => encodedValue(header, value));
}

function encodedValue({ name, user }: Header, value: string): string {
  if (user !== undefined) return Buffer.from(`${user}:${value}`).toString('base64');
  return name.startsWith(IN_QUERY) ? encodeURIComponent(value) : value;
}

/** Returns the value of a secret, and each form in which it is sent. */
export function secretTexts(secret: Secret): string[] {
  const { value } = secret;
  return value === undefined
    ? []
    : [value, ...secretBindings(secret).map(({ header }) => encodedValue(header, value))];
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
