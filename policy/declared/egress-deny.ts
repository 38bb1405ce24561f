/**
 * Turns the container label `weir.egress-deny` into policy rules. The label lists what a container must not reach even
 * if other rules allow it, such as `.example.com, 10.0.0.0/8, api.example.org:443 PUT /a/.*`. Each entry becomes a rule
 * of its own, so that the record of a denied connection can name the entry. A `site` is a denied DNS name, with the
 * entry's method and path if it has them.
 *
 * Many DNS names share an address, so denying a name's addresses would block other names too. On the web ports, the
 * proxy therefore denies the name itself. Only on the other ports does the datapath deny its addresses. A leading dot,
 * as in `.example.com`, stands for that name and all names below it.
 */
import { entityRefusal } from '../own-entities.ts';
import { type LabelKey, UserError, WEB_PORTS } from '../../base/core/index.ts';
import { HTTP, HTTPS, sharesTcpPort, withoutPort } from '../parse/ports.ts';
import { hasRequest } from '../requests/denials.ts';
import { HOUSEKEEPING, type Operations, withoutValue } from '../requests/operations.ts';
import { parsePattern } from '../requests/pattern.ts';
import { PUBLIC_NAMES, selectorName, selectsName } from '../resolve/dns-name.ts';
import type {
  DeniedName,
  EgressItem,
  Frontends,
  LabelSelector,
  NameSelector,
  PortRule,
  PortSpec,
  Rule,
} from '../rule.ts';
import { invalidItem } from './invalid-item.ts';
import { respellItem, validItem } from './item-spelling.ts';
import { ORIGIN } from './origin.ts';
import { explain, rejectMistake } from './peer-mistakes.ts';
import { parseItem, type PeerItem, splitItem, STACK_LABEL, withBothMeanings } from './peer-text.ts';
import { splitItems } from './request-text.ts';
import { containerItems, egressItem } from './rule-items.ts';
import { ruleMistake } from './rule-mistake.ts';

export const DENY_KEY = 'weir.egress-deny' satisfies LabelKey;
/** The key of the identity label for `weir.egress-deny`. Only the agent writes labels with the source `weir:`. */
export const DENY_LABEL = 'weir:egress-deny';

/**
 * @limit policy | entries in a container's label `weir.egress-deny` | The container does not start
 * (POLICY_LABEL_INVALID). A pattern such as `**.example.com` covers many names with one entry.
 */
const MAX_ENTRIES = 128;
/**
 * @limit policy | entries in `weir.egress-deny` that have an HTTP method or a path, such as `api.example.com:443 PUT
 * /a/.*` | The container does not start (POLICY_LABEL_INVALID). A path is a regular expression, so one entry can cover
 * several paths.
 */
const MAX_REQUESTS = 16;
const WEB: readonly PortSpec[] = WEB_PORTS.map((port) => ({ port: String(port), protocol: 'TCP' }));
const EVERY_PORT = (['TCP', 'UDP', 'SCTP'] as const).map((protocol) => ({ port: '0', protocol }));
/** These match parts of a path's pattern: `.git` at the end of a segment, and what follows the name of a repository. */
const GIT_SUFFIX = /(?:\\?\/)?\\?\.git(?=$|[/|)$])/g;
const AFTER_REPOSITORY =
  /(?:\\?\/(?:git-\w+-pack|info\/refs|\.[*+])?)?(?<!\\)\$?$|\\?\/git-receive-pack(?=[|)])/g;

type Labels = Readonly<Record<string, string>>;
export type NameDenial = NonNullable<Rule['denies']>;
type Denial = Pick<Rule, 'egressDeny' | 'denies'>;

/** Returns the identity label for the labels of a container, if they deny something. */
export function denyLabels(labels: Labels): string[] {
  const entries = denyEntries(labels[DENY_KEY] ?? '');
  return entries.length === 0 ? [] : [`${DENY_LABEL}=${entries.join(', ')}`];
}

