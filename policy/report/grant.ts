/** What the items of a rule allow, divided by the protocol that the proxy expects. */
import { portRequestKind } from '../requests/kinds.ts';
import { splitPortRule, type PortPart } from '../requests/port-rule.ts';
import type { CompiledRule } from '../resolve/compile.ts';
import { exampleName, selectorName, selectsName } from '../resolve/dns-name.ts';
import type { Direction } from '../resolve/entry.ts';
import type { EgressItem, HttpRule, IngressItem, KafkaRule, PortRule, PortSpec } from '../rule.ts';

/** On one port and peer, the first of these applies. `open` is without rules on requests; `opened` is HTTP inside TLS. */
export const KINDS = ['open', 'opened', 'http', 'kafka', 'tls'] as const;
const EVERY_PORT: PortRule = { ports: [{ port: '0', protocol: 'ANY' }] };

/** What an item allows on some ports. */
export interface Grant extends PortPart {
  owner: CompiledRule;
  direction: Direction;
  item: IngressItem & EgressItem;
  kind: (typeof KINDS)[number];
  /** It has a clause that every request matches. */
  allowsAll: boolean;
}

export function ruleGrants(owner: CompiledRule): Grant[] {
  return (['ingress', 'egress'] as const).flatMap((direction) =>
    (owner.rule[direction] ?? []).flatMap((item: Grant['item']) =>
      itemPortRules(item)
        .flatMap((rule) => splitPortRule(rule, item.toFQDNs?.map(selectorName) ?? []))
        .map((part): Grant => {
          const allowsAll = (part.rules?.http ?? part.rules?.kafka ?? []).some(matchesAll);
          const kind = part.opened ? 'opened' : (portRequestKind(part) ?? 'open');
          return { ...part, owner, direction, item, kind, allowsAll };
        }),
    ),
  );
}

export function itemPortRules({ toPorts = [], icmps = [] }: IngressItem): PortRule[] {
  return toPorts.length + icmps.length > 0 ? toPorts : [EVERY_PORT];
}

function matchesAll({ headerMatches = [], ...others }: HttpRule & KafkaRule): boolean {
  return Object.keys(others).length === 0 && headerMatches.every(({ mismatch }) => mismatch !== undefined);
}

/** Returns the patterns of the server names that a grant on TLS is for. */
export function grantNames({ serverNames, item }: Grant): string[] {
  return serverNames ?? item.toFQDNs?.map(selectorName) ?? ['*'];
}

/** Whether one of the patterns `outer` surely includes one of `inner`. */
export function includesName(outer: readonly string[], inner: readonly string[]): boolean {
  return inner.some((name) => outer.some((pattern) => selectsName(pattern, exampleName(name))));
}

/** Returns the start of a warning about a grant. */
export function grantSubject(grant: Grant, spec: PortSpec | undefined): string {
  const what = grant.rules?.http ? 'HTTP rules' : grant.rules?.kafka ? 'Kafka rules' : 'server names';
  const port = [spec?.port, spec?.endPort].filter((each) => each !== undefined).join('-');
  return `its ${what} for ${grant.direction} on port ${port}`;
}

export function ownerText(other: Grant, { owner }: Grant): string {
  return other.owner.number === owner.number ? 'another of its items' : `rule ${other.owner.number}`;
}
