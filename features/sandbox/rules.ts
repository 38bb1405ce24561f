/**
 * Turns the options of `weir run` (`--allow`, `--deny`, `--ingress`, `--rules` and `--secret`) into the Docker labels
 * that restrict the sandbox: `weir.egress`, `weir.egress-deny` and `weir.ingress`. It refuses invalid values, and warns
 * about combinations that do not do what the user probably means. plan.ts adds the labels to the container.
 *
 * For example, `--allow pypi.org:443 --allow localhost:11434` yields `weir.egress=pypi.org:443, host:11434/tcp`, and
 * the port 11434 to be relayed to the host's loopback device.
 *
 * The "sites" of a secret are the destinations to whose requests the proxy adds it.
 */
import { type api, TLS_PORTS, UserError } from '../../base/core/index.ts';
import type { PolicyLabels } from '../../network/endpoint/index.ts';
import type { HostPresets } from '../../network/index.ts';
import {
  checkDenials,
  checkItems,
  DENY_KEY,
  denyLabels,
  type Direction,
  exampleName,
  holdsAtHosts,
  isPreset,
  LEARN_ITEM,
  ineffectiveDenials,
  narrowDenials,
  parseItem,
  type PeerItem,
  POLICY_KEYS,
  PUBLIC_NAMES,
  type Rule,
  ruleMistake,
  secretEgressItems,
  secretNames,
  type SecretTarget,
  secretTarget,
  selectsName,
  sharesTcpPort,
  splitItem,
  splitItems,
  unwantedEntry,
  DOCKER_HOST,
} from '../../policy/index.ts';
import type { Secret } from '../secrets/index.ts';

interface Sources {
  policyLabels: PolicyLabels;
  presets: Pick<HostPresets, 'current'>;
}

type EgressItem = NonNullable<Rule['egress']>[number];

const LOCALHOST = 'localhost';
const LOOPBACK_RANGES = ['127.0.0.1/32', '::1/128'];
const WHOLE_RANGES = ['0.0.0.0/0', '::/0'];
const OPTIONS = { ingress: '--ingress', egress: '--allow' };

/** Returns the value of the label `weir.ingress`. Throws UserError POLICY_LABEL_INVALID. */
export function planIngress(parts: Sources, texts: readonly string[]): string {
  return joinItems(givenItems(parts, texts, 'ingress'));
}

/**
 * Returns the value of the label `weir.egress`, the ports of localhost, and warnings. Throws UserError
 * POLICY_LABEL_INVALID.
 *
 * `--secret` also allows the destinations of the secret, but only if no rule names any of them. For example, with
 * `--allow 'api.github.com:443 GET'`, a secret for api.github.com adds nothing, because that would widen the rule.
 * There is then a warning for each other destination of the secret, which stays denied.
 */
export function planEgress(
  parts: Sources,
  { allow = [], ruleFiles = [] }: Pick<api.SandboxSpec, 'allow' | 'ruleFiles'>,
  secrets: readonly Secret[],
): { egress: string; localhost: number[]; warnings: string[] } {
  const lines = linesOf(ruleFiles).filter(({ item }) => unwantedEntry(item) === undefined);
  const given = [
    ...lines.flatMap(({ item, place }) => givenItems(parts, [item], 'egress', place)),
    ...givenItems(parts, allow, 'egress'),
  ];
  const { items, localhost } = withLocalhost(given);
  const allowed = sandboxRules(parts, joinItems(items)).flatMap(({ egress = [] }) => egress);
  // If no rule names any destination of a secret, all its destinations are added, as `sites`.
  const hasRule = (site: string): boolean => allowed.some((item) => namesSite(item, secretTarget(site)));
  const secretsWithRule = secrets.filter(({ names = [] }) => names.some(hasRule));
  const sites = secrets.flatMap((secret) =>
    secretsWithRule.includes(secret) ? [] : secretEgressItems(secret.names ?? []),
  );
  // Secrets from recipes get no warning, because a recipe has more destinations than most jobs need.
  const warnings = secretsWithRule
    .filter(({ bindings }) => bindings === undefined)
    .flatMap(({ name, names = [] }) =>
      secretEgressItems(names.filter((site) => !hasRule(site))).map(
        (item) => `rules name only some sites of the secret ${name}; for another one, add --allow '${item}'`,
      ),
    );
  // With an entry such as `*:443 GET`, the user wants reading only. A secret's own destinations allow more, so warn.
  const limitsRequests = items.some(limitsPublicRequests);
  for (const { name, names = [] } of limitsRequests
    ? secrets.filter((secret) => !secretsWithRule.includes(secret))
    : [])
    warnings.push(
      `the secret ${name} allows every request to ${secretNames(names).join(', ')}, also changes; a rule or preset for these replaces that`,
    );
  const isRelayed = (item: string): boolean => localhost.includes(Number(splitItem(item).port));
  for (const item of localhost.length > 0 ? given.filter((each) => isHostItem(each) && !isRelayed(each)) : [])
    warnings.push(
      `with a port of localhost, ${DOCKER_HOST} leads only to these ports: write localhost:PORT in place of ${item}`,
    );
  return { egress: joinItems([...items, ...sites]), localhost, warnings };
}

