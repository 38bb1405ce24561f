/**
 * Decides which requests get a secret. The proxy adds a secret of `weir secret`, such as an API key, to a container's
 * requests, and must send it only to the destinations ("targets") that the user has listed with `--for`.
 *
 * Each target is stored as `NAME[:PORT][PATH]`, omitting the port 443. For example, `api.example.com/v1/.*` limits the
 * secret to those paths on port 443.
 */
import { partsIn } from './requests/compose.ts';
import { parsePattern } from './requests/pattern.ts';
import { matchesTarget } from './requests/target.ts';
import { selectsName } from './resolve/dns-name.ts';
import type { HttpRule } from './rule.ts';

export const SECRET_PORT = 443;

export interface SecretTarget {
  /** A DNS name or a pattern, as in `weir.egress`. */
  name: string;
  port: number;
  /** A pattern for the whole path, which starts with a slash. Default: every request. */
  path?: string;
}

/**
 * Matches a path that some servers read as a different one: it has two slashes, a segment that starts with two dots, a
 * separator or dot that is encoded twice, or overlong UTF-8. Such a request gets no secret that is limited to paths. The
 * syntax is valid in both PCRE and JavaScript.
 */
export const AMBIGUOUS_PATH = String.raw`[^?\n]*?(?:[/\\](?:[/\\]|(?:\.|%2[eE]){2})|%25(?:2[eEfF5]|5[cC])|%[cC][01])`;

export function secretTarget(text: string): SecretTarget {
  const [, name = '', port = SECRET_PORT, path] = /^([^:/]*)(?::(\d+))?(\/.*)?$/.exec(text) ?? [];
  return { name, port: Number(port), ...(path !== undefined && { path }) };
}

/** Returns the patterns of the DNS names in `targets`; with `port`, only those for this port. */
export function secretNames(targets: readonly string[] = [], port?: number): string[] {
  const fitting = targets.map(secretTarget).filter((target) => (port ?? target.port) === target.port);
  return [...new Set(fitting.map(({ name }) => name))];
}

/**
 * Returns the requests to a server that get the secret; undefined for all of them. `targets` are the secret's destinations,
 * and `name` is the server's. An empty list means that no request gets it.
 */
export function secretPaths(
  targets: readonly string[],
  name: string,
  port = SECRET_PORT,
): HttpRule[] | undefined {
  const serverTargets = targets
    .map(secretTarget)
    .filter((target) => target.port === port && selectsName(target.name, name));
  const rules = serverTargets.flatMap(({ path }): HttpRule[] =>
    path === undefined ? [] : [{ path, anyQuery: true }],
  );
  return rules.length < serverTargets.length ? undefined : rules;
}

/**
 * Whether the proxy adds a secret to a request. `paths` is a result of `secretPaths`, and `target` a path with its
 * query.
 */
export function getsSecret(paths: readonly HttpRule[] | undefined, target: string): boolean {
  if (paths === undefined) return true;
  return !new RegExp(`^${AMBIGUOUS_PATH}`).test(target) && paths.some((rule) => matchesTarget(rule, target));
}

/** Returns false if the fixed starts or ends of two patterns show that no path matches both. */
export function mayShareAPath(a: string, b: string): boolean {
  const [first = [], second = []] = [a, b].map((path) =>
    partsIn(parsePattern(path)).map((part) => (part.kind === 'byte' ? part.set : undefined)),
  );
  return !differ(first, second) && !differ(first.toReversed(), second.toReversed());
}

/** Whether two patterns differ at some position, up to the first part that is not a single set of bytes. */
function differ(a: readonly (bigint | undefined)[], b: readonly (bigint | undefined)[]): boolean {
  for (let at = 0; at < Math.max(a.length, b.length); at++) {
    const [one, other] = [a, b].map((sets) => (at < sets.length ? sets[at] : 0n));
    if (one === undefined || other === undefined) return false;
    if ((one & other) === 0n) return true;
  }
  return false;
}

/**
 * Returns the items of `weir.egress` that allow the requests which get a secret. `targets` are its `names`. Only port 443
 * gets the path, because an item with a request means plain HTTP on other ports.
 */
export function secretEgressItems(targets: readonly string[]): string[] {
  const items = targets
    .map(secretTarget)
    .map(
      ({ name, port, path }) =>
        `${name}:${port}${path !== undefined && port === SECRET_PORT ? ` ${path}` : ''}`,
    );
  return [...new Set(items)];
}
