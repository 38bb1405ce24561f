/**
 * Writes what learner.ts has learned as the suggestions of `weir policy suggest`. Each container or service gets its labels
 * `weir.ingress` and `weir.egress`, which are lists of "items" of the form PEER:PORT, and the same rule for a policy file.
 */
import { type api, filterInSteps, type Steps } from '../../base/core/index.ts';
import { isPod, type Named, type SeenConnection } from '../../observe/index.ts';
import { type Rule, ruleOfTexts, STACK_LABEL } from '../../policy/index.ts';
import {
  type Item,
  type LearnedService,
  type Learning,
  learnServices,
  type Lists,
  type PeerText,
} from './learner.ts';
import { clearPeers, exactPeer } from './peers.ts';
import { toLabelItems } from './requests.ts';

const DIRECTIONS = ['ingress', 'egress'] as const;

/** Returns the rule that labels with these items would declare. It also has the requests that a label cannot express. */
function toRule(selector: Named['selector'], lists: Lists): Rule {
  const textOf = (list: Item[]): string => list.map(({ text }) => text).join() || 'none';
  const rule = ruleOfTexts(selector, { ingress: textOf(lists.ingress), egress: textOf(lists.egress) });
  for (const direction of DIRECTIONS)
    for (const [at, { requests }] of lists[direction].entries()) {
      const [ports] = rule[direction]?.[at]?.toPorts ?? [];
      if (ports !== undefined && requests !== undefined) ports.rules = requests;
    }
  return rule;
}

export interface SuggestionScope extends Pick<
  Learning,
  'running' | 'lookups' | 'site' | 'isExact' | 'portsOf'
> {
  network?: string | undefined;
  project?: string | undefined;
}

/**
 * Returns a suggestion for each container or service with connections, sorted by name. If a network or project is given
 * and has any connections, its other running containers get one too. Pods appear only as peers, because their rules
 * belong in a NetworkPolicy.
 */
export function* suggestionsFor(
  seen: readonly SeenConnection[],
  { network, project, running = [], ...learning }: SuggestionScope = {},
): Steps<api.PolicySuggestion[]> {
  const isWanted = (each: Named): boolean =>
    !isPod(each) &&
    (network === undefined || each.networks.includes(network)) &&
    (project === undefined || each.project === project);
  const found = yield* filterInSteps(seen, isWanted);
  const others = found.length > 0 && (network ?? project) !== undefined ? running.filter(isWanted) : [];
  const peerText = yield* clearPeers([...running, ...seen]);
  const suggestions: api.PolicySuggestion[] = [];
  for (const service of yield* learnServices(seen, { ...learning, isWanted, others, running })) {
    suggestions.push(suggestionFor(service, peerText));
    yield;
  }
  return suggestions.toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

/** A TCP port gets no suffix, except beside the same port of UDP for DNS, and in a wider item, which must allow no more than it says. */
function labelItems({ text, reason, requests }: Item): string[] {
  return toLabelItems(reason === undefined ? text.replace(/(?<!:53)\/tcp$/, '') : text, requests);
}

function suggestionFor(
  { named, lists, ...service }: LearnedService,
  peerText: PeerText,
): api.PolicySuggestion {
  const { subject, isService, project, selector } = named;
  const { ingress, egress, offers } = lists(peerText);
  // Use the service's name as in the stack file, without the stack's prefix.
  const name = STACK_LABEL in selector ? subject.replace(`${project}_`, '') : subject;
  // With these labels, importing a later suggestion replaces this rule.
  const labels = [`suggested=${project ?? name}`, `${isService ? 'service' : 'container'}=${name}`];
  const notes = [
    ...[...ingress, ...egress].flatMap(({ text, reason }) =>
      reason ? `${text} is wider than what was used: ${reason}` : [],
    ),
    ...Array.from(offers, ([text, reason]) => `${reason}; to allow them all, add ${text} to its weir.egress`),
    ...service.notes,
  ];
  return {
    name,
    isService,
    ...(project !== undefined && { project }),
    ingress: ingress.flatMap(labelItems),
    egress: egress.flatMap(labelItems),
    // The rule for a policy file always has the exact form of each peer, even where the label has the short one.
    rule: { labels, ...toRule(selector, lists(exactPeer)) },
    ...(notes.length > 0 && { notes }),
  };
}
