/** Block lists, and the bouncer that fills one of them from CrowdSec. */
import { join } from 'node:path';
import {
  type api,
  backgroundTasks,
  badRequest,
  type Call,
  gauge,
  readBuild,
  type Routes,
  type Subsystem,
} from '../../base/core/index.ts';
import { defineSubsystem, type Feature, type InputsOf, storeSubsystem } from '../../base/feature/index.ts';
import { hasFeature } from '../../base/kernel/index.ts';
import { datapathSubsystem } from '../../network/feature.ts';
import { spanSubsystem } from '../span/feature.ts';
import { BlockLists } from './block-lists.ts';
import { Bouncer } from './crowdsec/bouncer.ts';
import { Dropper } from './dropper/dropper.ts';
import { BLOCK_FOLDER } from './list-files.ts';
import { blockSettings } from './settings.ts';

const POLL_MS = 2_000;

const NEEDS = [
  blockSettings,
  storeSubsystem, // locks the state folder
  datapathSubsystem,
  spanSubsystem, // restores the other hosts, which are never blocked
] as const;
type Inputs = InputsOf<typeof NEEDS>;

export const blockSubsystem = defineSubsystem({
  name: 'block lists',
  needs: NEEDS,
  open: (inputs): Subsystem & { blockLists: BlockLists } => {
    const { config, datapath, supervisor, log } = inputs;
    const folder = join(config.stateDir, BLOCK_FOLDER);
    const blockLists = new BlockLists({
      folder,
      dropper: openDropper(inputs),
      repairs: datapath.repairs,
      supervisor,
    });
    const { store } = blockLists;
    datapath.hosts.onChange.add(() => store.noteChange());
    const { crowdsecUrl: url, crowdsecKeyFile: keyFile } = config;
    const access =
      url === undefined || keyFile === undefined
        ? undefined
        : { url, keyFile, userAgent: `weir/v${readBuild().version}` };
    const bouncer = access && new Bouncer({ api: access, store, log: log.child('block') });
    const tasks = backgroundTasks(
      supervisor,
      bouncer === undefined
        ? []
        : [{ name: 'follow CrowdSec', everyMs: POLL_MS, run: (signal) => bouncer.poll(signal) }],
    );
    return {
      blockLists,
      routes: blockRoutes(blockLists),
      metrics: () => [
        gauge(
          'weir_block_entries',
          'Entries of a block list',
          blockLists.lists().map(({ name, entries }) => [{ list: name }, entries]),
        ),
      ],
      status: { block: () => blockLists.status(), crowdsec: () => bouncer?.status() },
      restore: () => blockLists.restore({ hasCrowdsec: bouncer !== undefined }),
      serve: tasks.serve,
      close: async () => {
        await tasks.close();
        await store.close();
      },
    };
  },
});

function openDropper({ config, datapath }: Inputs): Dropper {
  const addressesOfHosts = (): [string, string[]][] =>
    Array.from(datapath.hosts.facts ?? [], ([name, { address, addresses = [] }]) => [
      name,
      [...new Set([address, ...addresses])],
    ]);
  return new Dropper({
    bpffs: config.bpffs,
    tcx: hasFeature('tcx'),
    xdp: config.xdp === 'on',
    metrics: datapath.object.maps.metrics.map,
    uplinks: () => datapath.uplinks.current.map(({ ifindex }) => ifindex),
    cluster: () => ({ hosts: new Map(addressesOfHosts()), ranges: datapath.ipcache.sources.cluster }),
  });
}

/** CrowdSec keeps its own record of decisions, so the audit log has only the changes of `weir block`. */
export function blockRoutes(
  lists: Pick<BlockLists, 'add' | 'delete' | 'import' | 'lists' | 'entries' | 'check'>,
): Routes {
  return {
    listBlockLists: () => lists.lists(),
    getBlockList: ({ id }) => lists.entries(id),
    checkBlock: ({ query }) => lists.check(query.address),
    deleteBlockList: (call) => logged(call, 'block.delete', lists.delete(call.id, 'all')),
    editBlockList: (call) => {
      const { seconds, force = false } = call.query;
      const { add, delete: gone } = call.body();
      if (add && !gone) return logged(call, 'block.add', lists.add(call.id, add, { seconds, force }), add);
      if (gone && !add) return logged(call, 'block.delete', lists.delete(call.id, gone), gone);
      throw badRequest('$ must have either add or delete');
    },
    importBlockList: (call) => {
      const { name = 'the body', seconds, force = false, allowEmpty = false } = call.query;
      const source = { name, chunks: call.request.iterator({ destroyOnReturn: false }) };
      return logged(call, 'block.import', lists.import(call.id, source, { seconds, force, allowEmpty }));
    },
  };
}

async function logged(
  { audit, query }: Pick<Call<'importBlockList'>, 'audit' | 'query'>,
  event: string,
  change: Promise<api.BlockChange>,
  entries?: readonly string[],
): Promise<api.BlockChange> {
  const result = await change;
  const { list, added, removed } = result;
  audit({
    event,
    list,
    entries,
    file: query.name,
    added,
    removed,
    seconds: query.seconds,
    force: query.force,
  });
  return result;
}

export const blockFeature: Feature = { subsystems: [blockSubsystem], stateFiles: [BLOCK_FOLDER] };
