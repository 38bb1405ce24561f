/** Parses query parameters and bodies. Each error is one line that names the parameter or field. */
import express, { type Request, type RequestHandler } from 'express';
import { type api, UserError } from '../../base/core/index.ts';
import { BACKED_UP, formatProblem } from '../../cluster/index.ts';
import { badRequest } from './error.ts';
import type { ParsedTrace } from '../../features/trace/index.ts';

const SMALL_BODY = 64 * 1024;
const POLICY_BODY = 16 * 1024 * 1024;

/** Rejects compressed bodies, so that the limit applies to the parsed text. */
function readBody(limit: number): RequestHandler {
  return express.raw({ type: () => true, limit, inflate: false });
}

export const smallBody = readBody(SMALL_BODY);
export const policyBody = readBody(POLICY_BODY);

/**
 * Returns the query parameters by name. Throws UserError REQUEST_INVALID for parameters that the path does not have.
 */
export function queryOf(request: Request, known: readonly string[]): Map<string, string[]> {
  const found = new Map<string, string[]>();
  for (const [name, value] of new URLSearchParams(/\?.*/s.exec(request.originalUrl)?.[0])) {
    if (!known.includes(name))
      throw badRequest(`unknown parameter "${name}"`, `known: ${known.join(', ') || 'none'}`);
    found.set(name, [...(found.get(name) ?? []), value]);
  }
  return found;
}

/** Returns the value of a parameter. Throws if it is repeated. */
export function single(query: Map<string, string[]>, name: string): string | undefined {
  const values = query.get(name) ?? [];
  if (values.length > 1) throw badRequest(`parameter "${name}" is given ${values.length} times`);
  return values[0];
}

/** Returns whether a parameter is "true". Throws for other values. */
export function flag(query: Map<string, string[]>, name: string): boolean {
  const value = single(query, name);
  if (value !== undefined && value !== 'true') throw badRequest(`parameter "${name}" can only be true`);
  return value !== undefined;
}

/** Parses an integer between `least` and `most`. */
export function integer(text: string, name: string, [least, most]: readonly [number, number]): number {
  const value = /^\d{1,16}$/.test(text) ? Number(text) : Number.NaN;
  if (value >= least && value <= most) return value;
  throw badRequest(`"${clip(text)}" is not a valid ${name}: use a number from ${least} to ${most}`);
}

export function clip(text: string): string {
  return text.length > 60 ? `${text.slice(0, 57)}...` : text;
}

/** Returns the labels of the query. Throws for an empty label, which would match everything. */
export function labelsOf(query: Map<string, string[]>): string[] {
  const labels = query.get('labels') ?? [];
  if (labels.some((label) => label === '' || label.length > 512))
    throw badRequest('a label must have 1 to 512 characters');
  if (labels.length > 64) throw badRequest('at most 64 labels');
  return labels;
}

