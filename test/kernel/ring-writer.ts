/** A worker thread that runs a program `runs` times, which writes to the ring buffer while the main thread reads. */
import { workerData } from 'node:worker_threads';
import { testRun } from '../../base/kernel/index.ts';

export interface Work {
  program: number;
  runs: number;
}

const { program, runs } = workerData as Work;
for (let done = 0; done < runs; done += 500) testRun(program, { data: Buffer.alloc(60), repeat: 500 });
