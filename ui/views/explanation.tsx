/**
 * Shows in `weir ui` why a flow was allowed or denied. For a denied one, it also shows a label or a rule that would
 * allow it, ready to copy. model/advice.ts computes both.
 */
import type { JSX } from 'preact';
import type { api } from '../../base/core/index.ts';
import { adviceFor, explainDecisions } from '../model/advice.ts';
import { flowOutcome, flowPortText, requestText } from '../model/flow-text.ts';
import { flowParties, partyTitle } from '../model/party.ts';
import { labelFlags, rulesText, serviceLines } from '../model/quote.ts';
import { Badge, Snippet } from '../parts.tsx';

function Remedy({ flow }: { flow: api.Flow }): JSX.Element {
  const [from, to] = flowParties(flow);
  const { label, rules, commands, alsoOpens = [], notes } = adviceFor(flow);
  const subject = flow.direction === 'egress' ? from : to;
  const labels = label && { [label.key]: label.value };
  const isService = subject.kind === 'service';
  const command = `sudo weir policy import - <<'EOF'\n${rulesText(rules ?? [])}\nEOF`;
  return (
    <>
      {[rules, label, commands].some(Boolean) && <h4>To allow it</h4>}
      {commands?.map(({ title, text }) => (
        <Snippet title={title} text={text} />
      ))}
      {labels && (
        <Snippet
          title={
            isService
              ? 'Change the label in the Compose file'
              : `Start ${partyTitle(subject)} with this label`
          }
          text={
            isService ? ['services:', ...serviceLines(subject.name, labels)].join('\n') : labelFlags(labels)
          }
        />
      )}
      {rules && (
        <details open={labels === undefined}>
          <summary>{labels ? 'Or import' : 'Import'} a rule, without a restart</summary>
          <Snippet title="Run on the host" text={command} />
        </details>
      )}
      {alsoOpens.map((each) => (
        <p class="note">That also opens {each}.</p>
      ))}
      {notes.map((note) => (
        <p class="note">{note}</p>
      ))}
    </>
  );
}

export function Explanation({ flow }: { flow: api.Flow }): JSX.Element {
  const outcome = flowOutcome(flow);
  const port = flowPortText(flow);
  return (
    <div class="case">
      <h3>
        <Badge outcome={outcome} /> {/^\d/.test(port) ? `Port ${port}` : port}{' '}
        {outcome !== 'allowed' && requestText(flow)}
      </h3>
      {explainDecisions(flow).map(({ text, rules }) => (
        <p>
          {text}
          {rules.map((rule) => (
            <code class="rule">{rule}</code>
          ))}
        </p>
      ))}
      {flow.encrypted === true && <p>The path between the hosts is encrypted.</p>}
      {outcome !== 'allowed' && <Remedy flow={flow} />}
    </div>
  );
}
