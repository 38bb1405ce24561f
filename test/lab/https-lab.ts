/** A lab host whose containers reach HTTPS sites on another machine. All names share its addresses. */
import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2';
import { join } from 'node:path';
import { after } from 'node:test';
import { connect, type TLSSocket } from 'node:tls';
import { IMAGE, start } from './containers.ts';
import { DRIVERS, PLUGIN_FOLDER } from './driver.ts';
import { type HostOptions, LabHost, WEIR } from './host.ts';
import { HttpsServer, type KeyPair, makeCertificate, serveNames } from './https-sites.ts';
import { Lan } from './lan.ts';
import { type Lab, lab } from './lab-test.ts';
import type { LabNamespace } from './namespace.ts';
import { dial, type Place, placeOf } from './sockets.ts';

export const SITE = '192.168.93.2';
export const SITE6 = '2001:db8:93::2';
/** The same machine, but only other.example resolves to it. */
export const OTHER = '192.168.93.3';
/** The same machine at an address that counts as public. The names below public.example resolve to it. */
export const PUBLIC = '198.51.100.9';
export const BUNDLE = '/run/weir/ca/bundle.crt:/etc/ssl/certs/ca-certificates.crt:ro';
export const NETWORK = 'shop';
/** The common name of the authority of the sites. */
export const REAL = 'real-authority';
/** The managed plugin sees no other folder. */
const UPSTREAM = '/etc/weir/upstream.crt';
const AGENT_FLAGS = ['--upstream-ca', UPSTREAM];
/** Makes /etc of a lab host one mount, because the plugin does not see those below it. */
const OWN_ETC = `
  mkdir -p "$1" "$1.work"
  cp /etc/resolv.conf "$1"
  mount -t overlay overlay -o "lowerdir=/etc,upperdir=$1,workdir=$1.work" /etc`;
/** The sites have no certificate for other names. */
const NAMES = [
  'api.openai.com',
  '*.github.com',
  'api.example',
  'other.example',
  '*.wild.example',
  '*.public.example',
];

export interface Outside {
  place: LabNamespace;
  folder: string;
  authority: KeyPair;
  certificate: KeyPair;
  /** On port 443. */
  server: HttpsServer;
}

export interface HttpsLab extends Lab {
  readonly outside: Outside;
  /** Kills the agent, and starts one that trusts the sites. */
  restart(...flags: string[]): Promise<void>;
  /** Cuts the power, and starts the agent and dockerd again. */
  reboot(): Promise<void>;
}

function addressesOf(name: string): string[] {
  if (name.endsWith('.public.example')) return [PUBLIC];
  return name === 'other.example' ? [OTHER] : [SITE, SITE6];
}

/** The machine with the sites and their DNS server, on a LAN of its own. */
export interface Sites extends AsyncDisposable {
  outside: Outside;
  /** How a host joins that LAN, and uses that DNS server. */
  lan: NonNullable<HostOptions['lan']>;
  resolvConf: string;
}

export async function startSites(name: string): Promise<Sites> {
  await using started = new AsyncDisposableStack();
  const segment = started.use(await Lan.start(`${name}-lan`));
  const addresses = [`${SITE}/24`, `${OTHER}/24`, `${PUBLIC}/32`, `${SITE6}/64`];
  const place = await segment.neighbour(`${name}-out`, ...addresses);
  const authority = await makeCertificate(place.folder, [REAL]);
  const certificate = await makeCertificate(place.folder, NAMES, authority);
  const server = started.use(new HttpsServer(place, 443, certificate));
  started.use(serveNames(place, SITE, addressesOf));
  const all = started.move();
  return {
    outside: { place, folder: place.folder, authority, certificate, server },
    lan: {
      segment,
      address: '192.168.93.1/24',
      gateway: SITE,
      address6: '2001:db8:93::1/64',
      gateway6: SITE6,
    },
    resolvConf: `nameserver ${SITE}\n`,
    [Symbol.asyncDispose]: () => all.disposeAsync(),
  };
}

