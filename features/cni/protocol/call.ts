/**
 * The wire format between weir's network plugin and the agent. Runtimes such as containerd and Podman run a small
 * program as the plugin, the "relay" (../relay.c), which forwards each call over a Unix socket and prints the answer.
 *
 * A call consists of the relay's arguments, an empty word, its CNI_ variables as NAME=VALUE, an empty word, and its
 * standard input. Each word ends with a zero byte. The answer is the exit code as one digit, and then the output. The
 * digit 2 is only for Podman's start hook, and means that the container must not start.
 */

export interface Call {
  /** The command-line arguments; empty for CNI. */
  args: string[];
  env: Partial<Record<string, string>>;
  input: string;
  /** Process ID of the relay; undefined for a removal that it saved in a file while the agent was stopped. */
  pid?: number | undefined;
}

export interface Answer {
  isFailure: boolean;
  /** Printed as JSON; undefined for no output. */
  output?: object | undefined;
  /** Only for the OCI hook: why the container must not start. */
  refusal?: string;
  /** Whether the same call may succeed later. */
  isTemporary?: boolean;
}

export function decodeCall(bytes: Buffer): Call {
  const words = bytes.toString().split('\0');
  const take = (): string[] => words.splice(0, words.indexOf('') + 1).slice(0, -1);
  const args = take();
  return { args, env: Object.fromEntries(take().map(splitPair)), input: words.join('\0') };
}

export function encodeAnswer({ isFailure, output, refusal }: Answer): string {
  if (refusal !== undefined) return `2${refusal}\n`;
  return `${isFailure ? 1 : 0}${output === undefined ? '' : `${JSON.stringify(output)}\n`}`;
}

/** Splits NAME=VALUE at its first equals sign. */
export function splitPair(pair: string): [string, string] {
  const [name = '', ...value] = pair.split('=');
  return [name, value.join('=')];
}
