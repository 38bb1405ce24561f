/** Makes flows of what the host firewall's table denies, and in audit mode records the host's clients. */
import type { Task } from '../../base/core/index.ts';
import { ClientRecorder, eventOf, NFLOG_GROUP } from '../../features/firewall/index.ts';
import { type LoggedPacket, readPacketLog } from '../../base/kernel/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { historySubsystem } from './history.ts';
import { hostFirewallSubsystem } from './host-firewall.ts';
import { monitorSubsystem } from './monitor.ts';
import { policySubsystem } from './policy.ts';

export const hostFlowsSubsystem = defineSubsystem({
  name: 'flows of the host firewall',
  needs: [
    datapathSubsystem,
    hostFirewallSubsystem,
    policySubsystem,
    monitorSubsystem,
    historySubsystem, // it restores the clients, and saves the last ones
  ],
  open: ({ hostFirewall, monitor, revisions, connections, datapath, supervisor }) => {
    const publish = (packets: LoggedPacket[]): void => {
      const revision = revisions.revisionOf(Infinity);
      for (const event of packets.flatMap((packet) => eventOf(packet, monitor.names, revision) ?? []))
        monitor.publish(event);
    };
    let reader: Disposable | undefined;
    const stopReading = (): void => {
      reader?.[Symbol.dispose]();
      reader = undefined;
    };
    const followTable = (): void => {
      if (hostFirewall.mode === 'off' || !hostFirewall.policy.isEnforced) return stopReading();
      reader ??= readPacketLog(NFLOG_GROUP, publish);
    };
    const isAuditing = (): boolean => hostFirewall.mode === 'audit';
    const hostClients = new ClientRecorder({ isAuditing, conntrack: datapath.conntrack, connections });
    let tasks: Task[] = [];
    hostFirewall.onChanged.add(() => {
      for (const task of tasks) task.wake();
    });
    return {
      hostClients,
      serve: () => {
        tasks = [
          supervisor.start({ name: "read the host firewall's drops", run: followTable }),
          supervisor.start({ name: "record the host's clients", run: () => hostClients.record() }),
        ];
      },
      close: async () => {
        await Promise.all(tasks.map((task) => task.stop()));
        stopReading();
        hostClients.close();
      },
    };
  },
});
