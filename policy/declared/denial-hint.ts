/**
 * Adds a hint to a denied connection or request if the container's label `weir.egress` or `weir.ingress` almost allows
 * it. Each item of the label is checked for common misunderstandings that would explain this denial. An "origin" is a
 * label of a rule or container that holds such a list, as in `weir:from=weir.egress=db:5432`.
 *
 * For example, `weir.egress=example.com` does not allow `www.example.com`. The denial of that name gets the hint that a
 * name does not include its subdomains, and which item to add.
 */
import { WEB_PORTS } from '../../base/core/index.ts';
import { HTTPS, sharesTcpPort } from '../parse/ports.ts';
import { compileAutomaton } from '../requests/automaton.ts';
import { parsePattern } from '../requests/pattern.ts';
import { selectorName, selectsName } from '../resolve/dns-name.ts';
import type { HttpRule, PortRule } from '../rule.ts';
import { type DeniedEnds, missingCluster } from './cluster-hint.ts';
import { DENY_LABEL } from './egress-deny.ts';
import { respellItem, validItem } from './item-spelling.ts';
import { respellPath } from './path-spelling.ts';
import type { PeerItem } from './peer-text.ts';
import { splitItems, splitRequest } from './request-text.ts';
import { mistakeText, type RuleMistake, ruleMistake } from './rule-mistake.ts';
import { INSPECT_LABEL } from './sandbox-labels.ts';

export interface Denial extends DeniedEnds {
  /** The DNS names of the server. */
  names: readonly string[];
  /** The method is empty if the request is not HTTP. */
  request?: { method: string; path: string } | undefined;
}

/** Returns the mistake in one item if that mistake explains the denial. */
type Check = (denial: Denial) => RuleMistake | undefined;

/** Matches a label that holds a list of items, and captures the list. It can be a label of a rule or of an identity. */
const ORIGIN =
  /^(?:weir:from=(?:network \S+ |guest )?weir\.(?:in|e)|container:weir\.e|weir:image-e)gress=(.*)$/s;
const MAX_CACHED = 256;
const checksByOrigin = new Map<string, [item: string, check: Check][]>();

/**
 * Returns one line with the likely wrong item, how it is read, and its correction. `origins` are the labels of the
 * denying rules, or those of the client.
 */
export function denialHint(origins: readonly string[], denial: Denial): string | undefined {
  for (const [item, check] of origins.flatMap(originChecks)) {
    const mistake = check(denial);
    if (mistake !== undefined) return mistakeText(item, mistake);
  }
  return denial.request?.method === '' ? deniedRequestHint(origins, denial) : undefined;
}

/** Finds the entry of `weir.egress-deny` for which the proxy expects HTTP on this port. It may be for another server. */
function deniedRequestHint(labels: readonly string[], { port = 0 }: Denial): string | undefined {
  const text = labels.find((label) => label.startsWith(`${DENY_LABEL}=`))?.slice(DENY_LABEL.length + 1);
  if (text === undefined || WEB_PORTS.includes(port)) return undefined;
  const item = splitItems(text).find((each) => {
    // An entry may stand for a whole domain, with a dot before the name.
    const [rule] = validItem(each.replace(/^\./, '*.'))?.toPorts ?? [];
    return rule?.rules !== undefined && sharesTcpPort(rule.ports, [{ port: String(port), protocol: 'TCP' }]);
  });
  if (item === undefined) return undefined;
  const where = validItem(item)?.entity === 'host' ? 'at this host' : 'at all servers';
  const message = `with this denial, port ${port} accepts only plain HTTP, ${where}`;
  return mistakeText(item, { message, hint: `deny all of ${splitRequest(item)[0]} instead` });
}

/**
 * Returns the checks for the items of one origin. Items that are certainly wrong come first. Addresses come last,
 * because their hint would allow a whole cluster.
 */
function originChecks(origin: string): [string, Check][] {
  const text = ORIGIN.exec(origin)?.[1];
  if (text === undefined) return [];
  const known = checksByOrigin.get(origin);
  if (known !== undefined) return known;
  const items = splitItems(text);
  const listed = items.flatMap((item) => itemName(validItem(item)) ?? []);
  const certain = items.filter((item) => ruleMistake(item) !== undefined);
  const named = items.filter((item) => validItem(item)?.cidr === undefined);
  const checks = [...new Set([...certain, ...named, ...items])].flatMap((item) =>
    [otherCluster(item, items), ...checksOfItem(item, listed)].map((check): [string, Check] => [item, check]),
  );
  if (checksByOrigin.size >= MAX_CACHED) checksByOrigin.clear();
  checksByOrigin.set(origin, checks);
  return checks;
}

/** Returns the checks for one item. `listed` are the DNS names and patterns of all items in its list. */
function checksOfItem(item: string, listed: readonly string[]): Check[] {
  const parsed = validItem(item);
  if (parsed === undefined) return [];
  const [name, [rule] = []] = [itemName(parsed), parsed.toPorts];
  const ofName = name === undefined ? [] : [otherName(item, name, listed)];
  if (rule?.rules?.http !== undefined) return [ofRequests(item, name, rule), ...ofName];
  if (name === undefined) return [misreadName(item)];
  return rule === undefined ? [...ofName, otherPort(name)] : ofName;
}

