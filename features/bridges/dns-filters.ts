/** Gives DNS back to Docker's server in the containers on its bridges. With weir's filters, queries would wait for an agent. */
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Netlink } from '../../base/kernel/index.ts';
import { dockerFolder } from '../../driver/index.ts';
import { detachResolver, isNamespace } from '../../network/datapath/index.ts';
import { hasPortName } from './gate.ts';

/** Matches the path of a container's network namespace in a mount table. */
const NAMESPACE = /\S+\/netns\/[0-9a-f]{12}(?= nsfs )/g;

/** A container that is also on a weir network keeps its filters, because its rules still hold there. */
export function releaseDns(host: Netlink): void {
  const names = new Map(host.links('veth').map(({ index, name }) => [index, name]));
  const mounts = dockerFolder()?.mounts ?? '/proc/self/mounts';
  for (const mounted of readFileSync(mounts, 'utf8').match(NAMESPACE) ?? []) {
    const path = join(dirname(mounts), 'root', mounted);
    const peers = peersOf(path).flatMap((index) => names.get(index) ?? []);
    if (peers.some(hasPortName) && !peers.some((name) => name.startsWith('weir'))) detachResolver(path);
  }
}

/** Returns the indexes of the other ends of a container's interfaces; none if it has ended. */
function peersOf(path: string): number[] {
  let netlink: Netlink | undefined;
  try {
    netlink = Netlink.openIn(path);
    return netlink.links('veth').flatMap(({ peerIndex }) => peerIndex ?? []);
  } catch (error) {
    if (isNamespace(path)) throw error;
    return [];
  } finally {
    netlink?.close();
  }
}
