/**
 * The part of HAProxy's configuration that removes a client's own credentials from a request that gets a secret, so
 * that the server cannot take the request for one of another account. features/secrets/credentials.ts lists their
 * headers and query parameters, and changes.ts writes a token for each one that a request loses.
 *
 * These rules run before those that add secrets, so they never remove what another secret of the container sets.
 */
import { IN_QUERY } from '../../../policy/index.ts';
import { CREDENTIAL_FIELDS, PROTOCOLS_HEADER } from '../../secrets/index.ts';
import { token, TOKEN } from './changes.ts';

/** Matches what some servers ignore around a parameter's name: spaces, Rack's brackets, and Google's dollar sign. */
const PADDING = String.raw`(?:[+\\x24\\x5b\\x5d]|%(?:2[04]|5[bd]))*+`;

/** Returns the rules for a backend of intercepted names. They go before `changeRules`. */
export function credentialRules(): string[] {
  return CREDENTIAL_FIELDS.flatMap((field) => {
    const condition = `if { var(txn.changes) -m sub ${token(TOKEN.credential, field)}. }`;
    if (field.startsWith(IN_QUERY)) return parameterRules(field.slice(1), condition);
    // The other protocols stay, because the client expects the server to choose one.
    if (field === PROTOCOLS_HEADER)
      return `http-request replace-value ${field} (?i).*api-key.* removed-by-weir ${condition}`;
    // Servers that pass headers on as variables read `_` as `-`.
    return `http-request del-header ^${field.replaceAll('-', '[-_]')}$ -m reg ${condition}`;
  });
}

/** Returns the rules that remove a parameter in any case and percent-encoding, also after a semicolon. */
function parameterRules(name: string, condition: string): string[] {
  const hex = (letter: string): string => Buffer.from(letter).toString('hex');
  const spellings = Array.from(
    name,
    (letter) => `(?:${letter}|%${hex(letter)}|%${hex(letter.toUpperCase())})`,
  );
  const pattern = `[&;]${PADDING}${spellings.join('')}${PADDING}(?:=[^&;]*+)?+(?![^&;])`;
  return [
    `http-request set-var(txn.others) 'query,regsub(^,&),regsub("${pattern}",,gi),bytes(1)' ${condition}`,
    `http-request set-query %[var(txn.others)] ${condition} { query -m found }`,
  ];
}