export function jsonOf(request: Request): { text: string; value: unknown } {
  const bytes: unknown = request.body;
  if (!Buffer.isBuffer(bytes) || bytes.length === 0) throw badRequest('the body is empty: it must be JSON');
  let text: string;
  try {
    text = new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch {
    throw badRequest('the body is not UTF-8');
  }
  try {
    return { text, value: JSON.parse(text) as unknown };
  } catch (error) {
    throw badRequest(`the body is not JSON: ${clip((error as Error).message)}`);
  }
}

type Fields = Record<string, unknown>;

/** Returns `value` as an object. Throws if it is none or has fields that are not in `known`. */
export function objectAt(value: unknown, path: string, known: readonly string[]): Fields {
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw badRequest(`${path} must be an object`);
  const extra = Object.keys(value).find((key) => !known.includes(key));
  if (extra !== undefined)
    throw badRequest(`${path} has an unknown field "${clip(extra)}"`, `known: ${known.join(', ')}`);
  return value as Fields;
}

export function arrayAt(value: unknown, path: string, most: number): unknown[] {
  if (!Array.isArray(value)) throw badRequest(`${path} must be an array`);
  if (value.length > most)
    throw badRequest(`${path} has ${value.length} items; at most ${most} are possible`);
  return value;
}

export function textAt(value: unknown, path: string, most: number): string {
  if (typeof value !== 'string' || value === '' || value.length > most) {
    throw badRequest(`${path} must be a text of 1 to ${most} characters`);
  }
  return value;
}

function sourceAt(value: unknown, path: string): api.PolicySource {
  const { name, text } = objectAt(value, path, ['name', 'text']);
  if (typeof text !== 'string') throw badRequest(`${path}.text must be the text of a policy file`);
  return { name: textAt(name, `${path}.name`, 4096), text };
}

/** Parses an ImportRequest. A bare array is the content of one policy file. */
export function importRequestOf(request: Request): { files: api.PolicySource[]; replaceAll: boolean } {
  const { text, value } = jsonOf(request);
  if (Array.isArray(value)) return { files: [{ name: 'request', text }], replaceAll: false };
  const body = objectAt(value, '$', ['files', 'replaceAll']);
  const files = arrayAt(body['files'], '$.files', 10_000).map((file, i) => sourceAt(file, `$.files[${i}]`));
  if (files.length === 0) throw badRequest('$.files is empty');
  const { replaceAll = false } = body;
  if (typeof replaceAll !== 'boolean') throw badRequest('$.replaceAll must be true or false');
  return { files, replaceAll };
}

const AUDIT_MODES: readonly unknown[] = ['enable', 'disable'];

export function optionsOf(request: Request): api.Options {
  const { policyAuditMode: mode } = objectAt(jsonOf(request).value, '$', ['policyAuditMode']);
  if (!AUDIT_MODES.includes(mode)) throw badRequest('$.policyAuditMode must be enable or disable');
  return { policyAuditMode: mode as api.Options['policyAuditMode'] };
}

/** Parses a ServiceSpec. The service folder checks what the texts and numbers mean. */
export function serviceSpecOf(request: Request): api.ServiceSpec {
  const texts = (most: number) => (value: unknown, path: string) =>
    arrayAt(value, path, most).map((item, i) => textAt(item, `${path}[${i}]`, 512));
  const text = (value: unknown, path: string): string => textAt(value, path, 1024);
  const parsers = {
    network: text,
    protocol: text,
    affinity: text,
    check: text,
    port: numberAt,
    targetPort: numberAt,
    selector: texts(64),
    backends: texts(1000),
    publish: (value: unknown, path: string) =>
      arrayAt(value, path, 64).map((item) =>
        typeof item === 'string' && item.includes(':') ? text(item, path) : numberAt(item, path),
      ),
  };
  const { name, ...fields } = objectAt(jsonOf(request).value, '$', ['name', ...Object.keys(parsers)]);
  const settings = Object.entries(parsers).flatMap(([field, parse]) =>
    fields[field] === undefined ? [] : [[field, parse(fields[field], `$.${field}`)]],
  );
  return { name: textAt(name, '$.name', 256), ...Object.fromEntries(settings) };
}

/** Returns the parameters of a request that creates a cluster. */
export function newClusterOf(
  request: Request,
  more: readonly 'force'[] = [],
): { address?: string; force?: true } {
  const query = queryOf(request, ['address', ...more]);
  const address = single(query, 'address');
  return { ...(address !== undefined && { address }), ...(flag(query, 'force') && { force: true }) };
}

/** Returns the body of a request to join a cluster. */
export function joinRequestOf(request: Request): api.JoinRequest {
  const fields = ['token', 'host', 'address', 'skipCheck', 'force'];
  const {
    token,
    host,
    address,
    skipCheck = false,
    force = false,
  } = objectAt(jsonOf(request).value, '$', fields);
  if (typeof skipCheck !== 'boolean') throw badRequest('$.skipCheck must be true or false');
  if (typeof force !== 'boolean') throw badRequest('$.force must be true or false');
  return {
    token: textAt(token, '$.token', 4096),
    ...(host !== undefined && { host: textAt(host, '$.host', 300) }),
    ...(address !== undefined && { address: textAt(address, '$.address', 64) }),
    ...(skipCheck && { skipCheck }),
    ...(force && { force }),
  };
}

export function backupOf(request: Request): api.ClusterBackup {
  const backup = jsonOf(request).value;
  // first, because another format may have other fields
  const problem = formatProblem((backup as Fields | null)?.['version']);
  if (problem !== undefined)
    throw new UserError('STORE_VERSION', `read the backup: ${problem}`, {
      hint: 'use the version of weir that wrote it',
    });
  const { cluster, entries } = objectAt(backup, '$', ['version', 'cluster', 'entries']);
  if (!Array.isArray(entries)) throw badRequest('$.entries must be a list: this is no backup of a cluster');
  return {
    cluster: textAt(cluster, '$.cluster', 256),
    entries: entries.map((entry: unknown, index) => {
      const path = `$.entries[${index}]`;
      const { key, value } = objectAt(entry, path, ['key', 'value']);
      const name = textAt(key, `${path}.key`, 512);
      if (!BACKED_UP.some((start) => name.startsWith(start)))
        throw badRequest(`${path}.key is "${clip(name)}", which no backup contains`);
      return { key: name, value };
    }),
  };
}

function numberAt(value: unknown, path: string): number {
  if (typeof value === 'number') return value;
  throw badRequest(`${path} must be a number`);
}

const PARTY_FIELDS = ['labels', 'endpoint', 'identity', 'address'];

function partyAt(value: unknown, path: string): api.TraceParty {
  const { labels, endpoint, identity, address } = objectAt(value, path, PARTY_FIELDS);
  const given = [labels, endpoint, identity, address].filter((field) => field !== undefined);
  if (given.length !== 1) throw badRequest(`${path} must have exactly one of ${PARTY_FIELDS.join(', ')}`);
  if (endpoint !== undefined) return { endpoint: textAt(endpoint, `${path}.endpoint`, 256) };
  if (address !== undefined) return { address: textAt(address, `${path}.address`, 64) };
  if (identity !== undefined) return { identity: identityAt(identity, `${path}.identity`) };
  const list = arrayAt(labels, `${path}.labels`, 64).map((label, i) =>
    textAt(label, `${path}.labels[${i}]`, 512),
  );
  if (list.length === 0) throw badRequest(`${path}.labels is empty`);
  return { labels: list };
}

function identityAt(value: unknown, path: string): number {
  if (Number.isInteger(value) && Number(value) > 0 && Number(value) < 2 ** 32) return Number(value);
  throw badRequest(`${path} must be a number from 1 to ${2 ** 32 - 1}`);
}

const PROTOCOLS: readonly unknown[] = [
  'TCP',
  'UDP',
  'SCTP',
  'ICMP',
  'ICMPv6',
  'ANY',
] satisfies api.TracePort['protocol'][];

function portAt(value: unknown, path: string): api.TracePort {
  const { port, protocol } = objectAt(value, path, ['port', 'protocol']);
  if (!Number.isInteger(port) || Number(port) < 0 || Number(port) > 65_535)
    throw badRequest(`${path}.port must be 0 to 65535`);
  if (!PROTOCOLS.includes(protocol))
    throw badRequest(`${path}.protocol must be one of ${PROTOCOLS.join(', ')}`);
  return { port: Number(port), protocol: protocol as api.TracePort['protocol'] };
}

const REQUEST_TEXTS = ['method', 'path', 'host', 'serverName', 'kafkaApiKey', 'kafkaClientId'];
const REQUEST_LISTS = ['headers', 'kafkaTopics'];

function tracedRequestAt(value: unknown, path: string): api.TracedRequest {
  const fields = objectAt(value, path, [...REQUEST_TEXTS, ...REQUEST_LISTS, 'kafkaApiVersion']);
  for (const [name, field] of Object.entries(fields)) {
    const place = `${path}.${name}`;
    if (name === 'kafkaApiVersion') integer(String(numberAt(field, place)), place, [0, 32_767]);
    else if (REQUEST_LISTS.includes(name))
      for (const item of arrayAt(field, place, 64)) textAt(item, place, 8192);
    else if (field !== '') textAt(field, place, 8192);
  }
  return fields;
}

export function traceRequestOf(request: Request): ParsedTrace {
  const body = objectAt(jsonOf(request).value, '$', ['source', 'destination', 'dports', 'request']);
  return {
    source: partyAt(body['source'], '$.source'),
    destination: partyAt(body['destination'], '$.destination'),
    dports: arrayAt(body['dports'] ?? [], '$.dports', 64).map((port, i) => portAt(port, `$.dports[${i}]`)),
    ...(body['request'] !== undefined && { request: tracedRequestAt(body['request'], '$.request') }),
  };
}
