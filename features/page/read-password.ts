/** Reads a new password. It is never an argument, which other users could see in the list of processes. */
import { CommandError, type Io } from '../../base/command/index.ts';

/** Asks twice in a terminal, without showing the input. Otherwise it reads one line from standard input. */
export async function readPassword(io: Io): Promise<string> {
  const input = io.openStdin();
  if (input.isTTY !== true) return (await io.readStdin()).replace(/\r?\n$/, '');
  const { createInterface } = process.getBuiltinModule('node:readline');
  // The reader turns the terminal's echo off, and has no output to which it could repeat the keys.
  const reader = createInterface({ input, terminal: true, historySize: 0, signal: io.interrupted });
  const lines = reader[Symbol.asyncIterator]();
  const ask = async (question: string): Promise<string> => {
    io.err(question);
    const line = await lines.next();
    io.err('\n');
    if (line.done === true) throw new CommandError('interrupted: the password is unchanged');
    return line.value;
  };
  try {
    const password = await ask('New password: ');
    if (password !== (await ask('Repeat it: ')))
      throw new CommandError('the two passwords differ, so nothing was changed');
    return password;
  } finally {
    reader.close();
  }
}
