import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

/**
 * Sends SIGSTOP, and resolves when all threads of the process have stopped. The signal goes to one thread, and the others
 * keep answering until that one gets a CPU.
 */
export async function stopProcess(pid: number): Promise<void> {
  const isStopped = (task: string): boolean =>
    /^State:\tT/m.test(readFileSync(`/proc/${pid}/task/${task}/status`, 'utf8'));
  process.kill(pid, 'SIGSTOP');
  while (!readdirSync(`/proc/${pid}/task`).every(isStopped)) await sleep(1);
}
