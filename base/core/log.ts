/**
 * Creates the log of the agent. It wraps the library pino in a small interface, and writes each line as text for people
 * or as JSON, according to the setting `log-format`.
 */
import { pino } from 'pino';

export type LogLevel = 'debug' | 'info' | 'warn' | 'error';
export type LogFormat = 'text' | 'json';

export interface Log {
  debug(message: string, fields?: object): void;
  info(message: string, fields?: object): void;
  warn(message: string, fields?: object): void;
  error(message: string, fields?: object): void;
  /** Returns a log whose lines name this component instead of the current one. */
  child(component: string): Log;
}

/** Receives the formatted lines. */
export interface LogSink {
  write(line: string): void;
}

const LABEL: Record<number, string> = { 20: 'debug', 30: 'info', 40: 'warn', 50: 'error' };

/** Converts pino's JSON line to "12:00:01.123 warn driver: message key=value". */
function textLine(line: string): string {
  const { level, time, msg, component, ...rest } = JSON.parse(line) as Record<string, unknown>;
  const fields = Object.entries(rest).map(
    ([key, value]) => ` ${key}=${typeof value === 'string' ? value : JSON.stringify(value)}`,
  );
  const clock = new Date(Number(time)).toISOString().slice(11, 23);
  return `${clock} ${LABEL[Number(level)] ?? 'info'} ${String(component)}: ${String(msg)}${fields.join('')}\n`;
}

/** Creates the agent's log. It writes to stderr by default. */
export function createLog(
  options: { level: LogLevel; format: LogFormat },
  sink: LogSink = process.stderr,
): Log {
  const stream: LogSink = options.format === 'json' ? sink : { write: (line) => sink.write(textLine(line)) };
  const root = pino({ level: options.level, base: null }, stream as NodeJS.WritableStream);
  const wrap = (component: string): Log => {
    const at = root.child({ component });
    return {
      debug: (message, fields) => at.debug(fields ?? {}, message),
      info: (message, fields) => at.info(fields ?? {}, message),
      warn: (message, fields) => at.warn(fields ?? {}, message),
      error: (message, fields) => at.error(fields ?? {}, message),
      child: wrap,
    };
  };
  return wrap('agent');
}

/** Discards all messages; for tests. */
export const silentLog: Log = { debug() {}, info() {}, warn() {}, error() {}, child: () => silentLog };