/** Parses a valid entry. A preset and `* learn` have no peer of their own. */
function parsed(item: string): PeerItem {
  return isPreset(item) || item === LEARN_ITEM ? {} : parseItem(item);
}

/** Whether a valid entry allows only certain requests to all public names, as `*:443 GET` does. */
function limitsPublicRequests(item: string): boolean {
  const { name, toPorts = [] } = parsed(item);
  return name?.matchPattern === PUBLIC_NAMES && toPorts.some(({ rules }) => rules !== undefined);
}

/** Whether a valid entry allows every address, of one family or of both. */
function allowsEveryAddress(item: string): boolean {
  const { entity, cidr = '' } = parsed(item);
  return entity === 'world' || entity === 'internet' || entity === 'all' || WHOLE_RANGES.includes(cidr);
}

/** Whether the peer of a valid entry is written as `host`. */
function isHostItem(item: string): boolean {
  return splitItem(item).peer === 'host';
}

/** Whether the peer of a valid entry is written as `host.docker.internal`. */
export function isDockerHostItem(item: string): boolean {
  return splitItem(item).peer === DOCKER_HOST;
}

/** Returns the entries of the files of `--rules`, each with its file and line for error messages. */
function linesOf(files: NonNullable<api.SandboxSpec['ruleFiles']>): { item: string; place: string }[] {
  return files.flatMap(({ path, text }) =>
    // The added line break makes the parser treat the line as part of a list, in which it may be a comment.
    text
      .split(/\r\n|[\r\n]/)
      .flatMap((line, at) => splitItems(`${line}\n`).map((item) => ({ item, place: `${path}:${at + 1}` }))),
  );
}

/**
 * Replaces the entries for localhost with entries for `host`, and returns their ports. The name `host.docker.internal`
 * can have only one address, so its ports then lead to the host's loopback device too.
 */
function withLocalhost(given: readonly string[]): { items: string[]; localhost: number[] } {
  const isUsed = given.some(isLocalhostItem);
  const ports = given.map((item) =>
    isLocalhostItem(item) || (isUsed && isDockerHostItem(item)) ? localhostPort(item) : undefined,
  );
  return {
    items: given.map((item, at) =>
      ports[at] === undefined ? item : `host:${ports[at]}/tcp ${splitItem(item).request}`.trimEnd(),
    ),
    localhost: [...new Set(ports.flatMap((port) => port ?? []))],
  };
}

/** Returns the port of an entry for localhost. Throws UserError POLICY_LABEL_INVALID unless it has exactly one TCP port. */
function localhostPort(item: string): number {
  const [entry] = parsed(item).toPorts ?? [];
  const tcp = entry?.ports.find(({ protocol }) => protocol === 'TCP');
  const isSingle = tcp !== undefined && tcp.port !== '0' && tcp.endPort === undefined;
  if (isSingle && entry?.rules?.kafka === undefined) return Number(tcp.port);
  throw new UserError(
    'POLICY_LABEL_INVALID',
    `--allow ${JSON.stringify(item)}: localhost takes one TCP port, and only requests of HTTP`,
    {
      hint: 'write --allow localhost:11434',
    },
  );
}

/** Returns the first entry of a value of `weir.egress` that restricts the requests to one of these ports of localhost. */
export function findLocalhostRequest(egress: string, localhost: readonly number[]): string | undefined {
  return splitItems(egress).find((item) => localhost.some((port) => item.startsWith(`host:${port}/tcp `)));
}

/** Whether the peer of a valid entry is `localhost` or its address. */
export function isLocalhostItem(item: string): boolean {
  return hasLocalhostName(item) || LOOPBACK_RANGES.includes(parsed(item).cidr ?? '');
}

/** Whether the peer of an entry is written as `localhost`. The entry need not be valid. */
function hasLocalhostName(item: string): boolean {
  const lower = item.toLowerCase();
  // `splitItem` throws for an IPv6 address without brackets, which cannot start with this name.
  return lower.startsWith(LOCALHOST) && splitItem(lower).peer === LOCALHOST;
}

/**
 * Returns the value of the label `weir.egress-deny`. Throws UserError POLICY_LABEL_INVALID, also if it denies DNS names
 * while `egress` allows every address: a program could then reach a denied server by its address.
 */