function denyEntries(text: string): string[] {
  return [...new Set(splitItems(text))].filter((entry) => entry !== 'none');
}

/**
 * Returns the rules for the value of the identity label. An invalid value denies all egress. `stack` is the container's
 * Swarm stack, in which the names of services are looked up.
 */
export function denyRules(value: string, stack: string | undefined): Rule[] {
  const matchLabels = { [DENY_LABEL]: value, ...(stack !== undefined && { [STACK_LABEL]: stack }) };
  const ruleFor = (entry: string, denial: Denial): Rule => denyingRule(entry, { matchLabels }, denial);
  try {
    checkDenials(value, () => '');
    return denyEntries(value).flatMap((entry) =>
      parseDenials(entry, stack).map((each) => ruleFor(entry, each)),
    );
  } catch {
    return [ruleFor(value, { egressDeny: [{ toEntities: ['all'] }] })];
  }
}

function denyingRule(entry: string, endpointSelector: LabelSelector, denial: Denial): Rule {
  return {
    labels: [`${ORIGIN}=${DENY_KEY}=${entry}`],
    endpointSelector,
    enableDefaultDeny: { egress: false },
    ...denial,
  };
}

/**
 * Returns the deny rules for an `unwanted` entry of a preset: a request that the tool makes, but does not need. Throws
 * UserError POLICY_LABEL_INVALID unless it has a DNS name.
 */
export function unwantedRules(entry: string, preset: string, endpoints: LabelSelector): Rule[] {
  return parseDenials(entry).map(({ denies, ...rest }) => {
    if (denies === undefined)
      throw invalidItem('only a DNS name can be unwanted', 'write unwanted NAME, or remove it');
    const site = { ...denies.site, text: `${entry}, which is unwanted in ${preset}` };
    const rule = denyingRule(entry, endpoints, { ...rest, denies: { ...denies, site } });
    return { ...rule, labels: [...(rule.labels ?? []), `${ORIGIN}=preset=${preset}`], unwantedBy: preset };
  });
}

/**
 * Throws UserError POLICY_LABEL_INVALID for the first wrong entry. `place` describes an entry's position for the
 * message.
 */
export function checkDenials(
  text: string,
  place = (at: number): string => `label ${DENY_KEY}, entry ${at}`,
): void {
  const entries = denyEntries(text);
  if (entries.length > MAX_ENTRIES)
    throw invalidItem(
      `${place(MAX_ENTRIES + 1)}: more than ${MAX_ENTRIES} entries`,
      'write patterns such as **.example.com',
    );
  let requests = 0;
  for (const [at, entry] of entries.entries()) {
    try {
      requests += parseDenials(entry).filter(({ denies }) => denies && hasRequest(denies.site)).length;
      if (requests > MAX_REQUESTS)
        throw invalidItem(`more than ${MAX_REQUESTS} entries have a request`, 'join paths as in /(a|b)');
    } catch (error) {
      if (!(error instanceof UserError)) throw error;
      const [message, hint] = explainDenial(error, entry, entries.slice(0, at));
      throw invalidItem(`${place(at + 1)} ${JSON.stringify(entry)}: ${message}`, hint);
    }
  }
}

/**
 * Returns the message and hint for a refused entry. An entry that `weir.egress` would refuse too gets the same explanation
 * as there.
 */
function explainDenial(
  error: UserError,
  entry: string,
  before: readonly string[],
): [message: string, hint: string] {
  if (validItem(entry) !== undefined || /^[@.]/.test(entry)) return [error.message, error.hint ?? ''];
  const { message, hint = '' } = explain(entry, before) ?? error;
  const meant = respellItem(entry);
  return [message, meant ? `write ${meant}` : hint];
}

