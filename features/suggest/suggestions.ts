/** Suggests rules that allow exactly the observed connections and requests. */
import type { api } from '../../base/core/index.ts';
import { isPod, type Named, type SeenConnection } from '../../observe/index.ts';
import { isPeerName, type Rule, ruleOfTexts, STACK_LABEL } from '../../policy/index.ts';
import { isUnnamed, withUnseenLookups } from './lookups.ts';
import { goneAmong, notesOn } from './notes.ts';
import { clearPeers, exactPeer, serviceId, shortPeer } from './peers.ts';
import { toLabelItems, type RequestRules, toRequestRules } from './requests.ts';

const DNS_PORT = 53;
const SUFFIX: Record<number, string> = { 17: '/udp', 132: '/sctp' };

/** A peer with its port, as in a label, and the requests to it. */
type Item = [text: string, requests: RequestRules | undefined];

type PeerText = (peer: Named, own: Named) => string;

/** Returns the items of one direction. A name in a label allows the DNS queries that it needs. */
function toItems(connections: readonly SeenConnection[], peerText: PeerText): Item[] {
  const hasNames = connections.some(({ peer }) => isPeerName(peer)) && !connections.some(isUnnamed);
  const groups = new Map<string, SeenConnection[]>();
  for (const each of hasNames ? connections.filter(({ port }) => port !== DNS_PORT) : connections) {
    const text = `${each.other ? peerText(each.other, each) : each.peer}:${each.port}${SUFFIX[each.protocol] ?? ''}`;
    (groups.get(text) ?? groups.set(text, []).get(text)!).push(each);
  }
  return [...groups.keys()].toSorted().map((text) => [text, toRequestRules(groups.get(text)!)]);
}

/** Returns the rule that labels with these items would declare, but also with requests that labels have no form for. */
function toRule(selector: Named['selector'], items: Record<SeenConnection['direction'], Item[]>): Rule {
  const textOf = (list: Item[]): string =>
    list.map(([text]) => (/\d$/.test(text) ? `${text}/tcp` : text)).join() || 'none';
  const rule = ruleOfTexts(selector, { ingress: textOf(items.ingress), egress: textOf(items.egress) });
  for (const direction of ['ingress', 'egress'] as const)
    for (const [at, [, requests]] of items[direction].entries()) {
      const [ports] = rule[direction]?.[at]?.toPorts ?? [];
      if (ports !== undefined && requests !== undefined) ports.rules = requests;
    }
  return rule;
}

export interface SuggestionScope {
  network?: string | undefined;
  project?: string | undefined;
  running?: readonly Named[];
  /** Set if a host would refuse labels with a project or a network in a peer. */
  hasEarlierRelease?: boolean;
}

/**
 * Returns a suggestion for each container or service with connections, sorted by name. If a network or project is given
 * and has some, also for its other running ones. Pods appear only as peers: their rules belong in a NetworkPolicy.
 */
export function suggestionsFor(
  seen: readonly SeenConnection[],
  { network, project, running = [], hasEarlierRelease = false }: SuggestionScope = {},
): api.PolicySuggestion[] {
  const isWanted = (each: Named): boolean =>
    !isPod(each) &&
    (network === undefined || each.networks.includes(network)) &&
    (project === undefined || each.project === project);
  const found = seen.filter(isWanted);
  const others = found.length > 0 && (network ?? project) !== undefined ? running.filter(isWanted) : [];
  const peerText = hasEarlierRelease ? shortPeer : clearPeers([...running, ...seen]);
  const isGone = goneAmong(running);
  const groups = new Map(
    others.map((each) => [serviceId(each), { named: each, own: [] as SeenConnection[] }]),
  );
  for (const each of found) {
    if (!groups.has(serviceId(each))) groups.set(serviceId(each), { named: each, own: [] });
    groups.get(serviceId(each))!.own.push(each);
  }
  return [...groups.values()]
    .filter(({ named }) => !isGone(named))
    .map(({ named, own }) => {
      const kept = withUnseenLookups(own.filter(({ other }) => other === undefined || !isGone(other)));
      const notes = notesOn(
        kept,
        own.flatMap(({ other }) => (other && isGone(other) ? other.subject : [])),
      );
      return { ...suggestionFor(named, kept, peerText), ...(notes.length > 0 && { notes }) };
    })
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

function suggestionFor(
  { subject, isService, project, selector }: Named,
  own: readonly SeenConnection[],
  peerText: PeerText,
): api.PolicySuggestion {
  const itemsBy = (text: PeerText): Record<SeenConnection['direction'], Item[]> => ({
    ingress: toItems(
      own.filter(({ direction }) => direction === 'ingress'),
      text,
    ),
    egress: toItems(
      own.filter(({ direction }) => direction === 'egress'),
      text,
    ),
  });
  const { ingress, egress } = itemsBy(peerText);
  // as in the file of the stack
  const name = STACK_LABEL in selector ? subject.replace(`${project}_`, '') : subject;
  // an import replaces the rule with the same labels
  const labels = [`suggested=${project ?? name}`, `${isService ? 'service' : 'container'}=${name}`];
  return {
    name,
    isService,
    ...(project !== undefined && { project }),
    ingress: ingress.flatMap((item) => toLabelItems(...item)),
    egress: egress.flatMap((item) => toLabelItems(...item)),
    rule: { labels, ...toRule(selector, itemsBy(exactPeer)) },
  };
}
