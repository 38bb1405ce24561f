/** Collects the containers of all hosts, and adds their denials, which the host at either end may have counted. */
import { type api, describeError, DROP_NOT_ROUTABLE } from '../../base/core/index.ts';
import type { Questions } from '../../cluster/index.ts';
import type { DockerClient, DockerFiles } from '../../driver/index.ts';
import type { Endpoints } from '../../network/endpoint/index.ts';
import { endOfNamed, type History, namedBy } from '../../observe/index.ts';
import type { Direction } from '../../policy/index.ts';
import { hiddenAdvice, NOT_ROUTABLE } from './advice.ts';
import { describeContainer, type Facts } from './describe.ts';
import { joinWorkloads, type Workload } from './workloads.ts';

const QUESTION = 'containers';
const RECENT_SECONDS = 3_600;

export interface PsSources {
  questions: Pick<Questions, 'askAll' | 'handle'>;
  docker: Pick<DockerClient, 'connectedContainers'>;
  hasDocker: () => boolean;
  files: Pick<DockerFiles, 'privilegesOf'>;
  endpoints: Pick<Endpoints, 'list'>;
  history: Pick<History, 'deniedCounts'>;
  readFacts: () => Facts;
}

type DeniedCounts = Awaited<ReturnType<History['deniedCounts']>>;

interface HostAnswer extends api.ContainerList {
  /** By container ID, the name under which the history counts it. */
  ends: Record<string, string>;
  /** The recent denials, by direction and such a name. */
  denials: Record<string, number>;
}

export class Ps {
  readonly #sources: PsSources;

  constructor(sources: PsSources) {
    this.#sources = sources;
    sources.questions.handle(QUESTION, () => this.#answer());
  }

  /** Returns the running containers of all hosts. A host that does not answer is in `unavailable`. */
  async list(): Promise<api.ContainerList> {
    const [own, others] = await Promise.all([
      this.#answer(),
      this.#sources.questions.askAll<HostAnswer>(QUESTION, {}),
    ]);
    const hosts = [own, ...others.answers.values()];
    for (const { containers, ends } of hosts)
      for (const container of containers)
        for (const direction of ['ingress', 'egress'] as const) {
          const key = denialKey(direction, ends[container.id] ?? '');
          container[direction].denials = hosts.reduce((sum, { denials }) => sum + (denials[key] ?? 0), 0);
        }
    return {
      containers: hosts.flatMap(({ containers }) => containers),
      cuts: own.cuts,
      unavailable: [...hosts, others].flatMap(({ unavailable }) => unavailable),
    };
  }

  /**
   * Returns the containers of this host, without their denials. If Docker fails, it has those on weir networks.
   * `counts` are the recent denials, for which it adds advice.
   */
  async listHere(counts: DeniedCounts = []): Promise<Omit<HostAnswer, 'denials'>> {
    const { docker, hasDocker, files, endpoints, readFacts } = this.#sources;
    const failures: string[] = [];
    const noteFailure = (error: unknown): [] => (failures.push(describeError(error)), []);
    const ofDocker = hasDocker() ? await docker.connectedContainers().catch(noteFailure) : [];
    const [views, facts] = [endpoints.list(), readFacts()];
    const workloads = joinWorkloads(ofDocker, views, (id) => files.privilegesOf(id));
    const ends = Object.fromEntries(
      views.map((each) => [each.containerId, endOfNamed(namedBy(each.containerName, each.labels))]),
    );
    const withHidden = new Set(counts.flatMap(({ server, isHidden }) => (isHidden ? server : [])));
    const unroutable = new Set(
      counts.flatMap(({ client, server, reasonCode }) =>
        reasonCode === DROP_NOT_ROUTABLE ? [client, server] : [],
      ),
    );
    const describe = (workload: Workload): api.ListedContainer => {
      const [container, end = ''] = [describeContainer(workload, facts), ends[workload.id]];
      const advice = [
        ...(container.advice ?? []),
        ...(withHidden.has(end) ? hiddenAdvice(workload, facts) : []),
        ...(container.isOnBridge && unroutable.has(end) ? [NOT_ROUTABLE] : []),
      ];
      return advice.length === 0 ? container : { ...container, advice };
    };
    return {
      containers: workloads.map(describe),
      cuts: [...facts.cuts],
      unavailable: failures.map((reason) => ({ node: facts.node, reason })),
      ends,
    };
  }

  async #answer(): Promise<HostAnswer> {
    const counts = await this.#sources.history.deniedCounts(RECENT_SECONDS);
    const denials: HostAnswer['denials'] = {};
    for (const { client, server, count } of counts)
      for (const key of [denialKey('egress', client), denialKey('ingress', server)])
        denials[key] = (denials[key] ?? 0) + count;
    return { ...(await this.listHere(counts)), denials };
  }
}

function denialKey(direction: Direction, end: string): string {
  return `${direction} ${end}`;
}
