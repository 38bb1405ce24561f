/** Compares the time in which twelve hosts join a cluster at once with the time in which they join one after the other. */
import { Fleet } from '../test/index.ts';
import { compare, paired } from './paired.ts';
import type { Report } from './report.ts';
import type { Testbed } from './testbed.ts';

const HOSTS = 12;

async function timeJoins(isAtOnce: boolean): Promise<number> {
  await using fleet = await Fleet.start({ isWithoutDocker: true });
  const first = await fleet.add('first', 100);
  await first.weir('cluster', 'init');
  const token = await first.weir('cluster', 'token', 'create', 'bench');
  const joins: (() => Promise<string>)[] = [];
  for (let number = 1; number <= HOSTS; number++) {
    const host = await fleet.add(`host${number}`, number);
    joins.push(() => host.weir('cluster', 'join', token));
  }
  const start = performance.now();
  if (isAtOnce) await Promise.all(joins.map((join) => join()));
  else for (const join of joins) await join();
  return (performance.now() - start) / 1000;
}

export async function clusterJoins(_testbed: Testbed, rounds: number): Promise<Report> {
  const inTurn = (): Promise<number> => timeJoins(false);
  const { atOnce, ...against } = await paired(rounds, {
    base: inTurn,
    atOnce: () => timeJoins(true),
    again: inTurn,
  });
  const row = compare({ what: `${HOSTS} joins`, unit: 's', bar: { atMost: 1 } }, atOnce, against);
  return { title: 'weir cluster join', sides: ['in turn', 'at once'], ratios: [row] };
}
