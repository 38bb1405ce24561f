/**
 * Finds rules that allow the proxy in a container's own variables, such as HTTPS_PROXY. That proxy reaches every server, so
 * allowing it bypasses the container's other egress rules. A layer has the rules of one source, such as a label or a
 * network; a connection must pass every layer (policy/rule.ts).
 */
import { cidrContains, HTTPS_PORT, parseCidr, TCP, tryAddress } from '../../base/core/index.ts';
import { NAME_LABEL, RESERVED } from '../../base/identity/index.ts';
import { ruleOfTexts } from '../declared/declared-rules.ts';
import { SERVICE_LABELS } from '../declared/peer-text.ts';
import { splitItems } from '../declared/request-text.ts';
import { compile } from '../resolve/compile.ts';
import type { CompiledItem, CompiledRule } from '../resolve/compiled-policy.ts';
import { selectsName } from '../resolve/dns-name.ts';
import { entryCovers, PEER_ANY, PEER_WORLD } from '../resolve/entry.ts';
import type { Peer } from '../resolve/isolation.ts';

const VARIABLE =
  /^((?:https?|all)_proxy)=\s*(?:([a-z\d]+):\/\/)?(?:.*@)?([-\w.]+|\[[\da-f:.]+\])(?::(\d+))?(?:\/[^@]*)?\s*$/is;
const IN_CONTAINER = /^(localhost|127\.[\d.]+|::1)$/;
/** The ports to check if a variable has none: curl uses 1080, and most other programs use the scheme's port. */
const DEFAULT_PORTS: Partial<Record<string, number[]>> = { http: [80, 1080], https: [HTTPS_PORT] };
/** An arbitrary number in the range of container identities. */
const SOME_CONTAINER = 0xffff;

/** A proxy in the environment of a container, without its credentials. */
export interface ProxyVariable {
  variable: string;
  host: string;
  port: number;
}

/** The addresses and peers that the host name in a proxy variable resolves to. */
export interface ProxyHost {
  addresses: readonly string[];
  /** Containers, and reserved identities of hosts. */
  peers: readonly Peer[];
}

/**
 * Returns the proxies in an environment, whose entries have the form NAME=VALUE. A variable without a port yields one for
 * each likely port. Proxies on the container's own loopback address are left out.
 */
export function findProxyVariables(environment: readonly string[]): ProxyVariable[] {
  return environment.flatMap((entry) => {
    const [, variable, scheme = 'http', name = '', port] = VARIABLE.exec(entry) ?? [];
    const host = tryAddress(name.replaceAll(/^\[|\]$/g, '')) ?? name.toLowerCase().replace(/\.$/, '');
    if (variable === undefined || IN_CONTAINER.test(host)) return [];
    const ports = port === undefined ? (DEFAULT_PORTS[scheme.toLowerCase()] ?? [1080]) : [Number(port)];
    return ports.map((each) => ({ variable, host, port: each }));
  });
}

/** Returns a line for each item of a `weir.egress` label that allows one of the proxies. Ignores invalid items. */
export function allowedProxyWarnings(egress: string, variables: readonly ProxyVariable[]): string[] {
  return splitItems(variables.length === 0 ? '' : egress).flatMap((item) => {
    const rules = rulesOfItem(item);
    const found = variables.find((variable) => ruleAllowing(variable, rules) !== undefined);
    return found === undefined ? [] : proxyWarning(`the rule ${item}`, found);
  });
}

/** Returns a line if `rules`, which are all that select a container, allow one of its proxies. */
export function allowedProxyWarning(
  rules: readonly CompiledRule[],
  variables: readonly ProxyVariable[],
  resolve: (host: string) => ProxyHost,
): string | undefined {
  for (const variable of variables) {
    const rule = ruleAllowing(variable, rules, resolve(variable.host));
    if (rule !== undefined) return proxyWarning(ruleTitle(rule), variable);
  }
  return undefined;
}

function rulesOfItem(item: string): CompiledRule[] {
  try {
    return compile([ruleOfTexts({}, { egress: item })]).rules;
  } catch {
    return [];
  }
}

function ruleTitle({ number, rule: { labels = [] } }: CompiledRule): string {
  const origin = /^weir:from=([^=]+)/.exec(labels[0] ?? '')?.[1];
  return origin === undefined ? `rule ${number}` : `a rule of ${origin}`;
}

function proxyWarning(rule: string, { variable, host, port }: ProxyVariable): string {
  const proxy = `${host.includes(':') ? `[${host}]` : host}:${port}`;
  return (
    `${rule} allows ${proxy}, the proxy in ${variable}, so every site and request passes and no secret is added: ` +
    "remove the rule and the variable, and give the proxy to weir's setting upstream-proxy"
  );
}

/** Returns a rule that allows a proxy, provided that each layer with default deny for egress allows it too. */
function ruleAllowing(
  { host, port }: ProxyVariable,
  rules: readonly CompiledRule[],
  known: ProxyHost = { addresses: [], peers: [] },
): CompiledRule | undefined {
  const hasSecrets = rules.some(({ rule }) => rule.secret !== undefined);
  const fits = (item: CompiledItem): boolean => {
    if (item.dns !== undefined || !hasPort(item, port)) return false;
    // Without secrets, a rule for all servers on port 443 already allows everything that the proxy would.
    const matters = item.verdict === 'deny' || hasSecrets || !hasPort(item, HTTPS_PORT);
    return hasHost(item, host, known) || (matters && isForAll(item, host, known));
  };
  const having = (verdict: string): CompiledRule[] =>
    rules.filter(({ items }) => items.egress.some((item) => item.verdict === verdict && fits(item)));
  const allowing = having('allow');
  const layers = new Set(allowing.map(({ rule }) => rule.layer));
  const isAllowed = rules.every(({ enforces, rule }) => !enforces.egress || layers.has(rule.layer));
  return isAllowed && having('deny').length === 0 ? allowing[0] : undefined;
}

function hasPort({ ports }: CompiledItem, port: number): boolean {
  return ports.some((set) => entryCovers(set, { protocol: TCP, port, portBits: 16 }));
}

/** Whether an item covers the proxy without naming it: it is for all peers, or for the world and the proxy is external. */
function isForAll({ peers: { ids } }: CompiledItem, host: string, { peers }: ProxyHost): boolean {
  const isOutside = peers.length === 0 && /[.:]/.test(host) && host !== 'host.docker.internal';
  return ids.includes(PEER_ANY) || (isOutside && ids.includes(PEER_WORLD));
}

/** Whether an item names the proxy's host: by DNS name, by address range, or as a container or the host. */
function hasHost({ peers: spec }: CompiledItem, host: string, known: ProxyHost): boolean {
  const address = tryAddress(host);
  const isIn = (cidr: string): boolean =>
    [...known.addresses, ...(address === undefined ? [] : [address])].some((each) =>
      cidrContains(parseCidr(cidr), each),
    );
  const named = {
    id: SOME_CONTAINER,
    labels: [NAME_LABEL, ...SERVICE_LABELS].map((key) => `${key}=${host}`),
  };
  const peers = [...known.peers, host === 'host.docker.internal' ? { id: RESERVED.host, labels: [] } : named];
  return (
    (address === undefined && spec.names.some((selector) => selectsName(selector, host))) ||
    spec.ranges.some(({ cidr, except }) => isIn(cidr) && !except.some(isIn)) ||
    peers.some((peer) => spec.ids.includes(peer.id) || spec.selectors.some((each) => each.matches(peer)))
  );
}
