/**
 * The core of `weir policy suggest`: turns recorded connections and requests into rules that allow exactly these, so
 * that a user need not write them by hand. Each container or service gets its labels `weir.ingress` and `weir.egress`,
 * which are lists of "items" of the form PEER:PORT, and the same rule for a policy file.
 *
 * The records of all hosts are grouped by service, or by container if it has none. In each direction, the connections
 * with the same peer and port become one item, with their requests if any were seen. Two things need care. Containers
 * with generated names that have stopped are left out, because no rule could match their next run. And a DNS name in a
 * rule changes how all of the container's queries travel, so items for DNS are added or removed (lookups.ts).
 *
 * For example, `web` has connected to `db` on TCP port 5432, and has resolved and reached `api.example.com` on port
 * 443. It gets the egress items `api.example.com:443` and `db:5432`, and none for port 53, because the name allows its
 * own query. `db` gets the ingress item `web:5432`.
 */
import { type api, eachInSteps, filterInSteps, SCTP, type Steps, UDP } from '../../base/core/index.ts';
import { isPod, type Named, type SeenConnection } from '../../observe/index.ts';
import { type Rule, ruleOfTexts, STACK_LABEL } from '../../policy/index.ts';
import type { Lookup } from './looked-up.ts';
import { DNS_PORT, listsNames, withForwardedQueries, withUnseenLookups } from './lookups.ts';
import { goneAmong, lookupNotes, notesOn } from './notes.ts';
import { clearPeers, exactPeer, serviceId, shortPeer } from './peers.ts';
import { toLabelItems, type RequestRules, toRequestRules } from './requests.ts';

const SUFFIX: Record<number, string> = { [UDP]: '/udp', [SCTP]: '/sctp' };

/** A peer with its port, as in a label, and the requests to it. */
type Item = [text: string, requests: RequestRules | undefined];

type PeerText = (peer: Named, own: Named) => string;

/**
 * Removes the connections that other items of the same direction make unnecessary. A name in a label allows its own DNS
 * queries, so port 53 then needs no item. Without any name, port 53 stays and allows queries for all names.
 */
function neededAmong(connections: readonly SeenConnection[]): SeenConnection[] {
  if (!listsNames(connections)) return connections.filter(({ isLookup }) => isLookup !== true);
  const others = connections.filter(({ port }) => port !== DNS_PORT);
  const listed = new Set(others.map(({ peer }) => peer));
  return [...others, ...connections.filter(({ isLookup, peer }) => isLookup === true && !listed.has(peer))];
}

/** Returns the items of one direction. UDP and SCTP ports get a suffix, and TCP ports get none. */
function toItems(connections: readonly SeenConnection[], peerText: PeerText): Item[] {
  const groups = new Map<string, SeenConnection[]>();
  for (const each of neededAmong(connections)) {
    const text = `${each.other ? peerText(each.other, each) : each.peer}:${each.port}${SUFFIX[each.protocol] ?? ''}`;
    (groups.get(text) ?? groups.set(text, []).get(text)!).push(each);
  }
  return [...groups.keys()].toSorted().map((text) => [text, toRequestRules(groups.get(text)!)]);
}

/** Returns the rule that labels with these items would declare. It also has the requests that a label cannot express. */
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
  lookups?: readonly Lookup[];
  /** Set if a host would refuse labels with a project or a network in a peer. */
  hasEarlierRelease?: boolean;
  /** Writes a peer that is a container. Default: its shortest clear form. */
  peerText?: PeerText;
}

/**
 * Returns a suggestion for each container or service with connections, sorted by name. If a network or project is given
 * and has any connections, its other running containers get one too. Pods appear only as peers, because their rules
 * belong in a NetworkPolicy.
 */
export function* suggestionsFor(
  seen: readonly SeenConnection[],
  { network, project, running = [], lookups = [], ...form }: SuggestionScope = {},
): Steps<api.PolicySuggestion[]> {
  const isWanted = (each: Named): boolean =>
    !isPod(each) &&
    (network === undefined || each.networks.includes(network)) &&
    (project === undefined || each.project === project);
  const found = yield* filterInSteps(seen, isWanted);
  const others = found.length > 0 && (network ?? project) !== undefined ? running.filter(isWanted) : [];
  const peerText =
    form.peerText ?? (form.hasEarlierRelease ? shortPeer : yield* clearPeers([...running, ...seen]));
  const isGone = goneAmong(running);
  const groups = new Map(
    others.map((each) => [serviceId(each), { named: each, own: [] as SeenConnection[] }]),
  );
  yield* eachInSteps(found, (each) => {
    const id = serviceId(each);
    (groups.get(id) ?? groups.set(id, { named: each, own: [] }).get(id)!).own.push(each);
  });
  const forwarded = yield* clientsWithNames(seen);
  const suggestions: api.PolicySuggestion[] = [];
  for (const [id, { named, own }] of groups) {
    if (isGone(named)) continue;
    const withoutGonePeers = own.filter(({ other }) => other === undefined || !isGone(other));
    const kept = withForwardedQueries(withUnseenLookups(withoutGonePeers), (each) =>
      forwarded.has(serviceId(each)),
    );
    const gone = own.flatMap(({ other }) => (other && isGone(other) ? other.subject : []));
    const ownLookups = lookups.filter(({ client }) => client === id);
    const notes = [...notesOn(kept, gone), ...lookupNotes(kept, ownLookups, isWanted)];
    suggestions.push({ ...suggestionFor(named, kept, peerText), ...(notes.length > 0 && { notes }) });
    yield;
  }
  return suggestions.toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

/** Returns the `serviceId` of each container whose suggestion lists DNS names. */
function* clientsWithNames(seen: readonly SeenConnection[]): Steps<Set<string>> {
  const byClient = new Map<string, SeenConnection[]>();
  yield* eachInSteps(seen, (each) => {
    const id = serviceId(each);
    (byClient.get(id) ?? byClient.set(id, []).get(id)!).push(each);
  });
  return new Set(yield* filterInSteps(byClient.keys(), (client) => listsNames(byClient.get(client)!)));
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
  // Use the service's name as in the stack file, without the stack's prefix.
  const name = STACK_LABEL in selector ? subject.replace(`${project}_`, '') : subject;
  // With these labels, importing a later suggestion replaces this rule.
  const labels = [`suggested=${project ?? name}`, `${isService ? 'service' : 'container'}=${name}`];
  return {
    name,
    isService,
    ...(project !== undefined && { project }),
    ingress: ingress.flatMap((item) => toLabelItems(...item)),
    egress: egress.flatMap((item) => toLabelItems(...item)),
    // The rule for a policy file always has the exact form of each peer, even where the label has the short one.
    rule: { labels, ...toRule(selector, itemsBy(exactPeer)) },
  };
}