async function showEtcToPlugin(host: LabHost): Promise<void> {
  await host.run(['sh', '-ec', OWN_ETC, 'sh', join(host.machine.folder, 'own-etc')]);
}

/** An agent that is a process starts before dockerd, whereas dockerd starts a managed plugin itself. */
async function reboot(host: LabHost): Promise<void> {
  await host.reboot();
  if (PLUGIN_FOLDER === '') await host.agent(AGENT_FLAGS);
  else await showEtcToPlugin(host);
  await host.startDockerd();
  if (PLUGIN_FOLDER !== '') await host.agent(AGENT_FLAGS);
}

export function httpsLab(name: string): HttpsLab {
  let sites: Sites | undefined;
  const restart = async (host: LabHost, flags: string[] = []): Promise<void> => {
    await host.killAgent();
    await host.agent([...AGENT_FLAGS, ...flags]);
  };
  const shared = lab(
    async () => {
      sites = await startSites(name);
      return LabHost.start({ name, lan: sites.lan, resolvConf: sites.resolvConf });
    },
    async (host) => {
      if (PLUGIN_FOLDER !== '') await showEtcToPlugin(host);
      await host.run(['cp', sites!.outside.authority.cert, UPSTREAM]);
      await Promise.all([host.image(IMAGE), restart(host)]);
      await host.docker('network', 'create', ...DRIVERS, '--ipv6', NETWORK);
    },
  );
  after(() => sites?.[Symbol.asyncDispose]());
  return {
    test: shared.test,
    restart: (...flags) => restart(shared.host, flags),
    reboot: () => reboot(shared.host),
    get host() {
      return shared.host;
    },
    get outside() {
      return sites!.outside;
    },
  };
}

export function setSecret(host: LabHost, name: string, value: string, ...flags: string[]): Promise<string> {
  return host.run([WEIR, 'secret', 'set', name, ...flags], { input: value });
}

/** Starts a container that trusts weir's bundle. */
export async function startClient(host: LabHost, name: string, ...labels: string[]): Promise<Place> {
  await start(host, name, {
    network: NETWORK,
    labels,
    flags: ['--volume', BUNDLE],
    command: ['sleep', '1d'],
  });
  return placeOf(host, name);
}

/** Resolves to the status and `real` or `weir` for the issuer of the certificate, or to curl's exit code. */
export async function curl(host: LabHost, container: string, ...flags: string[]): Promise<string> {
  const { code, stdout, stderr } = await host.attemptDocker(
    ...['exec', container, 'curl', '-sv', '-m', '30', '-o', '/dev/null', '-w', '%{http_code}', ...flags],
  );
  const issuer = /issuer: (.*)/.exec(stderr)?.[1];
  if (code !== 0) return `exit ${code}`;
  return issuer === undefined ? stdout : `${stdout} ${issuer.includes(REAL) ? 'real' : 'weir'}`;
}

/** Sends all its requests on one TLS connection to a name that has been resolved. It accepts any certificate. */
export class HttpsClient implements Disposable {
  readonly #session: ClientHttp2Session;

  constructor(place: Place, servername: string, address = SITE) {
    const options = { servername, rejectUnauthorized: false, ALPNProtocols: ['h2'] };
    const createConnection = (): TLSSocket => connect({ socket: dial(place, address, 443), ...options });
    this.#session = connectHttp2(`https://${servername}`, { createConnection }).on('error', () => {});
  }

  get isOpen(): boolean {
    return !this.#session.closed && !this.#session.destroyed;
  }

  /** Resolves to the status, or to 0 if the connection has ended. */
  async get(path: string): Promise<number> {
    if (!this.isOpen) return 0;
    const stream = this.#session.request({ ':path': path }, { signal: AbortSignal.timeout(20_000) });
    let status = 0;
    stream.on('response', (headers) => (status = headers[':status'] ?? 0));
    await stream.toArray().catch(() => []);
    return status;
  }

  [Symbol.dispose](): void {
    this.#session.destroy();
  }
}
