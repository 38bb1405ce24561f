/**
 * Shows in `weir ui` why a flow was allowed or denied. For a denied one, it also shows a label or a rule that would
 * allow it, ready to copy. model/advice.ts computes both. A denial that has been allowed since says so instead.
 */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { api } from '../../base/core/index.ts';
import { linkTo } from '../address.ts';
import type { Live } from '../live.ts';
import type { Proof } from '../model/allowed-since.ts';
import { adviceFor, explainDecisions } from '../model/advice.ts';
import { flowOutcome, flowPortText, momentText, requestText } from '../model/flow-text.ts';
import { flowParties, partyTitle } from '../model/party.ts';
import { labelFlags, rulesText, serviceLines } from '../model/quote.ts';
import { traceRequest } from '../model/trace-request.ts';
import { Badge, More, Snippet } from '../parts.tsx';
import { useRead } from '../reads.ts';
import { EntryLink } from './review.tsx';

const TRACE_MS = 5000;

/** Links to the entries of the review with the ends of a flow, where one click decides. */
function Entries({ flow }: { flow: api.Flow }): JSX.Element {
  const [from, to] = flowParties(flow).map(partyTitle);
  const entries = useRead<api.Review>('v1/review').value?.entries ?? [];
  const own = entries.filter(({ client, server }) => client === from && server === to);
  return (
    <More
      items={own}
      limit={3}
      show={(entry) => <EntryLink entry={entry} href={linkTo({ view: 'review', entry: entry.id })} />}
    />
  );
}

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
      <Entries flow={flow} />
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

/** Traces a denial repeatedly while it is shown, and returns the proof if it has been allowed since. */
function useProof(flow: api.Flow, live: Live): Proof | undefined {
  const { allowedSince } = live.traffic;
  const request = JSON.stringify(traceRequest(flow)) as string | undefined;
  const [, setTraces] = useState(0);
  useEffect(() => {
    if (request === undefined) return undefined;
    let isRunning = false;
    const trace = async (): Promise<void> => {
      if (isRunning || document.hidden) return;
      isRunning = true;
      await live.trace(flow);
      isRunning = false;
      setTraces((count) => count + 1);
    };
    void trace();
    const timer = setInterval(() => void trace(), TRACE_MS);
    return () => clearInterval(timer);
  }, [request]);
  return allowedSince.proof(flow);
}

export const NOW_ALLOWED = <Badge outcome="allowed" text="now allowed" />;

function proofText(flow: api.Flow, { by, ms }: Proof, now: number): string {
  const before = `It was ${flowOutcome(flow)} at ${momentText(Date.parse(flow.time), now)}.`;
  const isLookup = flowPortText(flow) === 'DNS';
  if (by === 'trace') return `${before} The rules allow ${isLookup ? 'this name on port 443' : 'it'} now.`;
  const what = isLookup ? 'lookup' : flow.request === undefined ? 'connection' : 'request';
  return `${before} The same ${what} passed at ${momentText(ms, now)}.`;
}

export function Explanation({ flow, live }: { flow: api.Flow; live: Live }): JSX.Element {
  const outcome = flowOutcome(flow);
  const port = flowPortText(flow);
  const proof = useProof(flow, live);
  return (
    <div class="flow-case">
      <h3>
        {proof ? NOW_ALLOWED : <Badge outcome={outcome} />} {/^\d/.test(port) ? `Port ${port}` : port}{' '}
        {outcome !== 'allowed' && requestText(flow)}
      </h3>
      {proof ? (
        <p>{proofText(flow, proof, live.now)}</p>
      ) : (
        explainDecisions(flow).map(({ text, rules }) => (
          <p>
            {text}
            {rules.map((rule) => (
              <code class="rule">{rule}</code>
            ))}
          </p>
        ))
      )}
      {flow.encrypted === true && <p>The path between the hosts is encrypted.</p>}
      {outcome !== 'allowed' && !proof && <Remedy flow={flow} />}
    </div>
  );
}
