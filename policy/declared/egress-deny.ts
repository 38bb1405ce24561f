/**
 * The label `weir.egress-deny`. Each entry is a rule of its own, so that flows name it. Sites share addresses, so the
 * proxy denies a name on the ports of the web, and the datapath denies its addresses only on the others.
 */
import { type LabelKey, UserError } from '../../base/core/index.ts';
import { sharesTcpPort, withoutPort } from '../parse/ports.ts';
import { hasRequest } from '../requests/denials.ts';
import { selectorName } from '../resolve/dns-name.ts';
import type { NameSelector, PortRule, PortSpec, Rule } from '../rule.ts';
import { invalidItem } from './invalid-item.ts';
import { respellItem, validItem } from './item-spelling.ts';
import { ORIGIN } from './origin.ts';
import { explain, rejectMistake } from './peer-mistakes.ts';
import { parseItem, STACK_LABEL, withBothMeanings } from './peer-text.ts';
import { splitItems } from './request-text.ts';
import { containerItems, egressItem } from './rule-items.ts';
import { ruleMistake } from './rule-mistake.ts';

export const DENY_KEY = 'weir.egress-deny' satisfies LabelKey;
/** Key of its identity label. Only the agent writes labels of this source. */
export const DENY_LABEL = 'weir:egress-deny';

/** @limit policy | entries of `weir.egress-deny` | The container does not start (POLICY_LABEL_INVALID). */
const MAX_ENTRIES = 128;
/** @limit policy | those of them with a method or a path | The container does not start (POLICY_LABEL_INVALID). */
const MAX_REQUESTS = 16;
const WEB: readonly PortSpec[] = ['80', '443', '8443'].map((port) => ({ port, protocol: 'TCP' }));
const EVERY_PORT = (['TCP', 'UDP', 'SCTP'] as const).map((protocol) => ({ port: '0', protocol }));

type Labels = Readonly<Record<string, string>>;
type Denial = Pick<Rule, 'egressDeny' | 'denies'>;

/** Returns the identity label for the labels of a container, if they deny something. */
export function denyLabels(labels: Labels): string[] {
  const entries = denyEntries(labels[DENY_KEY] ?? '');
  return entries.length === 0 ? [] : [`${DENY_LABEL}=${entries.join(', ')}`];
}

function denyEntries(text: string): string[] {
  return [...new Set(splitItems(text))].filter((entry) => entry !== 'none');
}

/** Returns the rules for the value of the identity label. One that is not valid denies everything. */
export function denyRules(value: string, stack: string | undefined): Rule[] {
  const ruleFor = (entry: string, denial: Denial): Rule => ({
    labels: [`${ORIGIN}=${DENY_KEY}=${entry}`],
    endpointSelector: {
      matchLabels: { [DENY_LABEL]: value, ...(stack !== undefined && { [STACK_LABEL]: stack }) },
    },
    enableDefaultDeny: { egress: false },
    ...denial,
  });
  try {
    checkDenials(value, () => '');
    return denyEntries(value).map((entry) => ruleFor(entry, parseDenial(entry, stack)));
  } catch {
    return [ruleFor(value, { egressDeny: [{ toEntities: ['all'] }] })];
  }
}

/** Throws UserError POLICY_LABEL_INVALID for the first wrong entry. `place` returns where an entry is, by its number. */
export function checkDenials(
  text: string,
  place = (at: number): string => `label ${DENY_KEY}, item ${at}`,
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
      const { denies } = parseDenial(entry);
      if (denies && hasRequest(denies.site) && ++requests > MAX_REQUESTS)
        throw invalidItem(`more than ${MAX_REQUESTS} entries have a request`, 'join paths as in /(a|b)');
    } catch (error) {
      if (!(error instanceof UserError)) throw error;
      const [message, hint] = explainDenial(error, entry, entries.slice(0, at));
      throw invalidItem(`${place(at + 1)} ${JSON.stringify(entry)}: ${message}`, hint);
    }
  }
}

/** An entry that `weir.egress` would refuse too gets the same explanation as there. */
function explainDenial(
  error: UserError,
  entry: string,
  before: readonly string[],
): [message: string, hint: string] {
  if (validItem(entry) !== undefined || entry.startsWith('@')) return [error.message, error.hint ?? ''];
  const { message, hint = '' } = explain(entry, before) ?? error;
  const meant = respellItem(entry);
  return [message, meant ? `write ${meant}` : hint];
}

function parseDenial(text: string, stack?: string): Denial {
  if (text.startsWith('@'))
    throw invalidItem('a preset cannot be denied', 'write its names, which "weir preset show" lists');
  rejectMistake(text);
  const { name, ...item } = withBothMeanings(parseItem(text, stack));
  const [portRule] = item.toPorts ?? [];
  if (name === undefined && portRule?.rules)
    throw invalidItem('only requests to a DNS name can be denied', 'write the peer and its port alone');
  const mistake = ruleMistake(text);
  if (mistake !== undefined) throw invalidItem(mistake.message, mistake.hint);
  if (name === undefined) return { egressDeny: [egressItem(item)] };
  return portRule?.rules ? requestDenial(text, name, portRule) : nameDenial(text, name, item.toPorts);
}

function requestDenial(text: string, name: NameSelector, { ports, rules }: PortRule): Denial {
  const [http] = rules?.http ?? [];
  if (http === undefined || http.body === 'query')
    throw invalidItem(
      'only a method and a path can be denied',
      'write it as in api.example.com:443 PUT /a/.*',
    );
  const { method, path } = http;
  if (/\\\?|\[\?|%3f/i.test(path ?? ''))
    throw invalidItem('a query cannot be denied, because it has too many spellings', 'write the path alone');
  const site = { text, name: selectorName(name), ...(method && { method }), ...(path && { path }) };
  return {
    egressDeny: [{ toFQDNs: [name], toPorts: [{ ports: quicPorts(ports) }] }],
    denies: { site, ports, isWhole: false },
  };
}

function nameDenial(text: string, name: NameSelector, toPorts: PortRule[] | undefined): Denial {
  const ports: PortSpec[] = toPorts?.[0]?.ports ?? EVERY_PORT;
  const proxied = WEB.filter((port) => sharesTcpPort(ports, [port]));
  const others = proxied.reduce(
    (rest, port) => rest.flatMap((spec) => (spec.protocol === 'TCP' ? withoutPort(spec, port) : spec)),
    ports,
  );
  return {
    egressDeny: [
      { toFQDNs: [name], toPorts: [{ ports: [...others, ...quicPorts(proxied)] }] },
      ...containerItems([{ name, ...(toPorts && { toPorts }) }]).map(egressItem),
    ],
    denies: { site: { text, name: selectorName(name) }, ports: proxied, isWhole: toPorts === undefined },
  };
}

/** QUIC would go around the proxy. */
function quicPorts(ports: readonly PortSpec[]): PortSpec[] {
  return ports.map((port) => ({ ...port, protocol: 'UDP' }));
}
