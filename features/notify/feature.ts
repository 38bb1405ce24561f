/**
 * Notifies webhooks of new entries of `weir review`, of a status that is not Ok, and of gaps. Each host sends its own messages, so
 * it can also report that it has lost its cluster. Without the setting `notify-file`, only the log has the gaps.
 */
import { join } from 'node:path';
import {
  type api,
  backgroundTasks,
  monotonicClock,
  type Subsystem,
  systemClock,
  type Task,
  type TaskOptions,
} from '../../base/core/index.ts';
import {
  collectStatus,
  type CommonInputs,
  defineSubsystem,
  type Feature,
  storeSubsystem,
} from '../../base/feature/index.ts';
import { questionsSubsystem } from '../../cluster/feature.ts';
import { MAX_ANSWER_MS } from '../../cluster/index.ts';
import { readySubsystem } from '../../network/feature.ts';
import { pageSettings } from '../page/settings.ts';
import { Deliveries, type DeliveryOptions } from './deliveries.ts';
import { type Gap, reportGap } from './gap.ts';
import { Heartbeat } from './heartbeat.ts';
import { type Notification, singleLine } from './message.ts';
import { Queue } from './queue.ts';
import { notifySettings } from './settings.ts';
import { StatusChanges } from './status-changes.ts';

const QUEUE_FILE = 'notifications.json';
const HEARTBEAT_FILE = 'heartbeat';
const HEARTBEAT_MS = 1000;
const TEST_QUESTION = 'notify-test';
const SEND_MS = 5_000;
/** For a while after an urgent notification, the queue is checked more often, so that the next one leaves within 5 s too. */
const ALERT_MS = 15_000;
const ALERT_SEND_MS = 1000;
/** The time between checks of the status, and until the check that confirms a bad one. */
const CHECK_MS = 60_000;
const CONFIRM_MS = 15_000;

interface Notifier {
  /** Queues a notification about an entry of `weir review`, or an event. Returns at once, and never throws. */
  send(entry: {
    kind: Exclude<Notification['kind'], 'test'>;
    id: string;
    text: string;
    /** Whether it is sent at once, instead of waiting for a digest. */
    isUrgent?: boolean;
  }): void;
  /** Takes back what still waits about an entry that has ended or changed, unless it is urgent. */
  withdraw(id: string): void;
  /** Logs how long a process of weir did not answer, and queues a notification. Call it when the gap has ended. */
  reportGap(gap: Gap): void;
}

type Send = Notifier['send'];
type SenderOptions = Pick<DeliveryOptions, 'file' | 'pageUrl' | 'waitMs' | 'hostCount'>;
type Sender = Subsystem & Pick<Notifier, 'send' | 'withdraw'> & { test: () => Promise<api.NotifyTest> };

export const notifySubsystem = defineSubsystem({
  name: 'notifications',
  needs: [
    notifySettings,
    pageSettings,
    questionsSubsystem,
    storeSubsystem, // locks the state folder
  ],
  open: async (inputs): Promise<Subsystem & { notifier: Notifier }> => {
    const { config, questions } = inputs;
    const { send, withdraw, test, ...sender } =
      config.notifyFile === undefined
        ? idleSender(config.nodeName)
        : await openSender(inputs, {
            file: config.notifyFile,
            pageUrl: config.pageUrl,
            waitMs: config.notifyWait * 1000,
            hostCount: () => questions.others.length + 1,
          });
    questions.handle(TEST_QUESTION, test);
    return {
      ...sender,
      notifier: { send, withdraw, reportGap: (gap) => reportGap(gap, inputs.log, send) },
      routes: {
        testNotify: async ({ query }) => {
          // A host first waits for its webhooks.
          const options = { timeout: MAX_ANSWER_MS, ...(query.local && { hosts: [] }) };
          const [own, { answers, unavailable }] = await Promise.all([
            test(),
            questions.askAll<api.NotifyTest>(TEST_QUESTION, {}, options),
          ]);
          const silent = unavailable.map(({ node, reason }) => ({
            node,
            webhooks: [],
            problems: [`cannot be asked: ${reason}`],
          }));
          return [own, ...answers.values(), ...silent];
        },
      },
    };
  },
});

