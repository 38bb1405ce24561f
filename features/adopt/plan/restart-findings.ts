/** Finds the containers that a move in either direction cannot bring back with their addresses or their hooks. */
import { hasUnsureHooks, hooksOf } from '../compose/hooks.ts';
import { CONFIG_HASH, type Container, nameOf, PROJECT } from '../docker.ts';
import { addressOutlook, MOST_GAPS, networksAfter } from '../move/free-addresses.ts';
import { type Finding, type Inventory, leavingWeir, type Move } from './plan.ts';

function ofAddresses(container: Container, move: Move, inventory: Inventory): Finding[] {
  const networks = networksAfter(inventory.networks, leavingWeir(move));
  return Object.entries(addressOutlook(container, { ...inventory, networks }).lost).flatMap(
    ([name, addresses]): Finding | [] => {
      const network = networks.find(({ Name }) => Name === name)!;
      const { Driver } = network.IPAM;
      // weir's IPAM driver remembers a container's address as long as the network exists.
      if (Driver === 'weir' && !move.networks.includes(network)) return [];
      const reason =
        Driver === 'default'
          ? `the gateway needs it, or more than ${MOST_GAPS} lower ones are unused`
          : `it is from the IPAM driver ${Driver}`;
      return {
        kind: 'address',
        level: 'opens',
        text: `${nameOf(container)}: its address ${addresses.join(' and ')} may change, because ${reason}`,
        remedy: `check that no rule of the host's firewall names an address of ${name}, then pass --force`,
      };
    },
  );
}

/** Whether a Compose that knows hooks, 2.30 or later, has created the container, and not only built its image. */
function mayHaveHooks({ Config }: Container): boolean {
  const version = Config.Labels?.['com.docker.compose.version'] ?? '0';
  return CONFIG_HASH in (Config.Labels ?? {}) && version.localeCompare('2.30', 'en', { numeric: true }) >= 0;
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
      'opens',
      'weir cannot read its Compose file, so no post_start or pre_stop hook would run, and a route or firewall rule from one would be lost',
      'if it has no hook, pass --force; otherwise stop it with Compose first, and start it with Compose afterwards',
    ),
    ...about(
      running.filter((each) => hasUnsureHooks(each, configs)),
      'opens',
      'its files or variables may differ from those of its deployment, so its post_start and pre_stop hooks would not run',
      'set the same variables, and use sudo -E; or stop it with Compose first, and start it with Compose afterwards',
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
