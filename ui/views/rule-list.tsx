/** Lists lines of rules (../model/rule-lines.ts) with their direction and origin. */
import type { JSX } from 'preact';
import type { api } from '../../base/core/index.ts';
import { actions, ChangeButton, type Proposal } from '../changes.tsx';
import { get } from '../http.ts';
import { blockedDomains, bySubject, type RuleLine } from '../model/rule-lines.ts';
import { Time } from '../parts.tsx';

const VERBS = {
  allow: { ingress: 'allow from', egress: 'allow to' },
  deny: { ingress: 'deny from', egress: 'deny to' },
  hide: { ingress: 'hide', egress: 'hide' },
};
const LOOKS = { allow: 'allowed', deny: 'denied', hide: '' };

/** "Block everywhere" denies a domain and blocks it, so undoing a denial also unblocks its domain. */
async function proposeUndo(id: string, rules: readonly api.ProtectedRule[]): Promise<Proposal> {
  const domains = blockedDomains(rules, await get<api.BlockEntry[]>('v1/block/manual'));
  return {
    title: 'Undo this decision',
    body: (
      <>
        <p>This removes its rules at both ends. The next such connection appears in the review again.</p>
        <ProtectedRules rules={rules} />
        {domains.length > 0 && <p>It also unblocks {domains.join(', ')} for all containers.</p>}
      </>
    ),
    verb: 'Undo',
    run: () => actions.undoDecision(id, domains),
  };
}

export function UndoDecision({
  id,
  rules,
}: {
  id: string;
  rules: readonly api.ProtectedRule[];
}): JSX.Element {
  return (
    <ChangeButton look="small" onClick={(changes) => changes.propose(() => proposeUndo(id, rules))}>
      Undo
    </ChangeButton>
  );
}

export function RuleLines({
  lines,
  hasOrigin = false,
}: {
  lines: readonly RuleLine[];
  hasOrigin?: boolean;
}): JSX.Element {
  const sorted = lines.toSorted(
    (a, b) => b.direction.localeCompare(a.direction) || b.effect.localeCompare(a.effect),
  );
  return (
    <ul class="rule-lines">
      {sorted.map(({ direction, effect, text, origin, until }) => (
        <li>
          <span class={`verb ${LOOKS[effect]}`}>{VERBS[effect][direction]}</span>
          <code>{text.split(/(?=[:@])/).flatMap((part) => [part, <wbr />])}</code>
          <span class="muted origin">
            {hasOrigin && origin}
            {until && (
              <>
                {' · ends '}
                <Time value={until} />
              </>
            )}
          </span>
        </li>
      ))}
    </ul>
  );
}

/** Shows rules of `weir protect` below the names of their subjects. */
export function ProtectedRules({ rules }: { rules: readonly api.ProtectedRule[] }): JSX.Element {
  return (
    <>
      {bySubject(rules).map(([subject, lines]) => (
        <div class="subject">
          {subject !== '*' && <b>{subject}</b>}
          <RuleLines lines={lines} />
        </div>
      ))}
    </>
  );
}
