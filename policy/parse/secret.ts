/**
 * Parses the references to secrets in a policy file. A rule never contains a token, a certificate or a key itself. It
 * names a secret that the user has stored with `weir secret set`: in `headerMatches` for a header's value, or in a "TLS
 * context" (`terminatingTLS`, `originatingTLS`) for the proxy's TLS with the client or the server.
 */
import type { SecretName, TlsContext } from '../rule.ts';
import { type Field, quote } from './field.ts';
import { members } from './shape.ts';

const NAME = /^[a-z\d][\w.-]{0,252}$/i;
const PARTS = ['trustedCA', 'certificate', 'privateKey'] as const;

export function parseSecretName(field: Field): SecretName {
  if (!field.isObject()) field.fail('is not an object', 'write {name: NAME} for a secret of `weir secret`');
  const parts = members(field, { known: ['namespace', 'name'] });
  const [namespace, name] = [parts.namespace, parts.name].map(parseName);
  if (!name) return field.fail('has no name', 'write {name: NAME} for a secret of `weir secret`');
  return { ...(namespace && { namespace }), name };
}

export function parseTlsContext(field: Field): TlsContext {
  const parts = members(field, { known: ['secret', ...PARTS] });
  if (parts.secret === undefined) return field.fail('has no secret', 'write {secret: {name: NAME}}');
  const context: TlsContext = { secret: parseSecretName(parts.secret) };
  for (const key of PARTS) {
    const name = parsePartName(parts[key]);
    if (name !== '') context[key] = name;
  }
  return context;
}

/** Parses a secret's name or namespace. The error does not show the text, which may be the secret's value by mistake. */
function parseName(field: Field | undefined): string {
  const text = field?.numberOrText() ?? '';
  if (text === '' || NAME.test(text)) return text;
  const [, namespace, name] = /^([-a-z\d]{1,30})\/([-a-z\d]{1,30})$/.exec(text) ?? [];
  if (name !== undefined)
    field?.fail(`${quote(text)} has a namespace`, `write {namespace: ${namespace}, name: ${name}}`);
  return field?.fail('is not the name of a secret', 'write letters, digits, ".", "_" and "-"') ?? '';
}

function parsePartName(field: Field | undefined): string {
  const text = field?.text() ?? '';
  if (!/^[\w.-]{0,253}$/.test(text))
    field?.fail('is not the name of a part of a secret', 'remove it: `weir secret set` takes the files');
  return text;
}
