/**
 * The host firewall opens etcd's client port only to the cluster's hosts and to "visitors": hosts that have no record
 * with their present address (cluster/managed/visitors.ts). This subsystem follows the visitors for this host's firewall.
 * It also makes this host a visitor while it does not reach etcd, because the cause may be a change of its address.
 */
import { randomInt } from 'node:crypto';
import { backgroundTasks } from '../../base/core/index.ts';
import { defineSubsystem } from '../../base/feature/index.ts';
import { clusterSubsystem } from '../../cluster/feature.ts';
import { addressIn, HOSTS, proveMembership, requestVisit, Visitors } from '../../cluster/index.ts';
import { datapathSubsystem } from '../../network/feature.ts';

const CHECK_MS = 5_000;

export const etcdVisitorsSubsystem = defineSubsystem({
  name: 'visitors of etcd',
  needs: [clusterSubsystem, datapathSubsystem],
  open: ({ cluster, managed, datapath, supervisor }) => {
    if (cluster === undefined || managed.membership === undefined) return { etcdVisitors: undefined };
    const etcdVisitors = new Visitors(cluster.store, HOSTS);
    const run = (): void => {
      etcdVisitors.update();
      const { membership } = managed;
      if (cluster.store.isConnected === true || membership === undefined || managed.isLeaving) return;
      // The members may have changed while this host was off, so one further host gets the request too.
      const others = datapath.ipcache.sources.nodes.map(({ host }) => host);
      const further = others.length === 0 ? [] : [others[randomInt(others.length)]!];
      const pair = managed.ownPair();
      const proof = proveMembership(pair);
      // Failures are expected during an outage, and `weir status` reports that etcd does not answer.
      for (const address of new Set([...membership.urls.map(addressIn), ...further]))
        requestVisit(address, pair.authority, proof).catch(() => {});
    };
    const tasks = backgroundTasks(supervisor, [
      { name: 'update the visitors of etcd', everyMs: CHECK_MS, run },
    ]);
    return {
      etcdVisitors,
      serve: () => tasks.serve(),
      close: async () => {
        await tasks.close();
        etcdVisitors.close();
      },
    };
  },
});