function otherCluster(item: string, items: readonly string[]): Check {
  return (denial) => missingCluster(item, items, denial);
}

/** Checks for a URL that is read as a container's label, and whose host is the denied name. */
function misreadName(item: string): Check {
  const mistake = ruleMistake(item);
  const meant = mistake && itemName(validItem(respellItem(item) ?? ''));
  return ({ names }) => (meant !== undefined && selectsAny(meant, names) ? mistake : undefined);
}

/** Checks an item with an HTTP rule, if the denial is for its name and port. */
function ofRequests(item: string, name: string | undefined, rule: PortRule): Check {
  const fits = ({ names, port }: Denial): boolean =>
    port !== undefined &&
    sharesTcpPort(rule.ports, [{ port: String(port), protocol: 'TCP' }]) &&
    (name === undefined || selectsAny(name, names));
  const mistake = name === undefined && sharesTcpPort(rule.ports, [HTTPS]) ? ruleMistake(item) : undefined;
  const check = otherRequest(item, rule.rules?.http?.[0]);
  return (denial) => (fits(denial) ? (mistake ?? check(denial)) : undefined);
}

function otherRequest(item: string, { method, path }: HttpRule = {}): Check {
  const start = item.slice(0, item.length - (path ?? '').length);
  const matches = pathMatcher(path ?? '.*');
  const candidates = (path === undefined ? [] : pathsMeantBy(path)).map(([meant, message]) => ({
    matches: pathMatcher(meant),
    mistake: ruleMistake(item) ?? { message, hint: `write ${start}${meant}` },
  }));
  return ({ request, port }) => {
    if (request?.method === '' && port !== 443 && port !== 80)
      return {
        message: 'on this port, rules expect plain HTTP',
        hint: `write ${splitRequest(item)[0]} for TLS`,
      };
    if (request === undefined || method?.split('|').includes(request.method) === false) return undefined;
    const [asked = ''] = request.path.split('?', 1);
    return matches(asked) ? undefined : candidates.find((each) => each.matches(asked))?.mistake;
  };
}

/** Returns the patterns that the user may have meant by a path, each with the reason why the path as written differs. */
function pathsMeantBy(path: string): [meant: string, message: string][] {
  const { text, problems } = respellPath(path);
  if (problems.length > 0) return [[text, '']];
  if (/[|$]|\\\?/.test(path)) return [];
  if (path.endsWith('/.*')) return [[`${path.slice(0, -3)}(/.*)?`, 'the path needs the last slash']];
  const bare = path.replace(/\/$/, '');
  return [
    [`${bare}/?`, 'a slash at the end makes another path'],
    [bare === path ? `${path}(/.*)?` : `${path}.*`, 'the path does not include those below it'],
  ];
}

/** Returns a matcher for the part of a pattern before `\?`, because flows do not record the query. */
function pathMatcher(pattern: string): (path: string) => boolean {
  try {
    return compileAutomaton(parsePattern(pattern.replace(/\\\?.*/, '')));
  } catch {
    return () => false;
  }
}

/** Checks whether the denied name is the domain of the item's pattern, or a subdomain that the item does not cover. */
function otherName(item: string, selector: string, listed: readonly string[]): Check {
  const domain = selector.replace(/^\*+\./, '');
  const itemFor = (name: string): string => name + item.replace(/^[^\s:/]+/, '');
  return ({ names }) => {
    if (listed.some((each) => selectsAny(each, names))) return undefined;
    if (names.includes(domain))
      return { message: 'the pattern does not include the domain itself', hint: `add ${itemFor(domain)}` };
    const below = names.find((name) => selectsName(`**.${domain}`, name));
    if (below === undefined) return undefined;
    return domain === selector
      ? { message: 'a name does not include its subdomains', hint: `add ${itemFor(below)}` }
      : { message: '* stands for one label', hint: `write ${itemFor(`**.${domain}`)}` };
  };
}

/** Checks for a name without a port that was denied on another port than 80 or 443, because of `weir.inspect`. */
function otherPort(selector: string): Check {
  return ({ names, port, labels }) => {
    const name = names.find((each) => selectsName(selector, each));
    const isInspected = labels.some((label) => label.startsWith(`${INSPECT_LABEL}=`));
    if (name === undefined || !isInspected || [undefined, 0, 80, 443].includes(port)) return undefined;
    return {
      message: 'with weir.inspect, a name without a port allows only ports 80 and 443',
      hint: `add ${name}:${port}`,
    };
  };
}

function itemName(item: PeerItem | undefined): string | undefined {
  return item?.name && selectorName(item.name);
}

function selectsAny(selector: string, names: readonly string[]): boolean {
  return names.some((name) => selectsName(selector, name));
}
