/**
 * Connects block lists to the agent: the API routes of `weir block`, the status and the metrics. A block list has
 * source addresses whose packets the host drops. If the setting `crowdsec-url` is given, this file also starts the task
 * that copies CrowdSec's bans into a list (crowdsec/bouncer.ts).
 */
import { join } from 'node:path';
import {
  type api,
  backgroundTasks,
  badRequest,
  BEHIND_STUB,
  type Call,
  gauge,
  isLoopbackServer,
  type Metric,
  nameserversIn,
  readBuild,
  readHostFile,
  RESOLV_CONF,
  type Routes,
  type Subsystem,
  type Task,
} from '../../base/core/index.ts';
import {
  auditLogSubsystem,
  defineSubsystem,
  type Feature,
  type InputsOf,
  storeSubsystem,
} from '../../base/feature/index.ts';
import { hasFeature } from '../../base/kernel/index.ts';
import { questionsSubsystem } from '../../cluster/feature.ts';
import { clusterSettings } from '../../cluster/settings.ts';
import { datapathSubsystem, extensionsSubsystem } from '../../network/feature.ts';
import type { NetworkConfig } from '../../network/settings.ts';
import { multiHostSubsystem } from '../multi-host/feature.ts';
import { dnsSubsystem } from '../names/feature.ts';
import { AllLists } from './all-lists.ts';
import { BlockLists } from './block-lists.ts';
import { Bouncer } from './crowdsec/bouncer.ts';
import { DomainLists } from './domains/domain-lists.ts';
import { Dropper } from './dropper/dropper.ts';
import type { Needed } from './exemptions.ts';
import { applyChange, type ListChange } from './list-change.ts';
import { BLOCK_FOLDER } from './list-files.ts';
import type { ListStore } from './list-store.ts';
import { liftLists } from './load-at-boot.ts';
import { OtherHosts } from './other-hosts.ts';
import { invalidList } from './parse/entry.ts';
import { blockSettings } from './settings.ts';
import { StoredLists } from './stored-lists.ts';

const POLL_MS = 2_000;

/**
 * Reads the stored lists. It is a separate subsystem, because the host firewall starts before block lists are enforced,
 * and already needs the lists that were made with `--set`.
 */
export const storedListsSubsystem = defineSubsystem({
  name: 'files of block lists',
  needs: [storeSubsystem], // locks the state folder
  open: async ({ config }) => {
    /**
     * Functions that return networks to cut out of wider entries (exemptions.ts). The host firewall adds one for the
     * networks that it allows for SSH, before `blockSubsystem` restores.
     */
    const sparedNetworks: (() => Needed)[] = [];
    return { storedLists: await StoredLists.open(join(config.stateDir, BLOCK_FOLDER)), sparedNetworks };
  },
});

/** Reads the blocked domains, and has the agent's DNS servers refuse them from their first query on. */
const domainsSubsystem = defineSubsystem({
  name: 'blocked domains',
  needs: [storedListsSubsystem, dnsSubsystem],
  open: async ({ storedLists, blockedNames, supervisor }): Promise<Subsystem & { domains: DomainLists }> => {
    const domains = await DomainLists.open(storedLists.folder);
    let expiry: Task | undefined;
    const enforce = (): void => {
      blockedNames.use(domains.lists().size > 0 ? (name) => domains.blocker(name)?.list : undefined);
      expiry?.wake();
    };
    domains.onChange.add(enforce);
    enforce();
    return {
      domains,
      comparisons: [domains.comparison()],
      serve: () => {
        expiry = supervisor.start({ name: 'remove expired domains', run: () => domains.removeExpired() });
      },
      close: async () => {
        await expiry?.stop();
        await domains.saveAgain();
      },
    };
  },
});

const NEEDS = [
  domainsSubsystem,
  blockSettings,
  clusterSettings,
  questionsSubsystem,
  auditLogSubsystem,
  storedListsSubsystem,
  extensionsSubsystem,
  datapathSubsystem,
  multiHostSubsystem, // restores the other hosts, which are never blocked
] as const;
type Inputs = InputsOf<typeof NEEDS>;

export const blockSubsystem = defineSubsystem({
  name: 'block lists',
  needs: NEEDS,
  open: (inputs): Subsystem & { blockLists: BlockLists; domainLists: DomainLists } => {
    const { config, datapath, supervisor, log, storedLists: stored } = inputs;
    const blockLists = new BlockLists({
      stored,
      needs: () => ({
        servers: neededServers(config),
        networks: inputs.sparedNetworks.flatMap((list) => list()),
      }),
      dropper: openDropper(inputs),
      repairs: datapath.repairs,
      supervisor,
    });
    const { store } = blockLists;
    const all = new AllLists(blockLists, inputs.domains);
    const others = new OtherHosts(inputs.questions, (change, body) =>
      applyChange(all, change, body, (line) => inputs.auditLog.write({ origin: 'cluster' }, line)),
    );
    for (const event of [datapath.hosts.onChange, datapath.balancer.onPublished])
      event.add(() => store.noteChange());
    offerRollback(inputs, store);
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
      domainLists: inputs.domains,
      routes: blockRoutes(all, others),
      metrics: () => blockMetrics(all, stored),
      comparisons: store.comparisons(),
      status: { block: () => all.status(), crowdsec: () => bouncer?.status() },
      restore: () => blockLists.restore({ hasCrowdsec: bouncer !== undefined }),
      serve: tasks.serve,
      close: async () => {
        await tasks.close();
        await store.close();
      },
    };
  },
});