function idleSender(node: string): Sender {
  const problems = ['no webhooks: set notify-file in /etc/weir/weir.yaml, and restart the agent'];
  return {
    send: () => {},
    withdraw: () => {},
    test: () => Promise.resolve({ node, webhooks: [], problems }),
  };
}

async function openSender(inputs: CommonInputs, options: SenderOptions): Promise<Sender> {
  const { config, supervisor } = inputs;
  const log = inputs.log.child('notify');
  const queue = new Queue(join(config.stateDir, QUEUE_FILE));
  let saving: Task | undefined;
  const onChange = (): void => saving?.wake();
  let sending: Task | undefined;
  let alertUntil = 0;
  const isAlert = (): boolean => monotonicClock.now() < alertUntil;
  const send: Send = ({ kind, id, text, isUrgent }) => {
    const time = new Date().toISOString();
    queue.add({ kind, id: singleLine(id), text: singleLine(text), time, ...(isUrgent && { urgent: true }) });
    onChange();
    if (!isUrgent) return;
    if (!isAlert()) sending?.wake();
    alertUntil = monotonicClock.now() + ALERT_MS;
  };
  // The queue is loaded before the step `restore`, so that other subsystems can send as soon as they are open.
  if (!(await queue.load()))
    send({ kind: 'status', id: 'notify', text: `${QUEUE_FILE} was damaged, so notifications may be lost` });
  const deliveries = new Deliveries({
    ...options,
    host: config.nodeName,
    queue,
    clock: monotonicClock,
    wallClock: systemClock,
    log,
    onChange,
  });
  const sendDue = (): number => {
    deliveries.startDue();
    return isAlert() ? ALERT_SEND_MS : SEND_MS;
  };
  const tasks = backgroundTasks(supervisor, [statusTask(inputs, new StatusChanges(queue.reported), send)]);
  return {
    send,
    withdraw: (id) => queue.withdraw(id),
    test: () => deliveries.test(),
    status: { notify: () => deliveries.status() },
    serve: () => {
      saving = supervisor.start({ name: 'save notifications', run: () => queue.save() });
      sending = supervisor.start({ name: 'send notifications', run: sendDue });
      return tasks.serve();
    },
    close: async () => {
      await Promise.all([tasks.close(), sending?.stop(), deliveries.close(), saving?.stop()]);
      await queue.save();
    },
  };
}

/** Returns the task that watches the status. Unlike `weir status`, it uses the last search for drift, and starts none. */
function statusTask({ all, supervisor }: CommonInputs, changes: StatusChanges, send: Send): TaskOptions {
  const run = async (signal: AbortSignal): Promise<number> => {
    // A webhook would learn of its own outage only when that is over.
    const { notify: _own, ...checks } = all.checks;
    const status = await collectStatus(checks, supervisor);
    if (!signal.aborted) for (const change of changes.note(status)) send({ kind: 'status', ...change });
    return changes.isInDoubt ? CONFIRM_MS : CHECK_MS;
  };
  return { name: 'watch the status', afterMs: CHECK_MS, run };
}

/** Reports the agent's own gaps. The first beat comes late, so that an agent which only ends a deadline leaves the gap open. */
const heartbeatSubsystem = defineSubsystem({
  name: 'heartbeat',
  needs: [notifySubsystem, readySubsystem],
  open: ({ config, notifier, supervisor }) => {
    const heartbeat = new Heartbeat(join(config.runDir, HEARTBEAT_FILE), (ms) =>
      notifier.reportGap({
        process: 'agent',
        ms,
        effect: 'no container could start, and no rule could change',
      }),
    );
    const run = (): void => heartbeat.beat();
    return backgroundTasks(supervisor, [
      {
        name: 'write the heartbeat',
        afterMs: HEARTBEAT_MS,
        everyMs: HEARTBEAT_MS,
        maxRetryMs: HEARTBEAT_MS,
        run,
      },
    ]);
  },
});

export const notifyFeature: Feature = {
  subsystems: [notifySubsystem, heartbeatSubsystem],
  runFiles: [HEARTBEAT_FILE],
  stateFiles: [`${QUEUE_FILE}*`],
};
