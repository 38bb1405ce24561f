/** Block lists, and the bouncer that fills one of them from CrowdSec. */
import { join } from 'node:path';
import { backgroundTasks, type Subsystem } from '../../base/core/index.ts';
import { BLOCK_FOLDER, BlockLists, Bouncer, Dropper } from '../../features/block/index.ts';
import { hasFeature } from '../../base/kernel/index.ts';
import { defineSubsystem, type InputsOf } from '../subsystem.ts';
import { VERSION } from '../version.ts';
import { datapathSubsystem } from './datapath.ts';
import { spanSubsystem } from './span.ts';
import { storeSubsystem } from './store.ts';

const POLL_MS = 2_000;

const NEEDS = [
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
    const api =
      url === undefined || keyFile === undefined
        ? undefined
        : { url, keyFile, userAgent: `weir/v${VERSION}` };
    const bouncer = api && new Bouncer({ api, store, log: log.child('block') });
    const tasks = backgroundTasks(
      supervisor,
      bouncer === undefined
        ? []
        : [{ name: 'follow CrowdSec', everyMs: POLL_MS, run: (signal) => bouncer.poll(signal) }],
    );
    return {
      blockLists,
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
