/** The file of `--report`. It is often in a folder that the container can write. */
import {
  closeSync,
  constants,
  fstatSync,
  ftruncateSync,
  lstatSync,
  openSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { CommandError } from '../../../base/command/index.ts';

const { O_WRONLY, O_CREAT, O_TRUNC, O_NOFOLLOW, O_APPEND } = constants;

/** Opens the file at once, and returns the function that writes it. No link that a container has left is followed. */
export function openReportFile(path: string): (report: object) => void {
  const isStream = /^\/(dev|proc)\/(std|fd\/|self\/|null)/.test(path);
  const fd = attempt(path, () =>
    openSync(path, isStream ? O_WRONLY | O_APPEND : O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW),
  );
  return (report) =>
    attempt(path, () => {
      const text = `${JSON.stringify(report, undefined, 2)}\n`;
      if (isStream || lstatSync(path, { throwIfNoEntry: false })?.ino === fstatSync(fd).ino) {
        if (!isStream) ftruncateSync(fd);
        writeFileSync(fd, text);
      } else {
        rmSync(path, { force: true });
        writeFileSync(path, text, { flag: 'wx' });
      }
      closeSync(fd);
    });
}

function attempt<T>(path: string, run: () => T): T {
  try {
    return run();
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw new CommandError(
      `cannot write the report to ${path}: ${code === 'ELOOP' ? 'it is a symbolic link' : message}`,
    );
  }
}
