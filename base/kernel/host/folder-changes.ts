/**
 * Reports changes in folders on demand (inotify). The kernel queues a change within the system call that makes it, so
 * `take` returns all changes until now. `fs.watch` reports them only in some later turn of the event loop. The driver
 * uses this to keep its index of Docker's containers current, without reading all their files again.
 */
import { closeSync, constants } from 'node:fs';
import { lastErrno, libc } from '../ebpf/libbpf.ts';
import { ERRNO } from '../failure.ts';

const IN_CLOEXEC = 0x8_0000;
/** IN_CLOSE_WRITE, IN_MOVED_FROM, IN_MOVED_TO, IN_CREATE, IN_DELETE and IN_MOVE_SELF. A growing log causes none. */
const EVENTS = 0x8 | 0x40 | 0x80 | 0x100 | 0x200 | 0x800;
const IN_Q_OVERFLOW = 0x4000;
const IN_IGNORED = 0x8000;
const HEADER_BYTES = 16;

export interface FolderChange {
  /** The key that was passed to `watch` for the folder. */
  key: string;
  /** The entry that has changed; empty if the folder itself has gone. */
  name: string;
}

export class FolderChanges {
  #fd = libc().inotify_init1(constants.O_NONBLOCK | IN_CLOEXEC);
  /** The key of each folder, by inotify's watch descriptor. */
  readonly #keys = new Map<number, string>();
  readonly #bytes = Buffer.allocUnsafeSlow(4096);

  /** Returns false if the folder does not exist, or the kernel allows no further watch. Idempotent. */
  watch(path: string, key: string): boolean {
    const watch = libc().inotify_add_watch(this.#fd, path, EVENTS);
    if (watch >= 0) this.#keys.set(watch, key);
    return watch >= 0;
  }

  /** Returns the changes since the last call; undefined if some may be missing. */
  take(): FolderChange[] | undefined {
    const [bytes, changes]: [Buffer, FolderChange[]] = [this.#bytes, []];
    let isComplete = true;
    for (;;) {
      const size = libc().read(this.#fd, bytes, bytes.length);
      if (size <= 0) return isComplete && lastErrno() === -ERRNO.EAGAIN ? changes : undefined;
      // struct inotify_event: watch descriptor, mask, cookie, length of the name, name
      for (let at = 0; at < size;) {
        const [watch, mask] = [bytes.readInt32LE(at), bytes.readUInt32LE(at + 4)];
        const end = at + HEADER_BYTES + bytes.readUInt32LE(at + 12);
        const [name = ''] = bytes.toString('utf8', at + HEADER_BYTES, end).split('\0', 1);
        const key = this.#keys.get(watch);
        if (key !== undefined) changes.push({ key, name });
        if ((mask & IN_IGNORED) !== 0) this.#keys.delete(watch);
        if ((mask & IN_Q_OVERFLOW) !== 0) isComplete = false;
        at = end;
      }
    }
  }

  close(): void {
    if (this.#fd >= 0) closeSync(this.#fd);
    this.#fd = -1;
  }
}
