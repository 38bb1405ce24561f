/** The parts of a resolver with real policy and a stopped clock. The test plays the agent. */
import type { TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { stoppedClock } from '../../../base/process/process.test-support.ts';
import { compile, NamedPeers, parsePolicy } from '../../../policy/index.ts';
import type { ResolverParts } from './answers.ts';
import type { Client, LogRecord, Subject, ToAgent } from './protocol.ts';
import { AgentQuestions } from './questions.ts';
import { ResolverState } from './state.ts';

export const [CLIENT, SERVER] = ['10.0.0.1', '198.51.100.53'];
export const IDENTITY = 300;

export function clientWith(change: Partial<Client> = {}): Client {
  return {
    ...{ addresses: [CLIENT], container: 'bot', number: 7, identity: IDENTITY, groups: [1], namespace: 'ns' },
    ...{ hasNames: true, allowsDns: false, isAudited: false, isBridged: false, isPod: false, noWorld: false },
    ...{ searchDomains: [], paths: new Map(), elsewhere: new Map(), gateways: new Map() },
    ...change,
  };
}

/** Returns an item of egress rules that allows a name on a TCP port. */
export function egressTo(name: string, port: number, more: object = {}): object {
  const toFQDNs = [name.includes('*') ? { matchPattern: name } : { matchName: name }];
  return { toFQDNs, toPorts: [{ ports: [{ port: String(port), protocol: 'TCP' }], ...more }] };
}

/** Returns the named peers for these items of egress rules. */
export function peersOf(...egress: object[]): NamedPeers {
  return NamedPeers.of(
    compile(parsePolicy(JSON.stringify([{ endpointSelector: {}, egress }]), 'test')).rules,
  );
}

export function subjectOf(peers: NamedPeers, change: Partial<Subject> = {}): Subject {
  const ids = new Map(peers.all.map(({ grants, id }) => [grants, id]));
  return {
    grants: peers.grants.table,
    peers: ids,
    denials: [],
    temporary: 'mail',
    isLoading: false,
    ...change,
  };
}

/** Returns the questions to a connected agent. `pass` advances the time, and `reply` answers the latest question. */
export function openQuestions(context: TestContext) {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const advance = stoppedClock(context);
  const questions = new AgentQuestions();
  const [asked, ids]: [object[], number[]] = [[], []];
  const send = (message: ToAgent): void => {
    if (message.type !== 'ask') return;
    const { type: _, id, ...question } = message;
    asked.push(question);
    ids.push(id);
  };
  questions.connect(send);
  questions.noteHeard();
  const pass = async (ms: number): Promise<void> => {
    advance(ms);
    context.mock.timers.tick(ms);
    await setImmediate();
  };
  const reply = async (value: unknown): Promise<void> => {
    questions.end(ids.at(-1)!, value);
    questions.noteHeard();
    await setImmediate();
  };
  return { questions, ask: questions.ask.bind(questions), send, asked, pass, reply };
}

export function openParts(context: TestContext) {
  const agent = openQuestions(context);
  const [state, records] = [new ResolverState(), [] as LogRecord[]];
  /** The peers by "CONTAINER SUBJECT ADDRESS". */
  const map = { entries: new Map<string, number>(), writes: 0, isFull: false };
  const named: ResolverParts['named'] = {
    get: ({ container, subject, address }) => {
      const identity = map.entries.get(`${container} ${subject} ${address}`);
      return identity === undefined ? undefined : { identity, former: 0, since: 0 };
    },
    set: ({ container, subject, address }, { identity }) => {
      if (map.isFull) throw new Error('the map is full');
      map.entries.set(`${container} ${subject} ${address}`, identity);
      map.writes++;
    },
  };
  const parts: ResolverParts = { state, named, ask: agent.ask, log: (record) => void records.push(record) };
  return { ...agent, parts, state, map, records };
}

/** Returns "waiting" if a promise has not resolved yet, and else its value. */
export function outcomeOf(promise: Promise<unknown> | undefined): Promise<unknown> {
  return Promise.race([promise ?? 'at once', setImmediate('waiting')]);
}
