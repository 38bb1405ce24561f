/**
 * Cuts containers off, and undoes that. After the rules are stored, each host ends the connections of its containers, and
 * reports their states as `weir ps` has them. Only that report counts as success.
 */
import { type api, type Call, describeError } from '../../base/core/index.ts';
import { ANSWER_MS, type Questions } from '../../cluster/index.ts';
import type { PolicyLabels } from '../../network/endpoint/index.ts';
import type { AuditedChange, PolicyRepository } from '../../network/index.ts';
import { BRIDGES_OFF, cutNames, type Ps } from '../ps/index.ts';
import type { FormerNames } from './former-names.ts';
import { cutRules, storeCuts } from './rules.ts';
import { findTarget, targetNames, type TargetSources } from './targets.ts';

const QUESTION = 'complete a cut';
/** How long a host waits for the revision with the cut. */
const REVISION_MS = 2_000;

export interface CutSources extends TargetSources {
  config: { nodeName: string };
  ps: Pick<Ps, 'list'> & { listHere(): Promise<api.ContainerList> };
  policy: PolicyRepository;
  policyLabels: Pick<PolicyLabels, 'follow'>;
  formerNames: Pick<FormerNames, 'update'>;
  audited: AuditedChange;
  questions: Pick<Questions, 'askAll' | 'handle'>;
  /** Ends what the datapath cannot, for this host's containers with these names. */
  endConnections: (names: readonly string[]) => void;
}

interface StoredCut {
  names: string[];
  revision: number;
}

type Report = Pick<api.ContainerList, 'containers' | 'unavailable'>;

export class Cuts {
  readonly #sources: CutSources;

  constructor(sources: CutSources) {
    this.#sources = sources;
    sources.questions.handle(QUESTION, (cut: StoredCut) => this.#completeHere(cut));
  }

  /** Rejects without a change as `targetNames` and `storeCuts` do. */
  async cut(call: Pick<Call, 'audit'>, given: readonly string[]): Promise<api.CutResult> {
    const { policy, audited, connected } = this.#sources;
    const names = await targetNames(this.#sources, given);
    const { revision } = await audited(call, 'policy.cut', () => storeCuts(policy, names, 'add'));
    const { containers, unavailable } = await this.#completeEverywhere({ names, revision });
    const problemsOf = (name: string): string[] => {
      const running = containers.filter((each) => each.name === name);
      const silent = unavailable.filter(({ node }) =>
        connected().some((each) => each.node === node && each.name === name),
      );
      if (running.length + silent.length === 0)
        return [`the cut of ${name} is not confirmed: it was not seen running`];
      return [
        ...running.flatMap(leaks),
        ...silent.map(({ node }) => `host ${node} has not confirmed the cut of ${name}`),
      ];
    };
    const confirmed = names.filter((name) => problemsOf(name).length === 0);
    const notes = [
      ...confirmed.flatMap((name) => othersAffected(name, containers)),
      ...unavailable.map(({ node, reason }) => `cannot check host ${node}: ${reason}`),
    ];
    return { revision, names: confirmed, problems: names.flatMap(problemsOf), notes };
  }

  /** Removes cuts, also of containers that no longer exist. A name without a cut gets a note. */
  async undo(call: Pick<Call, 'audit'>, given: readonly string[]): Promise<api.CutResult> {
    const { policy, audited, ps } = this.#sources;
    const before = cutNames(policy.rules);
    const running = given.every((text) => before.includes(text)) ? [] : (await ps.list()).containers;
    const names = [...new Set(given.map((text) => findTarget(running, text)?.name ?? text))];
    const { revision, behind = [] } = await audited<Omit<api.Revision, 'count'>>(call, 'policy.uncut', () =>
      storeCuts(policy, names, 'remove'),
    );
    return {
      revision,
      names: names.filter((name) => before.includes(name)),
      problems: behind.map((node) => `host ${node} has not confirmed it`),
      notes: names.filter((name) => !before.includes(name)).map((name) => `${name} was not cut`),
    };
  }

  /** Returns a line for each container of this host that is known to have a way around its cut. */
  async differences(): Promise<string[]> {
    const names = cutNames(this.#sources.policy.rules);
    if (names.length === 0) return [];
    const { containers } = await this.#sources.ps.listHere();
    return containers
      .filter(({ name, egress }) => names.includes(name) && egress.state !== 'unknown')
      .flatMap(leaks);
  }

  async #completeEverywhere(cut: StoredCut): Promise<Report> {
    const { config, questions } = this.#sources;
    const [own, others] = await Promise.all([
      this.#completeHere(cut).catch((error: unknown): Report => ({
        containers: [],
        unavailable: [{ node: config.nodeName, reason: describeError(error) }],
      })),
      // A host first waits for the revision.
      questions.askAll<Report>(QUESTION, cut, { timeout: REVISION_MS + ANSWER_MS }),
    ]);
    const reports = [own, ...others.answers.values()];
    return {
      containers: reports.flatMap(({ containers }) => containers),
      unavailable: [...reports, others].flatMap(({ unavailable }) => unavailable),
    };
  }

  async #completeHere({ names, revision }: StoredCut): Promise<Report> {
    const { policy, policyLabels, endConnections, ps, formerNames, connected, existing } = this.#sources;
    await policy.wait(revision, REVISION_MS, new AbortController().signal);
    // The rule selects a container only when its name has become part of its identity.
    await policyLabels.follow(cutRules(names));
    endConnections(names);
    // The report already shows if Docker does not answer. Containers of other hosts have no ID here.
    const [report, ofDocker] = await Promise.all([ps.listHere(), existing().catch(() => [])]);
    await formerNames.update([...connected().filter(({ id }) => id !== ''), ...ofDocker]);
    return report;
  }
}

/** Returns why a container is not known to be cut off, or nothing if it is. */
function leaks({ name, node, ingress, egress, bypasses, advice }: api.ListedContainer): string[] {
  if ([ingress, egress].every(({ state }) => state === 'cut' || state === 'none')) return [];
  const reasons = bypasses.map(({ message }) => message).join(', ') || 'the rule is not in force there';
  const remedies = new Set(bypasses.flatMap(({ remedy }) => remedy ?? []));
  const remedy =
    [...remedies].join(', and ') || (advice?.includes(BRIDGES_OFF) ? 'run `weir bridges on`' : 'remove that');
  return [
    `${name} on ${node} ${egress.state === 'unknown' ? 'may have' : 'has'} a way around its cut (${reasons}): ${remedy}, or stop the container`,
  ];
}

/** Names the containers that a cut hits although the user may not have meant them. */
function othersAffected(name: string, containers: readonly api.ListedContainer[]): string[] {
  const nodes = containers.filter((each) => each.name === name).map(({ node }) => node);
  const guests = containers.filter(({ networkOf }) => networkOf === name);
  return [
    ...(nodes.length > 1 ? [`${name} is cut off on each of ${nodes.join(', ')}`] : []),
    ...guests.map((guest) => `${guest.name} uses the network of ${name}, and is cut off too`),
  ];
}
