/** Lists lines of rules (../model/rule-lines.ts) with their direction and origin. */
import type { JSX } from 'preact';
import type { api } from '../../base/core/index.ts';
import { actions, ChangeButton, type Proposal } from '../changes.tsx';
import { bySubject, type RuleLine } from '../model/rule-lines.ts';
import { Time } from '../parts.tsx';

const VERBS = {
  allow: { ingress: 'allow from', egress: 'allow to' },
  deny: { ingress: 'deny from', egress: 'deny to' },
  hide: { ingress: 'hide', egress: 'hide' },
};
const LOOKS = { allow: 'allowed', deny: 'denied', hide: '' };

export function UndoDecision({ id, lines }: { id: string; lines: JSX.Element }): JSX.Element {
  const proposal: Proposal = {
    title: 'Undo this decision',
    body: (
      <>
        <p>This removes its rules at both ends. The next such connection appears in the review again.</p>
        {lines}
      </>
    ),
    verb: 'Undo',
    run: () => actions.undoDecision(id),
  };
  return (
    <ChangeButton look="small" onClick={(changes) => changes.propose(() => proposal)}>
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
