/** The buttons for changes that need a dialog, each with the text on what it will change. */
import type { JSX } from 'preact';
import type { api } from '../../base/core/index.ts';
import { actions, ChangeButton, type Proposal } from '../changes.tsx';
import { get, type Session } from '../http.ts';
import { HOUR_SECONDS, isEmptyChange } from '../model/actions.ts';
import { hostsWithoutRules } from '../model/server.ts';
import { durationText } from '../model/times.ts';
import { Notes, Snippet } from '../parts.tsx';
import { ProtectedRules } from './rule-list.tsx';

/** A project, a subject, or undefined for all containers. */
type Target = string | undefined;

const AUTO = 'Protect automatically';

const targetsOf = (name: Target): Pick<api.ProtectionRequest, 'all' | 'names'> =>
  name === undefined ? { all: true } : { names: [name] };

function BridgesPlan({ host }: { host: api.BridgesPreview }): JSX.Element {
  const { node, obstacle, containers, domainLists } = host;
  if (obstacle !== undefined)
    return <Notes texts={[`weir cannot protect containers on the bridges of ${node}: ${obstacle}`]} />;
  const lines = containers.flatMap(({ name, rules, refusal, mayReset }) => [
    ...(refusal === undefined ? rules : [`cut off: ${refusal}`]).map((text) => `${name}: ${text}`),
    ...(mayReset ? [`${name}: open connections under rules on domains or requests are reset`] : []),
  ]);
  if (containers.length > 0 && domainLists.length > 0)
    lines.push(`blocked domains of ${domainLists.join(', ')}`);
  return (
    <>
      <p>
        This turns on the rules on Docker's bridges of <b>{node}</b>, until <code>weir bridges off</code>. New
        containers there then wait for the agent.{' '}
        {lines.length === 0 ? 'No running container there has a rule.' : 'These begin to apply:'}
      </p>
      <Notes texts={lines} />
    </>
  );
}

async function proposeLearning(name: Target, action: 'learn' | 'auto'): Promise<Proposal> {
  const verb = action === 'auto' ? AUTO : 'Start learning';
  const request = { action, ...targetsOf(name) } as const;
  const hosts = hostsWithoutRules(await get<api.BridgesPreview[]>('v1/bridges/preview'), request.names);
  const possible = hosts.filter(({ obstacle }) => obstacle === undefined).map(({ node }) => node);
  return {
    title: `${verb}: ${name ?? 'all containers'}`,
    body: (
      <>
        <p>
          weir records which connections the containers use. Learning denies nothing, no file changes, and
          nothing restarts.
        </p>
        {action === 'auto' && (
          <p>
            After four days without anything new, a service goes into trial, and after four more it is
            enforced. weir announces each step a day ahead.
          </p>
        )}
        {hosts.map((host) => (
          <BridgesPlan host={host} />
        ))}
      </>
    ),
    verb,
    run: () => actions.protect(request, possible),
  };
}

function scopeText({ name, state, until, watchedSeconds }: api.ProtectedScope): string {
  const subject = name === '*' ? 'New projects' : name;
  if (state === 'learning' && until !== undefined)
    return `${name} is open for an hour, except for what you have denied. Then it is enforced again, with what it has used.`;
  return `${subject}: ${watchedSeconds === undefined ? state : `watched for ${durationText(watchedSeconds)}`}.`;
}

const widerNote = ({ subject, entry, reason }: api.ProtectedRule): string[] =>
  reason === undefined ? [] : [`${subject}: ${entry} is wider than what was seen: ${reason}`];

