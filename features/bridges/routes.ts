/** The API for the rules on Docker's bridges. Each host has its own choice, so a request for another one is passed on. */
import {
  type api,
  type AuditChange,
  badRequest,
  describeError,
  HostError,
  type Routes,
} from '../../base/core/index.ts';
import type { Questions } from '../../cluster/index.ts';
import type { Bridges } from './bridges.ts';

const [PREVIEW, TURN] = ['bridges-preview', 'bridges-turn'];
const [PREVIEW_MS, TURN_MS] = [6_000, 20_000];

export interface RouteSources {
  node: string;
  bridges: Pick<Bridges, 'isOn' | 'view' | 'turn' | 'requirePossible'>;
  questions: Pick<Questions, 'others' | 'ask' | 'handle'>;
  hasDocker: () => boolean;
  containers: () => Promise<api.BridgedContainer[]>;
  domainLists: () => string[];
  /** Records a change that another host has asked for. */
  auditRemote: (change: AuditChange) => void;
}

export function bridgeRoutes(sources: RouteSources): Routes {
  const { bridges, questions } = sources;
  const turn = async (on: boolean, audit: (change: AuditChange) => void): Promise<api.Bridges> => {
    const wasOn = bridges.isOn;
    await bridges.turn(on);
    if (on !== wasOn) audit({ event: 'bridges.turn', on });
    return bridges.view();
  };
  const previewOn = (node: string): Promise<api.BridgesPreview> =>
    questions.ask(node, PREVIEW, {}, PREVIEW_MS).then(
      (answer) => answer as api.BridgesPreview,
      (error: unknown) => ({
        node,
        state: 'unknown',
        obstacle: describeError(error),
        containers: [],
        domainLists: [],
      }),
    );
  questions.handle(PREVIEW, () => previewHere(sources));
  questions.handle(TURN, ({ on }: api.BridgesChoice) => turn(on, sources.auditRemote));
  return {
    getBridges: () => bridges.view(),
    previewBridges: ({ query }) =>
      Promise.all([
        previewHere(sources),
        ...(query.allHosts ? questions.others.toSorted().map(previewOn) : []),
      ]),
    setBridges: async (call) => {
      const { on, node = sources.node } = call.body();
      if (node === sources.node) return turn(on, (change) => call.audit(change));
      if (!questions.others.includes(node))
        throw badRequest(`the cluster has no host ${JSON.stringify(node)}`);
      const answer = await questions.ask(node, TURN, { on }, TURN_MS).catch((cause: unknown) => {
        throw new HostError(
          'CLUSTER_UNREACHABLE',
          `host ${node} has not confirmed the change on its bridges`,
          { cause },
        );
      });
      call.audit({ event: 'bridges.turn', on, host: node });
      return answer as api.Bridges;
    },
  };
}

async function previewHere({
  node,
  bridges,
  hasDocker,
  containers,
  domainLists,
}: RouteSources): Promise<api.BridgesPreview> {
  const preview: api.BridgesPreview = {
    node,
    state: bridges.isOn ? 'on' : 'off',
    containers: [],
    domainLists: domainLists(),
  };
  if (!bridges.isOn && !hasDocker()) return { ...preview, state: 'no-docker' };
  try {
    preview.containers = await containers();
    bridges.requirePossible(true);
    return preview;
  } catch (error) {
    return { ...preview, obstacle: describeError(error) };
  }
}
