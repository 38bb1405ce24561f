/** Plans the steps of `weir protect --auto` that are due. */
import type { Steps } from '../../../base/core/index.ts';
import { enforce, type Plan } from '../enforce.ts';
import { type Facts, knownContainers } from '../known.ts';
import type { PolicyView } from '../policy-view.ts';
import {
  distinct,
  findScope,
  includes,
  isProject,
  type Known,
  type Line,
  projectSelector,
  type Protection,
  type Scope,
  serviceKey,
  servicesIn,
  timeText,
} from '../protection.ts';
import { MISSED_LOOKUP } from '../reasons.ts';
import type { Wait } from './waits.ts';

export type DueWait = Extract<Wait, { step: string }>;

/** The state from which each step begins. */
const BEFORE = { trial: 'learning', enforced: 'trial', learning: 'trial' } as const;

/** Takes one kind of step. It skips a service whose state the user has changed meanwhile. */
export function* planSteps(
  view: PolicyView,
  step: DueWait['step'],
  waits: readonly DueWait[],
  facts: Facts,
): Steps<Plan> {
  const { scopes, lines } = view.protection;
  const due = waits.filter(({ selector }) => {
    const scope = findScope(scopes, selector);
    return scope?.state === BEFORE[step] && scope.autoSeconds !== undefined && scope.until === undefined;
  });
  if (step === 'learning') {
    const changed = due.map(({ selector, at, quietMs }): Scope => ({
      selector,
      state: step,
      since: timeText(at),
      autoSeconds: quietMs / 1000,
    }));
    // What it still needs of these, it now learns again, with the names.
    const isMissed = (line: Line): boolean =>
      line.reason === MISSED_LOOKUP && changed.some(({ selector }) => includes(selector, line.selector));
    return {
      scopes: changed,
      protection: {
        scopes: distinct([...scopes, ...changed]),
        lines: lines.filter((line) => !isMissed(line)),
      },
    };
  }
  const known = knownContainers(view.protection, facts);
  const targets = due.map(({ selector }) => selector);
  const plan = yield* enforce(view, { targets, known }, { state: step, unattended: 'auto' }, facts);
  return { ...plan, protection: withWholeProjects(plan.protection, known, facts.now) };
}

/** Gives each project whose services are all enforced one scope, in place of theirs. */
function withWholeProjects({ scopes, lines }: Protection, known: readonly Known[], now: number): Protection {
  let result = scopes;
  for (const { selector: project } of distinct(
    scopes.map(({ selector }) => ({ selector: projectSelector(selector) })),
  )) {
    const former = findScope(scopes, project);
    if (!isProject(project) || former?.autoSeconds === undefined || former.until !== undefined) continue;
    const inner = scopes.filter(
      ({ selector, state }) => includes(project, selector) && !isProject(selector) && state !== 'off',
    );
    const { autoSeconds, services = [], learnedSince = former.since } = former;
    // A service of a project in trial keeps its trial, also if it does not run.
    const listed = services.map((name) => ({ selector: { ...project, [serviceKey(project)]: name } }));
    const all = [...inner, ...listed, ...known.filter(({ selector }) => includes(project, selector))];
    if (
      inner.length === 0 ||
      all.some(({ selector }) => ['learning', 'trial'].includes(findScope(scopes, selector)!.state))
    )
      continue;
    const names = servicesIn(project, [...listed, ...inner]).toSorted();
    // A job that does not run now still learns, and keeps what it has done.
    const whole: Scope = {
      selector: project,
      state: 'enforced',
      since: timeText(now),
      autoSeconds,
      learnedSince,
      services: names,
    };
    result = distinct([...result.filter((scope) => !inner.includes(scope)), whole]);
  }
  return { scopes: result, lines };
}
