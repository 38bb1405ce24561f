/** Finds what denies a connection whatever the rules allow: a cut, a block list, or a denial of the user. */
import type { api } from '../../../base/core/index.ts';
// past the index: see sighting.ts
import { isDnsName } from '../../../policy/advice/allowance.ts';
import type { Override } from '../../../policy/advice/override.ts';
import { hostEntity, isContainer, refusedLookup, refusedName } from '../../../policy/advice/peers.ts';
import type { PolicyView } from '../policy-view.ts';
import type { Sighting } from './sighting.ts';

/** Returns the names of the ends that are cut off, the client first. */
export function cutEnds({ cuts }: PolicyView, flow: api.Flow): string[] {
  const ends = refusedLookup(flow) === undefined ? [flow.source, flow.destination] : [flow.source];
  return ends.flatMap(({ containerName = '', cluster }) =>
    cluster === undefined && cuts.includes(containerName) ? containerName : [],
  );
}

/** Returns the block of the server's domain or address, by the lists of this host. */
export function findBlock(view: PolicyView, { flow, server, isFolded }: Sighting): Override | undefined {
  if (flow === undefined || isFolded) return undefined;
  const isLookup = refusedName(flow) !== undefined;
  if (!isLookup && (isContainer(flow.destination) || hostEntity(flow.destination))) return undefined;
  for (const target of [...(isDnsName(server) ? [server] : []), ...(isLookup ? [] : [flow.destination.ip])]) {
    const list = view.blockListOf(target);
    if (list !== undefined) return { cause: 'blocked', target, list };
  }
  return undefined;
}

/** Returns the cut or the block because of which allowing a sighting would have no effect. */
export function findCutOrBlock(view: PolicyView, sighting: Sighting): Override | undefined {
  const [container] = sighting.flow === undefined ? [] : cutEnds(view, sighting.flow);
  return container === undefined ? findBlock(view, sighting) : { cause: 'cut', container };
}