function blockMetrics(lists: AllLists, stored: StoredLists): Metric[] {
  return [
    gauge(
      'weir_block_entries',
      'Entries of a block list',
      lists.lists().map(({ name, entries }) => [{ list: name }, entries]),
    ),
    gauge(
      'weir_block_import_timestamp_seconds',
      'Time of the last successful import of a block list',
      Array.from(stored.imports.all, ([list, time]) => [{ list }, time]),
    ),
  ];
}

/**
 * Returns the host's DNS servers, etcd's members and CrowdSec's API. No list may block these. A server whose URL has a
 * DNS name instead of an address is not exempted.
 */
function neededServers({ etcd, crowdsecUrl }: Inputs['config']): Needed {
  // `BEHIND_STUB` is the file with the upstream servers of systemd-resolved.
  const dns = [RESOLV_CONF, BEHIND_STUB].flatMap((path) => nameserversIn(readHostFile(path)));
  const addressIn = (url: string): string => new URL(url).hostname.replaceAll(/[[\]]/g, '');
  return [
    ...dns.map((server) => [server, 'a DNS server of this host'] as const),
    ...etcd.map((url) => [addressIn(url), 'a member of etcd'] as const),
    ...(crowdsecUrl === undefined ? [] : [[addressIn(crowdsecUrl), "CrowdSec's local API"] as const]),
  ].filter(([address]) => !isLoopbackServer(address));
}

/** Lets `weir policy confirm` and `rollback` end the pending changes of lists too. */
function offerRollback({ extensions, auditLog, log }: Inputs, store: ListStore): void {
  extensions.pendingChanges.set(async (outcome, audit) => {
    const lists = await store.endPending(outcome);
    for (const list of lists)
      audit(outcome === 'confirm' ? { event: 'block.confirm', list } : { event: 'block.rollback', list });
    return lists.length > 0;
  });
  store.onRolledBack.add((list) => {
    log.child('block').warn('rolled back an unconfirmed change of a list', { list });
    auditLog.write({ origin: 'agent' }, { event: 'block.rollback', list });
  });
}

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
    frontends: () => [
      ...datapath.ports.frontends(),
      ...datapath.balancer.frontends(),
      ...datapath.balancer.nodePorts(),
    ],
  });
}

type ChangeCall = Pick<Call<'importBlockList'>, 'id' | 'query' | 'audit' | 'request'>;

/** Returns the API routes. The audit log gets only the changes of `weir block`: CrowdSec records its own decisions. */
export function blockRoutes(
  lists: Pick<
    BlockLists,
    | 'add'
    | 'delete'
    | 'import'
    | 'lists'
    | 'entries'
    | 'check'
    | 'exempt'
    | 'exemptions'
    | 'exemptionWarnings'
  >,
  others?: OtherHosts,
): Routes {
  const change = async (
    call: ChangeCall,
    what: Pick<ListChange, 'how' | 'entries'>,
  ): Promise<api.BlockChange> => {
    const { id: list, query, audit } = call;
    if (query.allHosts === true && query.rollbackSeconds !== undefined)
      throw invalidList('--rollback does not work with --all-hosts', 'try the change on one host first');
    const [wanted, copy]: [ListChange, Buffer[]] = [{ ...what, list, query }, []];
    const result = await applyChange(lists, wanted, readBody(call, copy), audit);
    return others?.exist ? { ...result, otherHosts: await others.repeat(wanted, copy) } : result;
  };
  return {
    listBlockLists: () => lists.lists(),
    getBlockList: ({ id }) => lists.entries(id),
    checkBlock: ({ query }) => lists.check(query.address),
    deleteBlockList: (call) => change(call, { how: 'delete' }),
    editBlockList: (call) => {
      const [how, entries] = readEdit(call.body());
      return change(call, { how, entries });
    },
    importBlockList: (call) => change(call, { how: 'import' }),
    listBlockExemptionWarnings: () => [
      ...lists.exemptionWarnings(),
      ...(others?.exist ? ['exemptions apply only to this host: repeat the command on the others'] : []),
    ],
    listBlockExemptions: () => lists.exemptions(),
    editBlockExemptions: async ({ body, query, audit }) => {
      const [how, entries] = readEdit(body());
      const all = await lists.exempt(how, entries, query);
      audit({ event: 'block.exempt', [how]: entries, force: query.force });
      return all;
    },
  };
}

function readEdit({ add, delete: gone }: api.BlockEdit): ['add' | 'delete', string[]] {
  if (add && !gone) return ['add', add];
  if (gone && !add) return ['delete', gone];
  throw badRequest('$ must have either add or delete');
}

/** Yields the body of a request, and adds it to `copy` if other hosts need it. */
async function* readBody({ request, query }: ChangeCall, copy: Buffer[]): AsyncGenerator<Buffer> {
  for await (const chunk of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    if (query.allHosts === true) copy.push(Buffer.from(chunk));
    yield chunk;
  }
}

export const blockFeature: Feature<NetworkConfig> = {
  subsystems: [blockSubsystem],
  cleanUp: liftLists,
  stateFiles: [BLOCK_FOLDER],
};
