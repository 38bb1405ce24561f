/** Tests all features at once while events happen in a random order. WEIR_MODEL_SEED repeats an order. */
import { Random } from '../lab-test.ts';
import { type EventName, EVENTS } from './events.ts';
import { story, survives } from './story.ts';
import { expectPromises } from './verify.ts';

const SEED = Number(process.env['WEIR_MODEL_SEED'] ?? 1);
const TARGETS: (0 | 1)[][] = [[0], [1], [0, 1]];

const random = new Random(SEED);
/** Each event happens to each host, and to both. */
const steps = (Object.keys(EVENTS) as EventName[])
  .flatMap((event) => TARGETS.map((hosts) => ({ event, hosts, place: random.word() })))
  .toSorted((a, b) => a.place - b.place);

const step = story('random');
const titleAfter = (what: string): string =>
  `all features keep their promises after ${what} with WEIR_MODEL_SEED=${SEED}`;

step(titleAfter('their first import'), expectPromises);
for (const [index, { event, hosts }] of steps.entries()) {
  const where = hosts.length === 1 ? `host ${hosts[0]! + 1}` : 'both hosts';
  step(titleAfter(`${event} on ${where} (step ${index + 1})`), survives(event, hosts));
}
