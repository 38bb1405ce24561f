/**
 * Lets rules restrict what the body of a POST does. A git push, a GraphQL mutation or an MCP tool call has the same
 * method and path whatever it changes, so a rule on these alone would allow all or nothing.
 *
 * A body is therefore described as a list of operations. An operation is a verb and a name, such as
 * `push refs/heads/main`, `mutation addComment` or `tool search`; only `query` has no name. The body checker, a process
 * beside the proxy, reads them from a body, and rules list those that they allow or deny, with `*` for any text:
 *
 *     github.com:443 POST /acme/app\.git/git-receive-pack push agent/* delete agent/tmp
 *
 * A few fields and mutations also have a value, as in `field event=COMMENT` (`VALUED`).
 *
 * A name has each byte outside of `\w./:@+-` as `%HH`, so it is safe in a rule, a pattern and a shell. This file
 * imports nothing, because the checker and `weir run` load it.
 */

export type BodyKind = 'git' | 'graphql' | 'mcp' | 'json';

/** The operations of one body, or the patterns of one rule. */
export interface Operations {
  kind: BodyKind;
  operations: string[];
}

/** The checker's result for a body: its operations, or why they cannot be determined. */
export type Body = Operations | { problem: string };

/** The kind of body that each verb is for. */
export const VERBS = new Map<string, BodyKind>([
  ['push', 'git'],
  ['delete', 'git'],
  ['option', 'git'],
  ['query', 'graphql'],
  ['mutation', 'graphql'],
  ['tool', 'mcp'],
  ['call', 'mcp'],
  ['field', 'json'],
]);

/**
 * The kinds whose operations do the same at whichever path a server takes them. In the others, the path names what is
 * changed: a repository, or an object of a REST API.
 */
export const SERVER_WIDE: readonly BodyKind[] = ['graphql', 'mcp'];

/** The starts of Content-Type in streaming calls. Their client waits for a response, so their body cannot be read first. */
export const STREAM_TYPES = ['application/grpc', 'application/connect+'];

/** The methods with which a client of MCP opens a session, keeps it, and learns what the server offers. */
export const HOUSEKEEPING =
  /^(initialize|ping|server\/discover|subscriptions\/listen|logging\/setLevel|notifications\/[\w/]+|(tools|prompts|resources|resources\/templates)\/list)$/;

/** The fields in whose text GitLab runs quick actions, such as a line `/approve`. */
export const TEXT_FIELDS: readonly string[] = ['body', 'description', 'note'];

/** The value of a text without quick actions, and of a mutation that sets no state. */
export const PLAIN = 'plain';

function mutations(names: string, decisive: string[]): [string, string[]][] {
  return names.split(' ').map((name) => [`mutation ${name}`, decisive]);
}

/**
 * The operations of GitHub and GitLab that can approve, merge or close, depending on a value in the body. Each mutation
 * has the names of the arguments that decide it.
 */
export const VALUED: ReadonlyMap<string, readonly string[]> = new Map([
  ...[...TEXT_FIELDS, 'event', 'state', 'state_event'].map((key): [string, string[]] => [`field ${key}`, []]),
  ...mutations('addPullRequestReview submitPullRequestReview', ['event']),
  ...mutations('updatePullRequest', ['state', 'baseRefName']),
  ...mutations('createNote createDiffNote createLatestDiffNote createImageDiffNote', ['body']),
  ...mutations('createDiscussion updateNote updateImageDiffNote', ['body']),
  ...mutations('createIssue createEpic mergeRequestCreate workItemCreate', ['description']),
  ...mutations('updateIssue updateEpic mergeRequestUpdate workItemUpdate', [
    ...['state', 'stateInput', 'stateEvent', 'description'],
  ]),
]);

/** The methods with which a REST API takes fields. All other operations need POST. */
export const FIELD_METHODS: readonly string[] = ['POST', 'PUT', 'PATCH'];

const BRANCHES = 'refs/heads/';

function hasRefs(verb: string): boolean {
  return verb === 'push' || verb === 'delete';
}

function escapeBytes(text: string): string {
  const bytes = Array.from(new TextEncoder().encode(text));
  return bytes.map((byte) => `%${byte.toString(16).toUpperCase().padStart(2, '0')}`).join('');
}

