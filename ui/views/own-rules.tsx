/** The forms for rules that the user writes: an entry of `weir protect --add`, and the file of `--export rules` and `--apply`. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { api } from '../../base/core/index.ts';
import { ChangeButton, useChanges } from '../changes.tsx';
import { Loading, Snippet } from '../parts.tsx';
import { useRead } from '../reads.ts';
import { proposePlan } from './proposals.tsx';

export function AddEntry({ name }: { name: string }): JSX.Element | null {
  const [entry, setEntry] = useState('');
  if (!useChanges().canChange) return null;
  const button = (direction: 'egress' | 'ingress', text: string): JSX.Element => (
    <ChangeButton
      look="small"
      onClick={(changes) =>
        changes.propose(() =>
          proposePlan({ action: 'add', names: [name], entries: [entry], direction }, 'Add'),
        )
      }
    >
      {text}
    </ChangeButton>
  );
  return (
    <div class="buttons">
      <input
        aria-label="New entry"
        placeholder="*.example.com:443"
        value={entry}
        onInput={(event) => setEntry(event.currentTarget.value)}
      />
      {button('egress', 'Add outgoing')}
      {button('ingress', 'Add incoming')}
    </div>
  );
}

export function RulesFile(): JSX.Element {
  const read = useRead<api.ProtectionExport>('v1/protection/export', 10_000);
  const [edited, setEdited] = useState<string>();
  const { canChange } = useChanges();
  if (read.value === undefined) return <Loading read={read} />;
  const file = edited ?? read.value.file;
  if (!canChange)
    return (
      <div class="scroll page">
        <Snippet title="The rules of weir protect" text={file} />
      </div>
    );
  return (
    <div class="scroll page">
      <section class="card">
        <div class="top">
          <h2>The rules of weir protect</h2>
          <ChangeButton
            onClick={(changes) => changes.propose(() => proposePlan({ action: 'apply', file }, 'Apply'))}
          >
            Show the difference
          </ChangeButton>
        </div>
        <textarea
          aria-label="File of rules"
          rows={24}
          spellcheck={false}
          value={file}
          onInput={(event) => setEdited(event.currentTarget.value)}
        />
      </section>
    </div>
  );
}
