/** The folder of an agent under test. Its proxies and its etcd outlive the agent, so they end with the folder. */
import { execFileSync } from 'node:child_process';
import { chmodSync, existsSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

export function createAgentFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'weir-agent-'));
  chmodSync(folder, 0o755); // the proxies have a user of their own
  return folder;
}

/** A proxy gets its folder as its first open file. */
function sharedFolder(pid: string): string {
  return existsSync(`/proc/${pid}/fd/3`) ? readlinkSync(`/proc/${pid}/fd/3`) : '';
}

/** Call it after the agent has ended. */
export function removeAgentFolder(folder: string): void {
  for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name)))
    try {
      const places = [
        readlinkSync(`/proc/${pid}/cwd`),
        sharedFolder(pid),
        ...readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0'),
      ];
      if (Number(pid) !== process.pid && places.some((path) => path.startsWith(`${folder}/`)))
        process.kill(Number(pid), 'SIGKILL');
    } catch {
      // the process has ended
    }
  for (const path of readFileSync('/proc/self/mounts', 'utf8').split(' '))
    if (path.startsWith(`${folder}/`)) execFileSync('umount', ['--lazy', path]);
  rmSync(folder, { recursive: true, maxRetries: 5 });
}