/** Parses an entry into one denial, or into two for `.example.com`: the name itself, and the names below it. */
function parseDenials(text: string, stack?: string): Denial[] {
  if (!text.startsWith('.')) return [parseDenial(text, stack)];
  const below = parseDenial(`**${text}`, stack);
  // A top-level domain gets no denial for itself: it has no server, and a name without a dot would mean a container.
  const all = /^\.[^:/\s]+\.[^:/\s]/.test(text) ? [parseDenial(text.slice(1), stack), below] : [below];
  return all.map(({ denies, ...rest }) => {
    if (denies === undefined) throw invalidItem('is not a domain', 'write it as in .example.com');
    return { ...rest, denies: { ...denies, site: { ...denies.site, text } } };
  });
}

function parseDenial(text: string, stack?: string): Denial {
  if (text.startsWith('@'))
    throw invalidItem('a preset cannot be denied', 'write its names, which "weir preset show" lists');
  if (/^[-\w]+\.weir(:\S+)?$/.test(text)) return serviceDenial(text);
  rejectMistake(text);
  const { name, ...item } = withBothMeanings(parseItem(text, stack));
  requireDeniable(name !== undefined, item);
  const [portRule] = item.toPorts ?? [];
  if (name === undefined && portRule?.rules) return hostRequestDenial(text, item.entity, portRule);
  const mistake = ruleMistake(text);
  if (mistake !== undefined) throw invalidItem(mistake.message, mistake.hint);
  if (name === undefined) return { egressDeny: [egressItem(item), ...frontendItems(text, item)] };
  return portRule?.rules ? requestDenial(text, name, portRule) : nameDenial(text, name, item.toPorts);
}

function requireDeniable(isName: boolean, item: PeerItem): void {
  const refusal = entityRefusal(item.entity, 'egress', item);
  if (refusal !== undefined) throw invalidItem(...refusal);
  if (item.isUnchecked) throw invalidItem('any-name cannot be denied', 'write the name and its port alone');
  if (isName && item.icmps)
    throw invalidItem('a ping has no name in it', 'write an address, or the name alone');
}

/** Denies only the service of an entry such as `git.weir:2222`, and no container. */
function serviceDenial(text: string): Denial {
  const { toPorts } = parseItem(text.replace(/^[^:]*/, 'world'));
  return { egressDeny: [{ toFrontends: [`service:${text.split('.')[0]}`], ...(toPorts && { toPorts }) }] };
}

/** Returns the item that extends a denial to the ports which weir forwards, by the address and port that the client uses. */
function frontendItems(text: string, item: PeerItem): EgressItem[] {
  const [frontends, { toPorts }] = [deniedFrontends(text, item), item];
  return frontends === undefined || item.icmps !== undefined
    ? []
    : [{ toFrontends: [frontends], ...(toPorts && { toPorts }) }];
}

/**
 * `host` alone stands only for the host's own programs, as in a policy file. A range of addresses stands for no service,
 * because `10.0.0.0/8` would deny them all.
 */
function deniedFrontends(text: string, { cidr, endpoints, entity }: PeerItem): Frontends | undefined {
  if (entity === 'host') return text === 'host' ? undefined : 'host';
  const [, address] = /^([\d.]+(?=\/32$)|.+(?=\/128$))/.exec(cidr ?? '') ?? [];
  if (address !== undefined) return `service:${address}`;
  const { peer } = splitItem(text);
  return endpoints !== undefined && /^[-\w]+$/.test(peer) ? `service:${peer}` : undefined;
}

/** Whether an entry is for the host, and for no port of TLS, inside which the proxy sees only requests to DNS names. */
function isPlainPortOfHost(entity: string | undefined, { ports }: PortRule): boolean {
  return (
    entity === 'host' &&
    !sharesTcpPort(
      ports,
      WEB.filter(({ port }) => port !== HTTP.port),
    )
  );
}

/**
 * Denies some HTTP requests to a port of this host. If the port is published, all connections to it are denied, because
 * they get the proxy's rules for the container. Throws UserError POLICY_LABEL_INVALID for another peer.
 */
