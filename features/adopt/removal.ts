/**
 * Keeps the removal of weir from stranding Compose stacks. Without weir, their containers have no network, their files
 * name a driver that is gone, and the records that `weir adopt --undo` needs are deleted. weir does not move them back
 * unasked, because that restarts them and lifts their rules.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Client } from '../../base/command/index.ts';
import { type api, createLog, HostError, type Log } from '../../base/core/index.ts';
import { apiSocket, STORE_FILE } from '../../base/feature/index.ts';
import { openEmbeddedStore } from '../../base/kvstore/index.ts';
import { dependentProjects } from '../../driver/index.ts';
import type { DockerConfig } from '../../driver/settings.ts';
import { Networks } from '../../network/endpoint/index.ts';
import { AdoptionRecords } from './records.ts';

interface State {
  projects: api.AdoptedProject[];
  moves: api.PendingMove[];
  networks: { id: string }[];
}

async function stateOfAgent(config: DockerConfig): Promise<State> {
  const client = new Client(`unix://${apiSocket(config)}`);
  return { ...(await client.call('getAdoption')), networks: await client.call('listNetworks') };
}

/** Reads the store of a stopped agent. A damaged one counts as empty, because its remedy is `weir cleanup`. */
async function storedState({ stateDir }: DockerConfig, log: Log): Promise<State> {
  const file = join(stateDir, STORE_FILE);
  const store = existsSync(file) ? await openEmbeddedStore({ file, log }).catch(() => undefined) : undefined;
  if (store === undefined) return { projects: [], moves: [], networks: [] };
  const [records, networks] = [new AdoptionRecords(store), new Networks({ records: store, now: () => 0 })];
  try {
    await networks.load();
    return { projects: await records.projects(), moves: await records.moves(), networks: networks.list() };
  } finally {
    await store.close();
  }
}

/**
 * Rejects with HostError STACKS_ON_WEIR if a Compose project needs weir. Without `hasAgent`, the caller must keep agents
 * from starting.
 * @error STACKS_ON_WEIR weir has not been removed, because Compose projects would lose their networks. Nothing has
 * changed. [Move them back to the bridge](../install.md#remove), and repeat the removal.
 */
export async function requireNoStacks(config: DockerConfig, hasAgent: boolean): Promise<void> {
  const log = createLog({ level: 'error', format: config.logFormat });
  const { projects, moves, networks } = await (hasAgent ? stateOfAgent(config) : storedState(config, log));
  const adopted = new Set([
    ...projects.map(({ name }) => name),
    ...moves.flatMap(({ title }) => title.split(', ')),
  ]);
  const found = await dependentProjects(config, { hasAgent, networkIds: networks.map(({ id }) => id), log });
  const others = found.filter((name) => !adopted.has(name));
  if (adopted.size + others.length === 0) return;
  // A record without files is from `weir adopt --edited`.
  const byHand = [...projects.filter(({ files }) => files.length === 0).map(({ name }) => name), ...others];
  const undo =
    byHand.length === 0
      ? 'run `weir adopt --undo --all`'
      : `remove each \`driver: weir\` from the files of ${byHand.join(', ')}, with each \`ipam:\` that is then empty, and run \`weir adopt --undo --all --edited\``;
  throw new HostError(
    'STACKS_ON_WEIR',
    `these Compose projects would lose their networks: ${[...adopted, ...others].join(', ')}`,
    {
      hint: `to move them to the bridge, ${hasAgent ? '' : 'start the agent, then '}${undo}; to remove weir anyway, set WEIR_FORCE_REMOVAL=1`,
    },
  );
}