/** Returns the operation for a name in a body. */
export function operation(verb: string, name: string): string {
  return `${verb} ${name.replaceAll(/[^\w./:@+-]+/g, escapeBytes)}`;
}

/** Returns the pattern for a name as a user writes it. `*` and escapes stay, and a ref without `refs/` is a branch. */
export function operationPattern(verb: string, name: string): string {
  const [, start = '', value] = /^(\w+)=([\w/*]+)$/.exec(name) ?? [];
  // The checker writes the names of quick actions in lower case.
  if (value !== undefined && VALUED.has(`${verb} ${start}`))
    return `${verb} ${start}=${value.startsWith('/') ? value.toLowerCase() : value}`;
  const escaped = name.replaceAll(/%[\da-f]{2}|[^\w./:@+*-]/giu, (part) =>
    part.length === 3 ? part.toUpperCase() : escapeBytes(part),
  );
  return `${verb} ${hasRefs(verb) && !name.startsWith('refs/') ? BRANCHES : ''}${escaped}`;
}

export function hasValue(text: string): boolean {
  return text.includes('=');
}

export function withoutValue(text: string): string {
  return text.replace(/=.*/, '');
}

/** Returns the patterns of a rule, with those by which a name without a value stands for all its values. */
export function withAllValues(patterns: readonly string[]): string[] {
  const isValued = (pattern: string): boolean =>
    [...VALUED.keys()].some((each) => fits(pattern.toLowerCase(), each.toLowerCase()));
  return [...patterns, ...patterns.filter(isValued).map((pattern) => `${pattern}=*`)];
}

/** Formats operations as they are written at the end of an entry of `weir.egress`, as in `push a|b delete c`. */
export function operationWords(operations: readonly string[]): string {
  const names = new Map<string, string[]>();
  // The patterns of `withAllValues` go without saying.
  const written = operations.filter(
    (each) => !each.endsWith('=*') || !operations.includes(withoutValue(each)),
  );
  for (const [verb = '', name = ''] of written.map((each) => each.split(' '))) {
    const isBranch = hasRefs(verb) && name.startsWith(BRANCHES) && !name.startsWith(`${BRANCHES}refs/`);
    names.set(verb, [...(names.get(verb) ?? []), isBranch ? name.slice(BRANCHES.length) : name]);
  }
  return Array.from(names, ([verb, all]) => `${verb} ${all.join('|')}`.trimEnd()).join(' ');
}

/**
 * Returns the operations at the end of the narrowest entry that allows a body. Returns undefined for a body without
 * operations, such as the empty one that git sends before a large push. For MCP, any entry allows such a message.
 */
export function allowingWords({ kind, operations }: Operations): string | undefined {
  if (operations.length > 0) return operationWords(operations);
  return kind === 'mcp' ? 'call initialize' : undefined;
}

/**
 * Whether a name matches a pattern. It takes the earliest match of each part, so it never backtracks. A `*` in a name does
 * not reach into a value.
 */
function fits(pattern: string, name: string): boolean {
  if (hasValue(pattern) !== hasValue(name)) return false;
  const [first = '', ...parts] = pattern.split('*');
  const last = parts.pop();
  if (last === undefined) return name === first;
  let at = first.length;
  for (const part of parts) {
    at = name.indexOf(part, at);
    if (at < 0) return false;
    at += part.length;
  }
  return name.startsWith(first) && name.endsWith(last) && at <= name.length - last.length;
}

/** Whether a body is of the rule's kind, and the rule lists each of its operations. */
export function allowsBody(rule: Operations, body: Body): boolean {
  if ('problem' in body || body.kind !== rule.kind) return false;
  return body.operations.every((each) => rule.operations.some((pattern) => fits(pattern, each)));
}

/** Whether a body has one of the rule's operations in any case, or may have one because it could not be read as that kind. */
export function mayHaveOperation(rule: Operations, body: Body): boolean {
  if ('problem' in body || body.kind !== rule.kind) return true;
  const patterns = rule.operations.map((each) => each.toLowerCase());
  return body.operations.some((each) => patterns.some((pattern) => fits(pattern, each.toLowerCase())));
}