function hostRequestDenial(text: string, entity: string | undefined, portRule: PortRule): Denial {
  if (!isPlainPortOfHost(entity, portRule))
    throw invalidItem('only requests to a DNS name can be denied', 'write the peer and its port alone');
  const { site, ...rest } = requestDenial(text, { matchName: 'host.docker.internal' }, portRule).denies!;
  const quic = quicPorts(portRule.ports);
  const egressDeny: EgressItem[] = [
    { toEntities: ['host'], toPorts: [{ ports: quic }] },
    { toFrontends: ['host'], toPorts: [{ ports: [...portRule.ports, ...quic] }] },
  ];
  return { egressDeny, denies: { ...rest, site: { ...site, isHost: true } } };
}

/** Denies some HTTP requests to a name. The proxy checks for them (`denies`), and the datapath drops QUIC (`egressDeny`). */
function requestDenial(text: string, name: NameSelector, { ports, rules }: PortRule): Denial {
  const [http] = rules?.http ?? [];
  if (http === undefined)
    throw invalidItem('only a request of HTTP can be denied', 'write it as in api.example.com:443 PUT /a/.*');
  const { method, path, body } = http;
  if (/\\\?|\[\?|%3f/i.test(path ?? ''))
    throw invalidItem('a query cannot be denied, because it has too many spellings', 'write the path alone');
  const server = { text, name: selectorName(name) };
  const quic = { name, toPorts: [{ ports: quicPorts(ports) }] };
  // The server may also be a container with this name.
  const egressDeny = [quic, ...containerItems([quic])].map(egressItem);
  if (typeof body !== 'object') {
    const site = { ...server, ...(method && { method }), ...(path && { path }) };
    return { egressDeny, denies: { site, ports, isWhole: false } };
  }
  requirePost(method);
  // A server may accept operations without POST, and without TLS.
  const site = {
    ...server,
    ...(path && { path: body.kind === 'git' ? pushPaths(path) : path }),
    body: withUnknownValues(withTools(body)),
  };
  return {
    egressDeny,
    denies: { site, ports: sharesTcpPort(ports, [HTTPS]) ? [...ports, HTTP] : ports, isWhole: false },
  };
}

/** Throws UserError for fields with PUT or PATCH. A denial reads only the body of a POST, and would deny all the others. */
function requirePost(method: string | undefined): void {
  if (method !== 'POST')
    throw invalidItem(
      'a field can be denied only with POST',
      'list the allowed fields instead, or deny the whole request',
    );
}

/** Whether a denial concerns neither containers nor hosts, as one of `*` and an unwanted request of a preset do. */
export function isForPublicServers({ denies, unwantedBy }: Rule): boolean {
  return denies?.site.name === PUBLIC_NAMES || unwantedBy !== undefined;
}

/** Whether a rule denies a DNS name that a container or a host may have. */
export function mayLeadInside(rule: Rule): boolean {
  return rule.denies !== undefined && rule.denies.site.isHost !== true && !isForPublicServers(rule);
}

/**
 * Whether a rule denies its requests at this host and the cluster's other hosts, whatever name the client sends. A name may
 * lead there, but their addresses never get the identity of a name.
 */
export function holdsAtHosts(rule: Rule): boolean {
  return rule.denies !== undefined && hasRequest(rule.denies.site) && !isForPublicServers(rule);
}

/**
 * Returns the pattern for the paths at which a repository takes a push. `path` is one of them, or another URL of the
 * repository. Git servers accept its name with and without `.git` and `/.git`.
 */
function pushPaths(path: string): string {
  const written = path.replaceAll(GIT_SUFFIX, '($&)?');
  const pushes = String.raw`(${written.replaceAll(AFTER_REPOSITORY, '')})(\.git)?(/\.git)?/git-receive-pack`;
  // A pattern can also have the last segment in another form, as in `/app/git-.*`.
  const others = written.replaceAll(/\\?\/git-receive-pack/g, String.raw`(\.git)?$&`);
  const all = /^[^|]*\/(?:git-\w+-pack|info\/refs)$/.test(path) ? pushes : `${pushes}|${others}`;
  parsePattern(all); // throws if it has become too large
  return all;
}

/** Adds all tools to a denial of the method that calls them, for which the checker reports only the tool. */
function withTools(body: Operations): Operations {
  const hasMethod = body.operations.some((each) => /^call tools\/(call|\*)$/i.test(each));
  return hasMethod ? { ...body, operations: [...body.operations, 'tool *'] } : body;
}

/** Adds to a denied value the operation without one, which the checker reports for a value that it does not understand. */
function withUnknownValues({ kind, operations }: Operations): Operations {
  return { kind, operations: [...new Set([...operations, ...operations.map(withoutValue)])] };
}

/** Returns a warning for each denied method of MCP that is no operation, because every session needs it. */
export function ineffectiveDenials(text: string): string[] {
  const operations = denyRules(text, undefined).flatMap(({ denies }) => denies?.site.body?.operations ?? []);
  return [...new Set(operations)]
    .filter((each) => HOUSEKEEPING.test(each.replace(/^call /, '')))
    .map((each) => `denying ${each} has no effect, because sessions need it: deny tools, or the server`);
}

/** Denies a whole name: by the proxy on the web ports (`denies`), and by its addresses on all others (`egressDeny`). */
function nameDenial(text: string, name: NameSelector, toPorts: PortRule[] | undefined): Denial {
  const ports: PortSpec[] = toPorts?.[0]?.ports ?? EVERY_PORT;
  const proxied = WEB.filter((port) => sharesTcpPort(ports, [port]));
  const others = proxied.reduce(
    (rest, port) => rest.flatMap((spec) => (spec.protocol === 'TCP' ? withoutPort(spec, port) : spec)),
    ports,
  );
  const site = { text, name: selectorName(name) };
  const isWeb = ({ port, endPort }: PortSpec): boolean => !endPort && WEB_PORTS.includes(Number(port));
  const needsAddress = toPorts !== undefined && site.name !== PUBLIC_NAMES && !ports.every(isWeb);
  return {
    egressDeny: [
      { toFQDNs: [name], toPorts: [{ ports: [...others, ...quicPorts(proxied)] }] },
      ...containerItems([{ name, ...(toPorts && { toPorts }) }]).map(egressItem),
    ],
    denies: { site, ports: proxied, isWhole: toPorts === undefined, ...(needsAddress && { needsAddress }) },
  };
}

/** Returns the same ports for UDP. They are denied, because QUIC would bypass the proxy. */
function quicPorts(ports: readonly PortSpec[]): PortSpec[] {
  return ports.map((port) => ({ ...port, protocol: 'UDP' }));
}

/**
 * Returns a warning for each entry that denies only part of a domain, while an `allowed` pattern covers another part
 * that the user probably meant too. For example, denying `example.com` leaves `www.example.com` open.
 */
export function narrowDenials(text: string, allowed: readonly string[]): string[] {
  const sitesOf = (entry: string): DeniedName[] =>
    denyRules(entry, undefined).flatMap(({ denies }) => denies?.site ?? []);
  const entries = denyEntries(text);
  const denied = entries.flatMap(sitesOf).filter((site) => !hasRequest(site));
  const isOpen = (name: string): boolean =>
    allowed.some((each) => each.includes('*') && selectsName(each, name)) &&
    !denied.some((site) => selectsName(site.name, name));
  return denied.flatMap(({ name, text: entry }) => {
    const domain = name.replace(/^\*+\./, '');
    const open = domain.includes('*') ? undefined : [`www.${domain}`, domain].find(isOpen);
    const whole = entry.replace(/^(\*+\.)?/, '.');
    return open === undefined
      ? []
      : `denying ${entry} leaves ${open} open: write ${whole} for the whole domain`;
  });
}

/** Returns a function that finds the denials in the label's value which concern a container or a host with a name. */
export function denialsAtContainer(text: string): (name: string) => NameDenial[] {
  const all = denyRules(text, undefined).flatMap((rule) => (mayLeadInside(rule) && rule.denies) || []);
  return (name) => all.filter(({ site }) => selectsName(site.name, name.toLowerCase()));
}
