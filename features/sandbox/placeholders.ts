/** Many clients refuse to start without a key. They get one without worth, and the proxy replaces it. */
import { secretNames, selectsName } from '../../policy/index.ts';
import type { Secret } from '../secrets/index.ts';

const PLACEHOLDER = 'set-by-weir';
/** The variables that the vendors' clients send to a site in a header. */
const VARIABLES = [
  { site: 'api.openai.com', header: 'authorization', name: 'OPENAI_API_KEY' },
  { site: 'api.anthropic.com', header: 'x-api-key', name: 'ANTHROPIC_API_KEY' },
  { site: 'api.anthropic.com', header: 'authorization', name: 'ANTHROPIC_AUTH_TOKEN' },
  { site: 'generativelanguage.googleapis.com', header: 'x-goog-api-key', name: 'GEMINI_API_KEY' },
  { site: 'api.github.com', header: 'authorization', name: 'GH_TOKEN' },
];

export function secretPlaceholders(secrets: readonly Secret[]): Record<string, string> {
  const used = VARIABLES.filter(({ site, header }) =>
    secrets.some(
      (secret) =>
        secret.header?.name.toLowerCase() === header &&
        secretNames(secret.names).some((name) => selectsName(name, site)),
    ),
  );
  return Object.fromEntries(used.map(({ name }) => [name, PLACEHOLDER]));
}
