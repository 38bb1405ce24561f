/** /v1/secrets. A body contains a value or a key, so no error quotes any part of it. */
import type { Express, Request } from 'express';
import type { api } from '../../base/core/index.ts';
import { peerCredentials } from '../../base/kernel/index.ts';
import { badRequest } from './error.ts';
import { policyBody } from './request.ts';

/** Changes resolve when they are stored and in effect. */
export interface SecretCalls {
  list(): api.Secret[];
  set(name: string, spec: api.SecretSpec): api.SecretChange | Promise<api.SecretChange>;
  delete(name: string): api.SecretUsers | Promise<api.SecretUsers>;
}

const TEXTS = ['value', 'header', 'certificate', 'key', 'authority', 'command'];
/** Enough for all public authorities. */
const MAX_TEXT = 1024 * 1024;

export function secretRoutes(app: Express, secrets: SecretCalls): void {
  app.get('/v1/secrets', (request, response) => {
    requireNoQuery(request);
    response.json(secrets.list());
  });
  app.put('/v1/secrets/:id', policyBody, async (request, response) => {
    requireNoQuery(request);
    const spec = specOf(request);
    if (spec.command !== undefined || spec.everySeconds !== undefined) requireOwnUser(request);
    response.json(await secrets.set(String(request.params['id']), spec));
  });
  app.delete('/v1/secrets/:id', async (request, response) => {
    requireNoQuery(request);
    response.json(await secrets.delete(request.params.id));
  });
}

function requireNoQuery({ originalUrl }: Request): void {
  if (/\?./.test(originalUrl)) throw badRequest('this path has no parameters');
}

/** The command runs as the agent's user, also if others were given access to the socket. */
function requireOwnUser({ socket }: Request): void {
  if (peerCredentials(socket)?.uid !== process.getuid?.())
    throw badRequest('only root can set a secret with a command', 'use sudo');
}

function specOf(request: Request): api.SecretSpec {
  const { names, everySeconds, ...texts } = fieldsOf(request);
  for (const [field, text] of Object.entries(texts)) {
    if (!TEXTS.includes(field))
      throw badRequest('$ has an unknown field', `known: names, everySeconds, ${TEXTS.join(', ')}`);
    if (!isText(text)) throw badRequest(`$.${field} must be a text of at most ${MAX_TEXT} characters`);
  }
  if (everySeconds !== undefined && typeof everySeconds !== 'number')
    throw badRequest('$.everySeconds must be a number');
  const spec = { ...texts, ...(everySeconds !== undefined && { everySeconds }) };
  if (names === undefined) return spec;
  if (!Array.isArray(names) || !names.every(isText)) throw badRequest('$.names must be a list of texts');
  return { ...spec, names };
}

function fieldsOf({ body }: Request): Record<string, unknown> {
  try {
    const fields: unknown = JSON.parse(String(body));
    if (typeof fields === 'object' && fields !== null && !Array.isArray(fields)) return { ...fields };
  } catch {
    // the parser's message quotes the text
  }
  throw badRequest('the body must be a JSON object', 'write {"value": "…"}');
}

function isText(value: unknown): value is string {
  return typeof value === 'string' && value.length <= MAX_TEXT;
}
