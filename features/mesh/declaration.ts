/**
 * A container of another cluster of the mesh can be a backend of load-balanced services here. The record that its
 * cluster sends then has a "declaration", which lists the service ports that the container serves, such as port 80 of
 * `web`, and its health. The other cluster is not trusted, so this file validates the declaration and limits its size.
 * Published ports and selectors of that cluster are never read.
 */
import { describeError } from '../../base/core/index.ts';
import {
  type BackendState,
  type LabelledPort,
  declarationLabels,
  parseLabels,
} from '../../network/service/index.ts';

export interface Declared {
  state: BackendState;
  ports: readonly LabelledPort[];
}

/**
 * @limit services | service ports that one container in another cluster of a mesh declares | The container is not used
 * as a backend of any service here, and `weir status` warns.
 */
const MAX_PORTS = 32;
/** An upper bound for the characters of one entry: the longest name with two ports and a protocol. */
const MAX_ITEM = 100;
const MAX_REASON = 300;
const STATES: readonly BackendState[] = ['healthy', 'starting', 'unhealthy', 'paused', 'stopping'];

/** Returns the declaration in the field `backend` of a record, or one line with the reason why it is not valid. */
export function readDeclaration(backend: unknown): Declared | string {
  if (typeof backend !== 'object' || backend === null) return 'its declaration is not an object';
  const state = STATES.find((each) => 'state' in backend && each === backend.state);
  if (state === undefined) return `its state is none of ${STATES.join(', ')}`;
  try {
    // `ports` comes from the container's label, and `defined` from `weir service create`.
    const all = [Reflect.get(backend, 'ports'), Reflect.get(backend, 'defined')].flatMap(parsePorts);
    // For the same port, the label takes precedence over `weir service create`, as it does in the container's own cluster.
    const ports = new Map(
      all.toReversed().map((each) => [`${each.name}:${each.port}/${each.protocol}`, each]),
    );
    if (ports.size > MAX_PORTS) return `it declares more than ${MAX_PORTS} ports`;
    return { state, ports: [...ports.values()] };
  } catch (error) {
    return describeError(error)
      .replaceAll(/[^ -~]/g, '?')
      .slice(0, MAX_REASON);
  }
}

function parsePorts(text: unknown): LabelledPort[] {
  if (text === undefined) return [];
  if (typeof text !== 'string') throw new Error('its ports are not a text');
  if (text.length > MAX_PORTS * MAX_ITEM) throw new Error(`it declares more than ${MAX_PORTS} ports`);
  return parseLabels(declarationLabels({ ports: text }));
}
