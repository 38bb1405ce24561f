/**
 * Chooses the name under which a Kubernetes node joins weir's cluster, when the Helm chart's pod starts the agent.
 * weir's default is the machine's host name. But several machines may have the same one, so the pod uses the node's
 * name, which is unique. A host that is already in a cluster keeps its name, because its certificate and its addresses
 * belong to that name.
 */
import { createHash } from 'node:crypto';
import { yaml } from '../../../base/core/index.ts';
import { toNodeName } from '../../../base/feature/index.ts';
import { flagValue } from '../install/processes.ts';

/** The node's files. */
export interface NodeFiles {
  /** Returns the text of a file, or '' if it is missing. */
  read(path: string): string;
  write(path: string, text: string): void;
}

const HASH_LENGTH = 8;
/** How much of a node's name is kept before a dash and the hash, so that the result has at most 63 characters. */
const KEPT_LENGTH = 54;

/** Returns the flags for the agent: `flags`, with a name unless the operator has set one. */
export function withHostName(node: string, flags: readonly string[], files: NodeFiles): string[] {
  const config = fieldsIn(files.read(flagValue(flags, 'config') ?? '/etc/weir/weir.yaml'));
  const setting = (name: string): string | undefined => flagValue(flags, name) ?? config[name]?.toString();
  if (setting('node-name') !== undefined) return [...flags];
  const name = chooseName(node, setting('state-dir') ?? '/var/lib/weir', files);
  return name === undefined ? [...flags] : [...flags, `--node-name=${name}`];
}

/** Chooses the host's name. `state` is the agent's state folder. Returns undefined to use the machine's host name. */
function chooseName(node: string, state: string, files: NodeFiles): string | undefined {
  const nameFile = `${state}/kubernetes/host-name`;
  const recorded = files.read(nameFile).trim() || undefined;
  const previous = fieldsIn(files.read(`${state}/cluster/membership.json`))['node']?.toString() ?? recorded;
  // an earlier version with an external etcd has recorded no name, and has used the machine's host name
  if (previous === undefined && files.read(`${state}/kubernetes/settings.json`) !== '') return undefined;
  const name = previous ?? shortName(node);
  try {
    // this file keeps the name while the host has left one cluster and not yet joined the next
    if (name !== recorded) files.write(nameFile, `${name}\n`);
  } catch (error) {
    if (previous === undefined) throw error; // a full disk must not keep a member from starting
  }
  return name;
}

/** Parses YAML or JSON. An invalid file counts as empty; the agent reports it. */
function fieldsIn(text: string): Partial<Record<string, string | number>> {
  try {
    return yaml().parse(text) ?? {};
  } catch {
    return {};
  }
}

/**
 * Converts a node name, which may have 253 characters, to a valid host name of at most 63. A changed name ends in a
 * hash, so that it stays unique.
 */
function shortName(node: string): string {
  if (toNodeName(node) === node) return node;
  const hash = createHash('sha256').update(node).digest('hex').slice(0, HASH_LENGTH);
  return `${toNodeName(node.slice(0, KEPT_LENGTH))}-${hash}`;
}
