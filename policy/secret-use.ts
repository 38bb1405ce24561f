/** Whether a secret can do what a rule needs it for. No text of this file contains a value. */
import { selectsName } from './resolve/dns-name.ts';
import type { SecretName } from './rule.ts';
import { secretTarget } from './secret-target.ts';

/** The parts of a secret that policy depends on. */
export interface KnownSecret {
  name: string;
  value?: string;
  /** The only places that may get the value, for `secretTarget`. */
  names?: string[];
  header?: { name: string };
  bindings?: { names: string[]; header: { name: string } }[];
  certificate?: string;
  authority?: string;
}

export type SecretLookup = (name: SecretName) => KnownSecret | undefined;

export type SecretUse = 'headerMatches' | 'terminatingTLS' | 'originatingTLS';

const NEEDS = {
  headerMatches: ['value', ({ value }) => value],
  terminatingTLS: ['certificate and key', ({ certificate }) => certificate],
  originatingTLS: ['authority or certificate', ({ authority, certificate }) => authority ?? certificate],
} satisfies Record<SecretUse, [string, (secret: KnownSecret) => string | undefined]>;

/** In the place of a header's name, it starts that of a parameter of the query. */
export const IN_QUERY = '?';

/** Returns a header's name in lower case, and a parameter's as it is. */
export function fieldKey(name: string): string {
  return name.startsWith(IN_QUERY) ? name : name.toLowerCase();
}

interface Bound<Header> {
  names: string[];
  header: Header;
}

/** Returns the headers that the label `weir.secrets` sets with a secret, each with its places. */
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

/** Returns a sentence if a value must not go to a server. `verified` is its name, if it gets TLS on port 443. */
export function bindingProblem(secret: KnownSecret, verified: string | undefined): string | undefined {
  const { name, names } = secret;
  const whole = namesForRules(secret);
  if (names === undefined || (verified && whole.some((each) => selectsName(each, verified))))
    return undefined;
  if (whole.length === 0)
    return `the secret ${name} is limited to paths or other ports, which only weir.secrets supports`;
  return `the secret ${name} is only for TLS to port 443 of ${whole.join(', ')}`;
}
