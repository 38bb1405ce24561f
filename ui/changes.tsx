/**
 * Runs the changes of the page. A dialog shows what one will do, and a message then says what has happened, with a
 * button that undoes it. Only one change runs at a time.
 */
import { type ComponentChildren, createContext, type JSX } from 'preact';
import { useContext, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { errorMessage, post } from './http.ts';
import { Actions, type Done } from './model/actions.ts';
import { Prose } from './parts.tsx';
import { refresh } from './reads.ts';

export const actions = new Actions(post);

export interface Proposal {
  title: string;
  /** What will change. */
  body: ComponentChildren;
  /** The text of the button that agrees. */
  verb: string;
  isHarsh?: boolean;
  /** Missing if nothing would change. */
  run?: (() => Promise<Done>) | undefined;
}

export interface Changes {
  /** False for a read-only login, and under `weir ui`. */
  canChange: boolean;
  isBusy: boolean;
  /** Makes a change that the view has already described. Resolves to whether it has succeeded. */
  run(change: () => Promise<Done>): Promise<boolean>;
  /** Shows a change, and makes it if the user agrees. */
  propose(prepare: () => Proposal | Promise<Proposal>): void;
}

const Context = createContext<Changes | undefined>(undefined);

export const useChanges = (): Changes => useContext(Context)!;

/** A button that is shown only to a user who may change things. */
export function ChangeButton(props: {
  look?: string;
  label?: string;
  onClick(changes: Changes): unknown;
  children: ComponentChildren;
}): JSX.Element | null {
  const changes = useChanges();
  if (!changes.canChange) return null;
  return (
    <button
      class={props.look}
      aria-label={props.label}
      aria-disabled={changes.isBusy}
      onClick={() => changes.isBusy || props.onClick(changes)}
    >
      {props.children}
    </button>
  );
}

function Dialog({ proposal, close }: { proposal: Proposal; close(): void }): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const changes = useChanges();
  const { title, body, verb, isHarsh, run } = proposal;
  useLayoutEffect(() => dialog.current!.showModal(), []);
  const agree = (): void => {
    dialog.current!.close();
    void changes.run(run!);
  };
  return (
    <dialog ref={dialog} onClose={close} aria-labelledby="dialog-title">
      <h2 id="dialog-title">{title}</h2>
      <div class="content" tabIndex={0} role="group" aria-label="What will change">
        {body}
      </div>
      <div class="buttons">
        <button onClick={() => dialog.current!.close()}>{run ? 'Cancel' : 'Close'}</button>
        {run && (
          <button class={isHarsh ? 'harsh' : 'primary'} onClick={agree}>
            {verb}
          </button>
        )}
      </div>
    </dialog>
  );
}

function Message({ done, dismiss }: { done: Done & { hasFailed?: boolean }; dismiss(): void }): JSX.Element {
  const { text, warnings, undo, hasFailed } = done;
  return (
    <div class={`message ${hasFailed ? 'denied' : 'allowed'}`}>
      <div class="grow">
        <strong>{text}</strong>
        {warnings.map((warning) => (
          <p>
            <Prose text={warning} />
          </p>
        ))}
      </div>
      {undo && <ChangeButton onClick={(changes) => changes.run(undo)}>Undo</ChangeButton>}
      <button aria-label="Dismiss" onClick={dismiss}>
        ✕
      </button>
    </div>
  );
}

export function ChangesProvider(props: { canChange: boolean; children: ComponentChildren }): JSX.Element {
  const [isBusy, setBusy] = useState(false);
  const [proposal, setProposal] = useState<Proposal>();
  const [done, setDone] = useState<Done & { hasFailed?: boolean }>();
  const attempt = async (work: () => Promise<void>): Promise<boolean> => {
    setBusy(true);
    setDone(undefined);
    try {
      await work();
      return true;
    } catch (error) {
      setDone({ text: 'That has failed.', warnings: [errorMessage(error)], hasFailed: true });
      return false;
    } finally {
      setBusy(false);
    }
  };
  const changes: Changes = {
    canChange: props.canChange,
    isBusy,
    run: (change) => attempt(async () => setDone(await change())).finally(refresh),
    propose: (prepare) => void attempt(async () => setProposal(await prepare())),
  };
  return (
    <Context.Provider value={changes}>
      {props.children}
      {proposal && <Dialog proposal={proposal} close={() => setProposal(undefined)} />}
      <div class="messages" role="status" aria-label="Last change">
        {isBusy && <div class="message">Working…</div>}
        {done && <Message done={done} dismiss={() => setDone(undefined)} />}
      </div>
    </Context.Provider>
  );
}
