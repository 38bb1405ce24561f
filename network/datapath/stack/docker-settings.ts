/** Reads whether dockerd is told to write no firewall rules. Its API does not say, and rules of an earlier run stay. */
import { readHostFile } from '../../../base/core/index.ts';
import type { Family } from '../../../base/core/index.ts';
import { hostProc, processesNamed } from '../../../base/kernel/index.ts';

const SETTINGS = [
  [4, 'iptables'],
  [6, 'ip6tables'],
] as const;
const CONFIG_FILE = '/etc/docker/daemon.json';

/** `read` returns a file as dockerd sees it, or ''. */
export function familiesWithoutRules(words: readonly string[], read: (path: string) => string): Family[] {
  const flags = words.join('\0');
  const file = settingsIn(read(/\0--config-file[=\0]([^\0]+)/.exec(flags)?.[1] ?? CONFIG_FILE));
  const isOff = (name: string): boolean =>
    file?.[name] === false || new RegExp(`\0--${name}=(?:0|f|false)(?:\0|$)`, 'i').test(flags);
  return SETTINGS.flatMap(([family, name]) => (isOff(name) ? family : []));
}

function settingsIn(text: string): Record<string, unknown> | null {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

export class DockerSettings {
  /** Those of the last dockerd that ran, because its containers may still run. */
  withoutRules: readonly Family[] = [];
  #pid: number | undefined;

  /** Returns whether they have changed. It is cheap while the same dockerd runs. */
  refresh(): boolean {
    const read = (path: string): string => readHostFile(`${hostProc()}/${this.#pid}/${path}`);
    if (this.#pid !== undefined && read('comm') === 'dockerd\n') return false;
    [this.#pid] = processesNamed('dockerd');
    if (this.#pid === undefined) return false;
    const before = this.withoutRules.join();
    this.withoutRules = familiesWithoutRules(read('cmdline').split('\0'), (path) => read(`root/${path}`));
    return this.withoutRules.join() !== before;
  }
}
