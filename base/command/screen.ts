/**
 * Takes over the whole terminal for a live view that redraws itself, such as that of `weir top`. It switches to the
 * terminal's alternate screen, so that the user's earlier output is back when the view ends.
 */

export interface Size {
  columns: number;
  rows: number;
}

export interface Screen {
  /** Replaces what is shown. `linesFor` is called again when the window changes its size. */
  draw(linesFor: (size: Size) => string[]): void;
  /** Aborted when the user presses q or Ctrl-C. */
  quit: AbortSignal;
  /** Restores the former content and mode of the terminal. */
  close(): void;
}

/** The escape sequences that switch to the alternate screen, hide the cursor, and turn off line wrapping. */
const ENTER = '\x1b[?1049h\x1b[?25l\x1b[?7l';
const LEAVE = '\x1b[?7h\x1b[?25h\x1b[?1049l';
/** In raw mode, Ctrl-C, Ctrl-D and Ctrl-\ arrive as keys. */
const QUIT_KEYS = ['q', 'Q', '\x03', '\x04', '\x1c'];

/** Reads keys, and aborts `quit` when one of `QUIT_KEYS` is pressed. Returns a function that stops the reading. */
function readKeys(stdin: NodeJS.ReadStream, quit: AbortController): () => void {
  if (!stdin.isTTY) return () => {};
  const onKeys = (keys: Buffer): void => {
    if (QUIT_KEYS.some((key) => keys.includes(key))) quit.abort();
  };
  stdin.setRawMode(true).on('data', onKeys);
  return () => void stdin.off('data', onKeys).setRawMode(false).pause();
}

export function openScreen(stdin: NodeJS.ReadStream, stdout: NodeJS.WriteStream): Screen {
  const quit = new AbortController();
  const stopReading = readKeys(stdin, quit);
  let current: Parameters<Screen['draw']>[0] = () => [];
  const paint = (): void => {
    const size = { columns: stdout.columns || 80, rows: stdout.rows || 24 };
    const lines = current(size).slice(0, size.rows);
    // in the escape sequences, H moves to the top left corner, K clears a line, and J clears the rest of the screen
    const rest = lines.length < size.rows ? '\r\n\x1b[J' : '';
    stdout.write(`\x1b[H${lines.map((line) => `\x1b[K${line}`).join('\r\n')}${rest}`);
  };
  stdout.on('resize', paint).write(ENTER);
  return {
    quit: quit.signal,
    draw: (linesFor) => {
      current = linesFor;
      paint();
    },
    close: () => {
      stdout.off('resize', paint).write(LEAVE);
      stopReading();
    },
  };
}
