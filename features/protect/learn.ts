/**
 * Turns the connections that have worked into the lines of `weir protect --enforce`. They are the entries that
 * features/suggest learns, with two differences, because these rules are not edited by hand: each container is named
 * exactly, and a port is allowed with all its requests.
 */
import type { Steps } from '../../base/core/index.ts';
import { isPod, type Named, type SeenConnection } from '../../observe/index.ts';
import { exactPeer, learnServices, type Seen, serviceId } from '../suggest/index.ts';
import type { PolicyView } from './policy-view.ts';
import { DIRECTIONS, hasPlainName, type Line, type Selector, selectorName } from './protection.ts';

export interface Learned {
  lines: Line[];
  notes: string[];
}

export interface LearnOptions {
  /** Returns from when on the connections of a service count; Infinity if it does not learn. */
  sinceOf: (selector: Selector) => number;
  /** Whether the user has declined the wider entries. */
  isExact?: boolean | undefined;
}

export function* learn(all: Seen, view: PolicyView, { sinceOf, isExact }: LearnOptions): Steps<Learned> {
  const [starts, services, recent] = [new Map<string, number>(), [] as Named[], [] as SeenConnection[][]];
  for (const [id, connections] of Map.groupBy(all.seen, serviceId)) {
    const since = sinceOf(connections[0]!.selector);
    starts.set(id, since);
    services.push(connections[0]!);
    recent.push(
      connections
        .filter((each) => each.lastSeen >= since && hasPlainName(each.other ?? each))
        .map(withoutRequests),
    );
    yield;
  }
  const learned: Learned = { lines: [], notes: [] };
  for (const { named, notes, lists } of yield* learnServices(recent.flat(), {
    ...{ running: all.running, site: all.site, isExact, others: services, isWanted: (each) => !isPod(each) },
    lookups: all.lookups.filter(({ client, lastSeen }) => lastSeen >= (starts.get(client) ?? Infinity)),
    knownOf: ({ selector }) =>
      view.list(selector, 'egress').flatMap(({ action, entry }) => (action === 'allow' ? entry : [])),
  })) {
    const [{ selector }, { offers, ...items }] = [named, lists(exactPeer)];
    const name = selectorName(selector);
    for (const direction of DIRECTIONS)
      for (const { text: entry, reason } of items[direction])
        learned.lines.push({ selector, direction, action: 'allow', entry, ...(reason && { reason }) });
    const offered = Array.from(
      offers,
      ([entry, reason]) => `${reason}; to allow them all, run \`weir protect ${name} --add '${entry}'\``,
    );
    learned.notes.push(...[...notes, ...offered].map((note) => `${name}: ${note}`));
    yield;
  }
  return learned;
}

function withoutRequests({ requests: _requests, ...seen }: SeenConnection): SeenConnection {
  return seen;
}
