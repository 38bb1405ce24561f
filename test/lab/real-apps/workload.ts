/** The definition of a workload: its containers, the servers that it meets outside, and how it is used. */
import type { LabHost } from '../host.ts';
import type { Machine } from './machine.ts';

/** Each round has other data, which exists for this many. */
export const ROUNDS = 60;

export const [HOST, ROUTER, NAS] = ['192.168.83.1', '192.168.83.2', '192.168.83.20'];
export const PUBLIC_DNS = '11.0.0.53';
/** Every address and port of this range leads to a server on the internet that a workload names as its `crowd`. */
export const CROWD = '11.8.0.0/16';

/** A service of a Compose file. */
export interface Service extends Record<string, unknown> {
  /** Each image has the same files. */
  image: string;
  /** What bash runs at each start of the container. */
  script: string;
}

/** What a workload is started and used with. Scripts resolve to their output, and reject if a command fails. */
export interface Controls {
  readonly host: LabHost;
  readonly internet: Machine;
  readonly nas: Machine;
  /** Runs `docker compose up` for a file with these services. */
  up(services: Record<string, Service>): Promise<void>;
  /** Runs `docker run`. The last of the flags is the image. */
  run(flags: string[], script: string): Promise<string>;
  /** Runs a script in a container. */
  exec(container: string, script: string): Promise<string>;
  /** Runs a script in a service. */
  sh(service: string, script: string): Promise<string>;
  /** Returns the names of the workload's running containers, the oldest first. */
  containers(): Promise<string[]>;
}

export interface Workload {
  /** Also the name of its Compose project. */
  name: string;
  /** The real programs, and what they do. */
  programs: string;
  /** What only behaves like the original. */
  imitates?: string;
  /** Matches its clients and servers in the review, if they are not all named after the project. */
  owns?: RegExp;
  /** Names on the internet. Each has an address of its own, and serves /lab/www by HTTP and HTTPS. */
  sites?: string[];
  /** More configuration of nginx for these sites. */
  nginx?: string;
  /** More configuration of dnsmasq, the DNS server. */
  dnsmasq?: string[];
  /** The port on the internet that serves the addresses of `CROWD`. */
  crowd?: { protocol: 'tcp' | 'udp'; port: number };
  /** A script that creates files in /lab, which all machines and containers share, before anything starts. */
  prepare?: string;
  /** A script that runs servers on the internet. */
  internet?: string;
  /** A script that runs servers on the NAS in the LAN. */
  nas?: string;
  services?: Record<string, Service>;
  /** Starts what Compose does not. */
  start?(stack: Controls): Promise<unknown>;
  /** Rejects if the workload does not do its job. A round that has failed may be repeated. */
  use(stack: Controls, round: number): Promise<unknown>;
  /** Something rare, which does not happen while weir learns. */
  change?(stack: Controls, round: number): Promise<unknown>;
  /** Returns the flags and the image of `docker run` for a container that exists only during a use. */
  job?(round: number): string[];
}

/** Returns a value for each round. */
export function forRounds<T>(make: (round: number) => T | T[]): T[] {
  return Array.from({ length: ROUNDS }, (_, round) => make(round)).flat() as T[];
}

/** Returns the address of a client on the internet, and of one in the LAN. */
export const visitor = (round: number): string => `11.9.0.${round + 1}`;
export const device = (round: number): string => `192.168.83.${128 + round}`;

/** Returns a command that writes a file. The shell expands nothing in it. */
export function file(path: string, text: string): string {
  const indent = /^\n( *)/.exec(text)?.[1] ?? '';
  return `cat >${path} <<'END_OF_FILE'\n${text.replaceAll(`\n${indent}`, '\n').trim()}\nEND_OF_FILE`;
}

/** Returns a command that repeats another until it succeeds. The script's time limit ends it. */
export const waitFor = (command: string): string => `until ${command}; do sleep 0.5; done`;

export const POSTGRES: Service = {
  image: 'postgres:17',
  script: `
    cd /etc/postgresql/17/main
    echo 'host all all all trust' >pg_hba.conf
    echo 'local all all trust' >>pg_hba.conf
    install -d -o postgres /run/postgresql
    exec setpriv --reuid postgres --regid postgres --init-groups /usr/lib/postgresql/17/bin/postgres \\
      -c config_file=$PWD/postgresql.conf -c listen_addresses='*' -c ssl=off -c fsync=off -c shared_buffers=8MB`,
};

/** A web server that answers `ok`. */
export const SMALL_SITE = 'mkdir -p /www; echo ok >/www/index.html; exec busybox httpd -f -p 80 -h /www';

/** Returns a script that keeps a container running for commands, as a cron daemon does. */
export const idle = (setUp = ''): string => `${setUp}\nexec sleep infinity`;