export function planDenials(
  parts: Sources,
  { deny = [], ruleFiles = [] }: Pick<api.SandboxSpec, 'deny' | 'ruleFiles'>,
  egress: string,
  localhost: readonly number[],
): string {
  const ofFiles = linesOf(ruleFiles).flatMap(({ item, place }) => {
    const entry = unwantedEntry(item);
    checkDenials(entry ?? '', () => place);
    return entry ?? [];
  });
  const text = joinItems([...deny.flatMap(splitItems).map(deniedAtHost), ...ofFiles]);
  checkDenials(text, () => '--deny');
  const rules = parts.policyLabels.rulesOf(denyLabels({ [DENY_KEY]: text }));
  for (const port of localhost) checkRelayedPort(port, rules);
  const hasNames = rules.some(({ denies }) => denies && !denies.site.isHost);
  const wide = hasNames ? splitItems(egress).find(allowsEveryAddress) : undefined;
  if (wide === undefined) return text;
  throw new UserError(
    'POLICY_LABEL_INVALID',
    `with --allow ${wide}, a program can reach a site of --deny without naming it`,
    {
      hint: "write --allow '*' for all public sites",
    },
  );
}

/** Replaces localhost by `host` in an entry of `--deny`, and also its address in an entry with a request. */
function deniedAtHost(item: string): string {
  if (hasLocalhostName(item)) return `host${item.slice(LOCALHOST.length)}`;
  return item.replace(/^(127\.0\.0\.1|\[::1\])(?=:\S+\s+\S)/, 'host');
}

/** Throws UserError POLICY_LABEL_INVALID if requests are denied on a port of TLS at localhost, where the proxy checks only HTTP. */
function checkRelayedPort(port: number, rules: readonly Rule[]): void {
  if (!TLS_PORTS.includes(port)) return;
  for (const { site, ports } of rules.filter(holdsAtHosts).flatMap(({ denies }) => denies ?? []))
    if (sharesTcpPort(ports, [{ port: String(port), protocol: 'TCP' }]))
      throw new UserError(
        'POLICY_LABEL_INVALID',
        `--deny ${JSON.stringify(site.text)} cannot be checked on localhost:${port}`,
        {
          hint: `let the server listen on another address than 127.0.0.1, and write --allow ${DOCKER_HOST}:${port}`,
        },
      );
}

/** Returns a warning for each entry of `denials` that has no effect, or is too narrow for the patterns of `egress`. */
export function denialWarnings(parts: Sources, denials: string, egress: string): string[] {
  const names = sandboxRules(parts, egress)
    .flatMap((rule) => rule.egress ?? [])
    .flatMap(({ toFQDNs = [] }) => toFQDNs.flatMap(({ matchPattern }) => matchPattern ?? []));
  return [...narrowDenials(denials, names), ...ineffectiveDenials(denials)];
}

/** Whether a value of `weir.egress` names a host with the port of SSH. */
export function allowsSsh(parts: Sources, egress: string, name: string): boolean {
  const items = sandboxRules(parts, egress).flatMap((rule) => rule.egress ?? []);
  // An entry without a port does not count, because a sandbox limits it to the ports of the web.
  const hasPort = ({ toPorts = [] }: EgressItem): boolean =>
    toPorts.some(({ ports }) => ports.some(({ port }) => port === '22'));
  return items.some((item) => hasPort(item) && namesSite(item, { name, port: 22 }));
}

/**
 * Returns whether an entry names a secret's destination. `*` does not count, so a secret adds its own destinations
 * beside it.
 */
function namesSite({ toFQDNs = [], toPorts = [], icmps }: EgressItem, { name, port }: SecretTarget): boolean {
  if (icmps !== undefined) return false;
  const secretPorts = [{ port: String(port), protocol: 'TCP' as const }];
  if (toPorts.length > 0 && !toPorts.some(({ ports }) => sharesTcpPort(ports, secretPorts))) return false;
  return toFQDNs
    .flatMap(({ matchName, matchPattern }) => matchName ?? matchPattern ?? [])
    .filter((each) => each !== PUBLIC_NAMES)
    .some((each) => selectsName(each, exampleName(name)) || selectsName(name, exampleName(each)));
}

function joinItems(items: readonly string[]): string {
  return [...new Set(items.filter((item) => item !== 'none'))].join(', ') || 'none';
}

/** Checks the values of an option, and returns their entries. `option` starts the message of an error. */
function givenItems(
  { presets }: Sources,
  texts: readonly string[],
  direction: Direction,
  option = OPTIONS[direction],
): string[] {
  for (const text of texts) checkItems(text, direction, () => option, presets.current);
  const items = texts.flatMap(splitItems);
  for (const item of items) {
    const { message, hint = '' } = ruleMistake(item) ?? {};
    if (message !== undefined)
      throw new UserError('POLICY_LABEL_INVALID', `${option} ${JSON.stringify(item)}: ${message}`, { hint });
  }
  return items;
}

/** Returns the rules for a value of `weir.egress`. */
export function sandboxRules({ policyLabels }: Sources, egress: string): Rule[] {
  return policyLabels.rulesOf([`container:${POLICY_KEYS.egress}=${egress}`]);
}