export async function proposePlan(request: api.ProtectionRequest, verb: string): Promise<Proposal> {
  const plan = await actions.plan(request);
  return {
    title:
      request.action === 'apply' ? 'Apply the file' : `${verb}: ${request.names?.join() ?? 'all containers'}`,
    body: (
      <>
        {isEmptyChange(plan) && <p>Nothing would change.</p>}
        {request.action === 'enforce' && (
          <p>What was seen stays allowed. Everything else is denied, and appears in the review.</p>
        )}
        {request.action === 'trial' && <p>Nothing is denied. The review lists what enforcing would deny.</p>}
        <p class="muted">{plan.scopes.map(scopeText).join(' ')}</p>
        {plan.closes && <h3>Published ports that will stop working for other clients</h3>}
        {plan.closes && <Notes texts={plan.closes} />}
        <Notes texts={[...plan.added.flatMap(widerNote), ...plan.notes]} />
        {plan.added.length > 0 && <h3>Adds</h3>}
        <ProtectedRules rules={plan.added} />
        {plan.removed.length > 0 && <h3>Removes</h3>}
        <ProtectedRules rules={plan.removed} />
      </>
    ),
    verb,
    run: isEmptyChange(plan) ? undefined : () => actions.protect({ ...request, only: plan.added }),
  };
}

/** The next steps for a project or subject in this state. The first one has the given look. */
export function ProtectButton(props: {
  name: Target;
  state: api.ProtectedScope['state'] | undefined;
  look?: string;
}): JSX.Element {
  const { name, state = 'off', look = 'small' } = props;
  type Step = [verb: string, prepare: () => Promise<Proposal>];
  const planned = (verb: string, request: api.ProtectionRequest): Step => [
    verb,
    () => proposePlan({ ...request, ...targetsOf(name) }, verb),
  ];
  const [enforce, auto] = [
    planned('Enforce', { action: 'enforce' }),
    [AUTO, () => proposeLearning(name, 'auto')] as Step,
  ];
  const steps: Record<typeof state, Step[]> = {
    off: [['Start learning', () => proposeLearning(name, 'learn')], auto],
    learning: [enforce, planned('Start the trial', { action: 'trial' })],
    trial: [enforce],
    enforced: [planned('Learn for an hour', { action: 'learn', seconds: HOUR_SECONDS })],
  };
  return (
    <div class="buttons">
      {steps[state].map(([verb, prepare], at) => (
        <ChangeButton
          key={verb}
          look={at === 0 || look === 'small' ? look : ''}
          label={`${verb}: ${name ?? 'all containers'}`}
          onClick={(changes) => changes.propose(prepare)}
        >
          {verb}
        </ChangeButton>
      ))}
    </div>
  );
}

export function cutText(names: readonly string[]): string {
  return `Denies all traffic of ${names.join(', ')} in both directions, and ends the open connections. Nothing stops running.`;
}

async function proposeCut(names: string[]): Promise<Proposal> {
  const { proxy = '' } = await get<Session>('session');
  const proposal = { title: 'Cut off', verb: 'Cut off', isHarsh: true };
  if (!names.includes(proxy))
    return { ...proposal, body: <p>{cutText(names)}</p>, run: () => actions.cut(names) };
  const body = (
    <>
      <p>You reach this page through {proxy}, so a cut would lock you out.</p>
      <Snippet title="On the host" text={`sudo weir cut ${names.join(' ')}`} />
    </>
  );
  return { ...proposal, body };
}

export function CutButton({ names, isCut }: { names: string[]; isCut: boolean }): JSX.Element {
  const reconnect: Proposal = {
    title: 'Connect again',
    body: <p>Ends the cut of {names.join(', ')}. The other rules apply again.</p>,
    verb: 'Connect again',
    run: () => actions.uncut(names),
  };
  return (
    <ChangeButton
      look={isCut ? '' : 'wary'}
      onClick={(changes) => changes.propose(() => (isCut ? reconnect : proposeCut(names)))}
    >
      {isCut ? reconnect.verb : 'Cut off'}
    </ChangeButton>
  );
}

export function blockText(domain: string): string {
  return `No container on any host can look up ${domain} or its subdomains.`;
}

export function BlockButton({ domain }: { domain: string }): JSX.Element {
  const proposal: Proposal = {
    title: `Block ${domain} everywhere`,
    body: (
      <p>
        {blockText(domain)} Open connections continue, and so do those to an address that a container still
        knows.
      </p>
    ),
    verb: 'Block everywhere',
    isHarsh: true,
    run: () => actions.block(domain),
  };
  return (
    <ChangeButton
      look="small"
      label={`Block ${domain}`}
      onClick={(changes) => changes.propose(() => proposal)}
    >
      Block
    </ChangeButton>
  );
}
