/** Attaches programs to a cgroup with pinned links, so that they stay in force while the agent is stopped. */
import {
  attachCgroup,
  closeFd,
  openPinnedLink,
  pinnedTarget,
  pinObject,
  unpin,
  updateLink,
} from '../../base/kernel/index.ts';

type Hook = Parameters<typeof attachCgroup>[2];

/** Whether a pinned cgroup link is attached. Its target is the ID of its cgroup, or 0 after it was detached. */
export function isAttached(pin: string): boolean {
  return (pinnedTarget(pin) ?? 0) !== 0;
}

/** Attaches a program to the cgroup `group`, or replaces the program of the pinned link. */
export function attachPinned(
  program: number,
  group: number,
  { hook, pin }: { hook: Hook; pin: string },
): void {
  if (!isAttached(pin)) unpin(pin);
  const present = openPinnedLink(pin);
  const link = present ?? attachCgroup(program, group, hook);
  try {
    if (present === undefined) pinObject(link, pin);
    else updateLink(present, program);
  } finally {
    closeFd(link);
  }
}
