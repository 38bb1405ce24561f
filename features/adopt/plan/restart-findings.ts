/** Finds the containers that a move in either direction cannot bring back with their addresses or their hooks. */
import { hooksOf } from '../compose/hooks.ts';
import { type Container, nameOf, PROJECT } from '../docker.ts';
import { addressOutlook, MOST_GAPS } from '../move/free-addresses.ts';
import type { Finding, Inventory, Move } from './plan.ts';

function ofAddresses(container: Container, move: Move, inventory: Inventory): Finding[] {
  return Object.entries(addressOutlook(container, inventory).lost).flatMap(
    ([name, addresses]): Finding | [] => {
      const network = inventory.networks.find(({ Name }) => Name === name)!;
      const { Driver } = network.IPAM;
      // weir's IPAM driver remembers a container's address as long as the network exists.
      if (Driver === 'weir' && !move.networks.includes(network)) return [];
      const reason =
        Driver === 'default'
          ? `the gateway needs it, or more than ${MOST_GAPS} lower ones are unused`
          : `it is from the IPAM driver ${Driver}`;
      return {
        kind: 'address',
        level: Driver === 'default' ? 'opens' : 'note',
        text: `${nameOf(container)}: its address ${addresses.join(' and ')} may change, because ${reason}`,
        remedy: `check that no rule of the host's firewall names an address of ${name}`,
      };
    },
  );
}

/** Whether a Compose that knows hooks, 2.30 or later, has created the container. */
function mayHaveHooks({ Config }: Container): boolean {
  const version = Config.Labels?.['com.docker.compose.version'] ?? '0';
  return version.localeCompare('2.30', 'en', { numeric: true }) >= 0;
}

function ofHooks(running: readonly Container[], { configs }: Move): Finding[] {
  const unread = running.filter(
    (each) => mayHaveHooks(each) && !configs.some(({ name }) => name === each.Config.Labels?.[PROJECT]),
  );
  const fleeting = running.filter(
    (each) => each.HostConfig.AutoRemove === true && hooksOf(each, configs).post_start.length > 0,
  );
  const about = (containers: Container[], level: Finding['level'], text: string, remedy: string): Finding[] =>
    containers.length === 0
      ? []
      : [{ kind: 'hooks', level, text: `${containers.map(nameOf).join(', ')}: ${text}`, remedy }];
  return [
    ...about(
      unread,
      'note',
      'weir cannot read its Compose file, so it restarts without any post_start or pre_stop hook',
      'if it has one, stop it with Compose first, and start it afterwards',
    ),
    ...about(
      fleeting,
      'breaks',
      'started with --rm, it gets new interfaces without what post_start has set up for them',
      'wait until it has ended',
    ),
  ];
}

export function restartFindings(move: Move, inventory: Inventory): Finding[] {
  const running = move.containers.filter(({ State }) => State.Running);
  return [...running.flatMap((each) => ofAddresses(each, move, inventory)), ...ofHooks(running, move)];
}
