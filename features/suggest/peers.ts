/**
 * Chooses the text by which a rule of `weir policy suggest` names another container. A short name such as `db` is easy
 * to read, but also matches a `db` of another Compose project on the same network. The exact form, such as `db@shop`,
 * matches only one service. `clearPeers` uses the short form where it is unambiguous.
 *
 * Throughout, `peer` is the container to name, and `own` is the container whose rule it is. A `Named` describes a
 * container: `subject` is its name or that of its service, `selector` has the labels that select it, and `cluster` is
 * set if it runs in another, connected cluster. In a text, `+` joins conditions that must all hold.
 */
import { eachInSteps, type Steps } from '../../base/core/index.ts';
import {
  CLUSTER_LABEL,
  NETWORK_LABEL,
  POD_NAMESPACE_LABEL,
  SERIES_LABEL,
  WORKLOAD_LABEL,
} from '../../base/identity/index.ts';
import { isPod, type Named } from '../../observe/index.ts';
import { isBareName, SERVICE_LABELS, STACK_LABEL } from '../../policy/index.ts';

/** Returns a key that is the same for all containers of one service. */
export function serviceId(named: Named): string {
  return `${named.isService} ${isPod(named)} ${named.project} ${named.subject} ${named.cluster}`;
}

function sharesNetwork(a: Named, b: Named): boolean {
  return a.networks.some((network) => b.networks.includes(network));
}

/** Whether a peer shares no network with `own`, so that its text must name a network. */
function isElsewhere(peer: Named, own: Named): boolean {
  return peer.networks.length > 0 && !sharesNetwork(peer, own);
}

function asLabel({ subject, project, selector }: Named): string {
  if (WORKLOAD_LABEL in selector) return `${POD_NAMESPACE_LABEL}=${project}+${WORKLOAD_LABEL}=${subject}`;
  return `${Object.keys(selector)[0]}=${subject}`;
}

/**
 * Returns the short text for a peer: its name, which other projects may have too, or its whole network if it shares none
 * with `own`. A name that would be read as an entity, address or DNS name is written as a label. All releases understand
 * these forms, except the forms for other clusters.
 */
export function shortPeer(peer: Named, own: Named): string {
  if (peer.cluster !== undefined)
    return isPod(peer) || isElsewhere(peer, own) ? exactPeer(peer, own) : `${peer.subject}@${peer.cluster}`;
  if (isElsewhere(peer, own)) return `${NETWORK_LABEL}=${peer.networks[0]}`;
  return isPod(peer) || SERIES_LABEL in peer.selector || !isBareName(peer.subject)
    ? asLabel(peer)
    : peer.subject;
}

/** Returns a text that selects only this container or service. */
export function exactPeer(peer: Named, own: Named): string {
  const { subject, project = '', selector } = peer;
  const hasProject =
    SERVICE_LABELS[0] in selector && [subject, project].every((each) => /^[-\w.]+$/.test(each));
  const inside = hasProject ? `${subject}@${project}` : asLabel(peer);
  const name = peer.cluster === undefined ? inside : `${CLUSTER_LABEL}=${peer.cluster}+${inside}`;
  return isElsewhere(peer, own) ? `${NETWORK_LABEL}=${peer.networks[0]}+${name}` : name;
}

/**
 * Returns a function that writes a peer with `shortPeer` if that selects no other known container, else with `exactPeer`.
 * It is a generator, so that the caller can pause it between steps.
 */
export function* clearPeers(known: readonly Named[]): Steps<(peer: Named, own: Named) => string> {
  const byName = new Map<string, Map<string, Named>>();
  const projects = new Set<string | undefined>();
  yield* eachInSteps(known, (each) => {
    projects.add(each.project);
    if (isPod(each)) return;
    for (const name of new Set([each.subject, each.containerName ?? each.subject])) {
      const same = byName.get(name) ?? new Map<string, Named>();
      byName.set(name, same.set(`${serviceId(each)} ${each.networks.join()}`, each));
    }
  });
  return (peer, own) => {
    if (peer.cluster !== undefined)
      return projects.has(peer.cluster) ? exactPeer(peer, own) : shortPeer(peer, own);
    const names = [peer.subject, ...(STACK_LABEL in own.selector ? [`${own.project}_${peer.subject}`] : [])];
    const isAmbiguous = names
      .flatMap((name) => [...(byName.get(name)?.values() ?? [])])
      .some((other) => serviceId(other) !== serviceId(peer) && sharesNetwork(other, own));
    return isAmbiguous || isElsewhere(peer, own) ? exactPeer(peer, own) : shortPeer(peer, own);
  };
}
