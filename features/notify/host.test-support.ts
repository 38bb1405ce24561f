/** The deliveries of one host, with clocks that only a test moves. */
import { type Log, silentLog } from '../../base/core/index.ts';
import { Deliveries } from './deliveries.ts';
import { type Notification, singleLine } from './message.ts';
import { Queue } from './queue.ts';
import { writeWebhooks } from './receiver.test-support.ts';

const START = Date.parse('2026-05-04T03:02:01.000Z');

export function openHost(content: string | Buffer, waitMs = 0) {
  const { folder, file } = writeWebhooks(content);
  const logged: unknown[] = [];
  const log: Log = { ...silentLog, warn: (...line) => void logged.push(line) };
  /** For each request to save the queue, whether that was empty. */
  const changes: boolean[] = [];
  let now = 0;
  const start = () => {
    const queue = new Queue(`${folder}/queue`);
    const deliveries = new Deliveries({
      file,
      host: 'h1',
      queue,
      waitMs,
      hostCount: () => 1,
      clock: { now: () => now },
      wallClock: { now: () => START + now },
      log,
      onChange: () => void changes.push(queue.isEmpty),
    });
    return { queue, deliveries };
  };
  const add = (text: string, kind: Notification['kind'] = 'denied', more: Partial<Notification> = {}): void =>
    host.queue.add({
      kind,
      id: 'a1',
      text: singleLine(text),
      time: new Date(START + now).toISOString(),
      ...more,
    });
  const addUrgent = (text: string): void => add(text, 'new', { urgent: true });
  const pass = (seconds: number): Promise<void> => {
    now += seconds * 1000;
    host.deliveries.startDue();
    return host.deliveries.settled();
  };
  /** Replaces `queue` and `deliveries` with new ones, which know only what was saved. */
  const restart = async (): Promise<void> => {
    await host.queue.save();
    await Object.assign(host, start()).queue.load();
  };
  const host = start();
  return Object.assign(host, { file, logged, changes, add, addUrgent, pass, restart });
}
