/** Publishes flow events from the datapath to `weir monitor` and other subscribers of the API. */
import { backgroundTasks } from '../../base/index.ts';
import type { Checks, Subsystem } from '../../base/index.ts';
import type { Datapath } from '../../datapath/index.ts';
import { EventStream } from '../../bpf/index.ts';
import type { RawEvent } from '../../bpf/index.ts';
import { Netlink } from '../../kernel/index.ts';
import { ConnectionLog, FlowLog, Monitor, monitorStatus } from '../../observe/index.ts';
import { defaultDenyOf } from '../../policy/index.ts';
import type { Parts } from '../parts.ts';
import type { Environment } from '../subsystem.ts';
import { lostEvents } from '../views/bpf.ts';
import { flowNames } from '../views/flow-names.ts';
import { endNamesOf } from '../views/observations.ts';
import { endsOf, endsOfRequest } from '../views/suggestions.ts';

/** Interval at which subscribers get the number of events lost because the ring buffer was full. */
const LOST_MS = 1_000;

export function openMonitor(
  { supervisor }: Environment,
  {
    datapath,
    ipam,
    revisions,
    labelsOf,
    learnedNames,
    services,
  }: Pick<
    Parts,
    'datapath' | 'learnedNames' | 'ipam' | 'revisions' | 'labelsOf' | 'services' | 'containers' | 'cluster'
  >,
): Subsystem & Pick<Parts, 'monitor' | 'connections' | 'flowLog'> {
  const netlink = Netlink.open();
  const names = flowNames(
    {
      endpoints: () => datapath.endpoints.list(),
      labelsOf,
      interfaceName: (ifindex) => netlink.link(ifindex)?.name ?? String(ifindex),
      lastOwner: (address) => ipam.lastOwner(address),
      serviceAt: (address) => services.serviceAt(address),
      dnsNames: (address) => datapath.enforcement.namesOf(address),
      defaultDeny: (id, direction) => {
        const { compiled, context } = datapath.enforcement;
        return defaultDenyOf(compiled, { id, labels: labelsOf(id) }, direction, context);
      },
      remoteName: (address) => datapath.overlay.list().get(address)?.name,
    },
    revisions,
  );
  const monitor = new Monitor(names);
  const flowLog = new FlowLog();
  monitor.subscribe(
    { types: ['drop', 'policy-verdict', 'l7'] },
    { write: (record) => (record.type === 'lost' || flowLog.add(record), true) },
  );
  const ends = endNamesOf({ datapath, learnedNames });
  const connections = new ConnectionLog({
    describe: (event, direction) => endsOf(ends, event, direction),
    describeRequest: (event) => endsOfRequest(ends, event),
    now: Date.now,
  });
  const publish = ({ decode, isAllowed }: RawEvent): void => {
    const isRecorded = isAllowed && connections.countEvent();
    if (!isRecorded && monitor.subscribers === 0) return;
    const { generation, ...event } = decode();
    const flow = { ...event, revision: revisions.revisionOf(generation) };
    if (isRecorded) connections.add(flow);
    monitor.publish(flow);
  };
  const stream = new EventStream(datapath.object.maps.events, publish, supervisor);
  const tasks = backgroundTasks(supervisor, [countLostEvents(datapath, monitor)]);
  const close = async (): Promise<void> => {
    await tasks.close();
    await stream.stop();
    netlink.close();
  };
  const status: Checks = { monitor: () => monitorStatus(monitor, lostEvents(datapath)) };
  return { monitor, connections, flowLog, status, serve: tasks.serve, close };
}

function countLostEvents(datapath: Datapath, monitor: Monitor) {
  let lost = lostEvents(datapath);
  const run = (): void => {
    const before = lost;
    lost = lostEvents(datapath);
    monitor.lost(lost - before);
  };
  return { name: 'count lost events', everyMs: LOST_MS, run };
}
