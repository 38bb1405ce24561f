/** Runs `weir run` on a lab host. */
import { existsSync, readdirSync } from 'node:fs';
import { type LabHost, WEIR } from './host.ts';
import type { Result } from './run.ts';

/** Flags of `docker run` that give a container the programs of this machine. */
export const MACHINE_PROGRAMS = [
  ...['/usr', '/lib', '/lib64'].filter((folder) => existsSync(folder)),
  ...readdirSync('/etc').flatMap((name) => (/^(java-|alternatives$)/.test(name) ? `/etc/${name}` : [])),
].flatMap((folder) => ['-v', `${folder}:${folder}:ro`]);

/** A program for Python that gives a command a terminal until it shows a text, and prints what it has shown, without spaces. */
export const UNTIL_SCREEN = `import fcntl, os, pty, re, struct, sys, termios
pid, fd = pty.fork()
if pid == 0: os.execv(sys.argv[2], sys.argv[2:])
fcntl.ioctl(fd, termios.TIOCSWINSZ, struct.pack('HHHH', 50, 120, 0, 0))
seen, plain = b'', ''
try:
    while not re.search(sys.argv[1], plain):
        seen += (more := os.read(fd, 9999)) or 1
        if b'\\x1b[6n' in more: os.write(fd, b'\\x1b[1;1R')
        plain = re.sub(r'\\x1b\\[[^A-Za-z]*[A-Za-z]|\\s', '', seen.decode(errors='replace'))
except (OSError, TypeError): pass
os.kill(pid, 9)
print(plain)`;

/**
 * Returns a shell command that waits until the agent listens on a port of the sandbox's localhost. Docker 27 and older
 * start a container without waiting for that.
 */
export function untilRelayed(port: number): string {
  return `until grep -qi ' 0100007F:0*${port.toString(16)} ' /proc/net/tcp; do sleep 0.05; done`;
}

export function sandboxCommand(options: string[], docker: string[]): string[] {
  return [WEIR, 'run', ...options, '--', ...docker];
}

export function runSandbox(host: LabHost, options: string[], docker: string[], input = ''): Promise<Result> {
  return host.attempt(sandboxCommand(options, docker), { input });
}
