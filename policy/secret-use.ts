/**
 * Checks whether a secret of `weir secret` can do what a rule needs it for: give the value of a header, a certificate,
 * or a CA. It also checks that the rule sends the value only to servers that the secret is meant for. The results are
 * sentences for the user, and none of them contains a secret's value.
 */
import { selectsName } from './resolve/dns-name.ts';
import type { SecretName } from './rule.ts';
import { secretTarget } from './secret-target.ts';

/** The parts of a secret that policy depends on. */
export interface KnownSecret {
  name: string;
  value?: string;
  /** The only destinations that may get the value, as `secretTarget` parses them. */
  names?: string[];
  /** The header in which the label `weir.secrets` sends the value to `names`. */
  header?: { name: string };
  /** Replaces `names` and `header` for `weir.secrets` if the destinations need different headers. */
  bindings?: { names: string[]; header: { name: string } }[];
  certificate?: string;
  /** The certificate of a CA, with which the proxy verifies servers. */
  authority?: string;
}

export type SecretLookup = (name: SecretName) => KnownSecret | undefined;

export type SecretUse = 'headerMatches' | 'terminatingTLS' | 'originatingTLS';

/** For each use, the name of the required part in messages, and a function that returns that part. */
const NEEDS = {
  headerMatches: ['value', ({ value }) => value],
  terminatingTLS: ['certificate and key', ({ certificate }) => certificate],
  originatingTLS: ['authority or certificate', ({ authority, certificate }) => authority ?? certificate],
} satisfies Record<SecretUse, [string, (secret: KnownSecret) => string | undefined]>;

/** The prefix that marks a header's name as the name of a query parameter instead. */
export const IN_QUERY = '?';

/** Returns a header's name in lower case, and a parameter's as it is. */
export function fieldKey(name: string): string {
  return name.startsWith(IN_QUERY) ? name : name.toLowerCase();
}

interface Bound<Header> {
  names: string[];
  header: Header;
}

/** Returns the headers that the label `weir.secrets` sets from a secret, each with its destinations. */
export function secretBindings<Header>({
  names,
  header,
  bindings,
}: Partial<Bound<Header>> & { bindings?: Bound<Header>[] }): Bound<Header>[] {
  return bindings ?? (names && header ? [{ names, header }] : []);
}

export function secretText({ namespace, name }: SecretName): string {
  return namespace === undefined ? name : `${namespace}/${name}`;
}

/** Returns a sentence if the secret is missing or of another kind. */
export function secretProblem(use: SecretUse, name: SecretName, secretOf: SecretLookup): string | undefined {
  const [secret, [part, partOf]] = [secretOf(name), NEEDS[use]];
  const subject = `the secret ${secretText(name)} of ${use}`;
  if (secret === undefined) return `${subject} does not exist on this host`;
  return partOf(secret) === undefined ? `${subject} has no ${part}` : undefined;
}

/** Returns the names for which rules may use a secret: those without a port or path. */
export function namesForRules({ names = [] }: KnownSecret): string[] {
  return names.filter((each) => secretTarget(each).name === each);
}

/**
 * Returns why a rule must not send a secret's value to a server; undefined if it may. `verified` is the server's name if
 * the proxy connects to it by TLS on port 443, and otherwise undefined.
 */
export function bindingProblem(secret: KnownSecret, verified: string | undefined): string | undefined {
  const { name, names } = secret;
  const whole = namesForRules(secret);
  if (names === undefined || (verified && whole.some((each) => selectsName(each, verified))))
    return undefined;
  if (whole.length === 0)
    return `the secret ${name} is limited to paths or other ports, which only weir.secrets supports`;
  return `the secret ${name} is only for TLS to port 443 of ${whole.join(', ')}`;
}
