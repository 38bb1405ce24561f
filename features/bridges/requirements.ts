/** Refuses to turn the rules on where the gate could not be written, or would cut containers off for good. */
import { HostError } from '../../base/core/index.ts';
import { isContained, NftTable, removeNftTable } from '../../base/kernel/index.ts';
import { probeQueryGate } from '../../bpf/index.ts';
import type { DockerFiles } from '../../driver/index.ts';
import { DockerState } from './docker-state.ts';
import { listPorts } from './without-agent.ts';

const PROBE = { family: 'bridge', table: 'weir-probe' } as const;

/**
 * @error BRIDGES_UNSUPPORTED Rules cannot hold on Docker's bridges of this host, and nothing was changed. They need an agent
 * that runs directly on the host, a kernel with BTF and the family `bridge` of nftables, and the files of a running dockerd. The
 * message says what is missing.
 */
function unsupported(reason: string, hint: string, cause?: unknown): HostError {
  return new HostError('BRIDGES_UNSUPPORTED', `rules on Docker's bridges need ${reason}`, { hint, cause });
}

/** An agent in a container cannot write the gate before dockerd starts, and nothing would remove the gate with it. */
export function requireOnHost(isInContainer = isContained()): void {
  if (isInContainer)
    throw unsupported(
      'an agent on the host, not the managed plugin or a container',
      "install weir's package",
    );
}

export function requireSupport(files: Pick<DockerFiles, 'verify'>): void {
  requireOnHost();
  requireRecords(new DockerState().read() !== undefined, listPorts().length, files);
  requireBridgeFamily();
}

/** Without the gate for DNS, a container could send data in queries before its rules hold. */
export function requireQueryGate(): void {
  try {
    probeQueryGate();
  } catch (cause) {
    throw unsupported(
      "a kernel with BTF and cgroup v2, to hold back a new container's DNS queries",
      '`weir adopt` works without them; or accept that these queries pass, with the setting `bridges: on`',
      cause,
    );
  }
}

/** Without Docker's files, no running container could be identified, and the gate would hold all of them back. */
export function requireRecords(hasRecords: boolean, ports: number, files: Pick<DockerFiles, 'verify'>): void {
  if (!hasRecords && ports > 0)
    throw unsupported('a running dockerd', 'start it, in the same process namespace as the agent');
  try {
    if (hasRecords) files.verify();
  } catch (error) {
    throw unsupported("Docker's files", '`weir status` has the remedy', (error as Error).cause);
  }
}

function requireBridgeFamily(): void {
  let table: NftTable | undefined;
  try {
    table = new NftTable(PROBE);
    const base = { hook: 'input', type: 'filter', priority: 0 } as const;
    table.update({ sets: [], chains: [{ name: 'input', base, rules: [] }] });
    removeNftTable(PROBE);
  } catch (cause) {
    throw unsupported('a kernel with CONFIG_NF_TABLES_BRIDGE', '`weir adopt` works without it', cause);
  } finally {
    table?.close();
  }
}
