/**
 * Finds the weir network that a user names in a command, as in `weir service create --network shop`. The argument is
 * the network's name, or at least four characters of its ID.
 */
import { UserError } from '../../base/core/index.ts';
import type { Network, Networks } from './contract.ts';

/**
 * Returns the network with this name, or whose id begins with it. Throws UserError NETWORK_NOT_FOUND.
 * @error NETWORK_NOT_FOUND weir has no network with this name or ID. `weir network list` shows all. Compose puts the
 * project's name in front of a network's name: the network `default` of the project `site` is called `site_default`.
 */
export function findNetwork(known: Pick<Networks, 'list'>, text: string): Network {
  const networks = known.list();
  const found =
    networks.find(({ name }) => name === text) ??
    (text.length >= 4 ? networks.find(({ id }) => id.startsWith(text)) : undefined);
  if (found !== undefined) return found;
  const names = networks.flatMap(({ name }) => name ?? []);
  throw new UserError('NETWORK_NOT_FOUND', `weir has no network ${JSON.stringify(text)}`, {
    hint:
      names.length === 0
        ? 'create it with `docker network create --driver weir`'
        : `known: ${names.join(', ')}`,
  });
}
