/** The API for the rules on Docker's bridges. Each host has its own choice, so a request for another one is passed on. */
import {
  type api,
  type AuditChange,
  badRequest,
  describeError,
  HostError,
  type Routes,
} from '../../base/core/index.ts';
import { MAX_ANSWER_MS, type Questions } from '../../cluster/index.ts';
import type { Bridges } from './bridges.ts';

const [PREVIEW, TURN] = ['bridges-preview', 'bridges-turn'];

export interface RouteSources {
  node: string;
  bridges: Pick<Bridges, 'isOn' | 'view' | 'turn' | 'requirePossible'>;
  questions: Pick<Questions, 'others' | 'ask' | 'askAll' | 'handle'>;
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
  questions.handle(PREVIEW, () => previewHere(sources));
  questions.handle(TURN, ({ on }: api.BridgesChoice) => turn(on, sources.auditRemote));
  return {
    getBridges: () => bridges.view(),
    previewBridges: async ({ query }) => {
      const [own, { answers, unavailable }] = await Promise.all([
        previewHere(sources),
        questions.askAll<api.BridgesPreview>(PREVIEW, {}, query.allHosts ? {} : { hosts: [] }),
      ]);
      const unknown = unavailable.map(({ node, reason }): api.BridgesPreview => ({
        node,
        state: 'unknown',
        obstacle: reason,
        containers: [],
        domainLists: [],
      }));
      return [own, ...answers.values(), ...unknown];
    },
    setBridges: async (call) => {
      const { on, node = sources.node } = call.body();
      if (node === sources.node) return turn(on, (change) => call.audit(change));
      if (!questions.others.includes(node))
        throw badRequest(`the cluster has no host ${JSON.stringify(node)}`);
      // The host answers when it has changed the ports of all its containers.
      const answer = await questions.ask(node, TURN, { on }, MAX_ANSWER_MS).catch((cause: unknown) => {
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
