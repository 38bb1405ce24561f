/** Compares the containers of Podman and containerd with the endpoints. */
import type { Comparison } from '../../base/core/index.ts';
import { byContainer, missingPorts, unenforcedRules } from '../../network/endpoint/index.ts';
import type { Endpoints, EnforcementSources, Networks } from '../../network/endpoint/index.ts';
import type { Attachments } from './attachments/attachments.ts';
import type { AttachmentTable } from './attachments/table.ts';
import { ContainerdContainers } from './containerd/running.ts';
import type { QuadletUnits } from './podman/quadlet.ts';
import type { PodmanContainers } from './podman/running.ts';

interface RuleSources extends EnforcementSources {
  attachmentTable: Pick<AttachmentTable, 'all'>;
  podman: Pick<PodmanContainers, 'unconnected'>;
  quadlet: Pick<QuadletUnits, 'mistakes'>;
  /** Resolves when the rules of all guests are in force. */
  syncGuests: () => Promise<void>;
}

export function compareOtherRules(sources: RuleSources): Comparison[] {
  const { attachmentTable, podman, quadlet, syncGuests } = sources;
  const containerd = new ContainerdContainers(attachmentTable);
  return [
    {
      name: "the rules of Podman's containers",
      differences: async () => unenforcedRules('Podman', await podman.unconnected(), sources),
      repair: syncGuests,
    },
    {
      name: "the rules of containerd's containers",
      differences: async () => unenforcedRules('containerd', await containerd.running(), sources),
      repair: syncGuests,
    },
    { name: "the rules in Quadlet's units", differences: () => quadlet.mistakes() },
  ];
}

export function compareOtherPorts(
  attachments: Pick<Attachments, 'settled'>,
  { endpoints, networks }: { endpoints: Pick<Endpoints, 'list'>; networks: Pick<Networks, 'find'> },
): Comparison {
  const differences = (): string[] => {
    const wanted = new Map(
      attachments.settled().flatMap(({ owner, ports }) => (ports ? [[owner, ports]] : [])),
    );
    const own = byContainer(wanted.size === 0 ? [] : endpoints.list());
    return [...wanted].flatMap(([id, ports]) => missingPorts(ports, own.get(id) ?? [], networks));
  };
  return { name: "the ports of other runtimes' containers", differences };
}
