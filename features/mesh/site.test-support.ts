/** A cluster with the real commands, store and listener, on a port of the loopback interface. */
import type { AddressInfo } from 'node:net';
import type { TestContext } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import { temporaryStore } from '../../base/kvstore/embedded/files.test-support.ts';
import { MeshSettings } from '../../cluster/index.ts';
import { type Store } from '../../base/kvstore/index.ts';
import { questionsTo } from '../../cluster/questions.test-support.ts';
import type { HostAnswer, HostQuery } from './admission.ts';
import { type CommandsOptions, MeshCommands } from './commands.ts';
import { Joining } from './joining.ts';
import { listen } from './link.ts';
import { Registry } from './registry.ts';

export interface Site {
  store: Store;
  settings: MeshSettings;
  port: number;
  /** The answers of its other hosts, by name. */
  others: Map<string, (query: HostQuery) => HostAnswer | undefined>;
  meshNetworks: string[];
  commands: MeshCommands;
  /** Returns commands that reach other clusters on this port. */
  toward(other: { port: number }, change?: Partial<CommandsOptions>): MeshCommands;
  /** Returns a new token. */
  token(): Promise<string>;
}

/** Without a name, the cluster has not run `init`. */
export async function startSite(context: TestContext, name?: string, cidr = ''): Promise<Site> {
  const store = await temporaryStore();
  const settings = new MeshSettings({ shared: store, local: store });
  settings.open();
  const others: Site['others'] = new Map();
  const meshNetworks: string[] = [];
  const options: CommandsOptions = {
    settings,
    registry: new Registry(store, settings),
    hosts: { node: 'one', questions: questionsTo(others), checkQuestion: 'check', check: async () => ({}) },
    addresses: () => [name === undefined || name === 'eu' ? '127.0.0.1' : '127.0.0.2'],
    started: async () => undefined,
    meshNetworks: async () => meshNetworks,
    port: 0,
    connectWaitMs: 0,
    log: silentLog,
  };
  const joining = new Joining(options);
  const server = await listen(0, {
    secretOf: (caller) => joining.secretOf(caller.name),
    accept: (caller, link) => void joining.accept(caller.name, link),
  });
  context.after(() => void server.close());
  const commands = new MeshCommands(options);
  if (name !== undefined) await commands.init({ name, cidr });
  return {
    store,
    settings,
    port: (server.address() as AddressInfo).port,
    others,
    meshNetworks,
    commands,
    toward: ({ port }, change) => new MeshCommands({ ...options, port, ...change }),
    token: async () => (await commands.token({ rotate: false })).token,
  };
}
