/** Tests all features at once while events happen in a random order. WEIR_MODEL_SEED repeats an order. */
import { Random } from '../lab-test.ts';
import { type EventName, EVENTS } from './events.ts';
import { type Step, testStory } from './story.ts';

const SEED = Number(process.env['WEIR_MODEL_SEED'] ?? 1);
const TARGETS: Step['hosts'][] = [[0], [1], [0, 1]];

const random = new Random(SEED);
/** Each event happens to each host, and to both. */
const steps = (Object.keys(EVENTS) as EventName[])
  .flatMap((event) => TARGETS.map((hosts) => ({ event, hosts, place: random.word() })))
  .toSorted((a, b) => a.place - b.place);

testStory('random', steps, ` with WEIR_MODEL_SEED=${SEED}`);
