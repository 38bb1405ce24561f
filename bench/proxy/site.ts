/** A trivial HTTPS server on another machine, to which all names resolve, and containers that are its clients. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Lan, makeCertificate, serveNames } from '../../test/index.ts';
import { NETWORKS, type Testbed } from '../testbed.ts';
import { haproxyCommand, inNetworkOf } from './http-load.ts';

export const OUTSIDE = '192.168.79.2';
export const NAME = 'api.example';
export const PATH = '/public/page';
export const RULE = 'GET /public/.*';

export interface Site {
  /** Path of the authority's certificate. */
  authority: string;
  /** Path of the certificate and key for all names. */
  keyPair: string;
  /** Restarts the agent so that it trusts the authority. */
  restartAgent(...flags: string[]): Promise<void>;
  /** Starts an idle container, and returns its address. */
  start(name: string, ...labels: string[]): Promise<string>;
  /** Returns the prefix for a program of the host that connects and resolves names as this container does. */
  as(container: string): string[];
}

export async function withSite<T>(testbed: Testbed, measure: (site: Site) => Promise<T>): Promise<T> {
  const { machine } = testbed.host;
  const authority = await makeCertificate(machine.folder, ['bench-authority']);
  const names = [NAME, ...['opened', 'passed', 'again'].map((zone) => `*.${zone}.example`)];
  const { cert, key } = await makeCertificate(machine.folder, names, authority);
  const [keyPair, resolvConf] = [join(machine.folder, 'site.pem'), join(machine.folder, 'bench-resolv.conf')];
  writeFileSync(keyPair, readFileSync(cert, 'utf8') + readFileSync(key, 'utf8'));
  writeFileSync(resolvConf, `nameserver ${OUTSIDE}\n`);
  await using lan = await Lan.start('bench-https-lan');
  const outside = await lan.neighbour('bench-https-outside', `${OUTSIDE}/24`);
  await lan.attach(machine, 'eth2', '192.168.79.1/24');
  const server = `frontend all\n bind :443 ssl crt ${keyPair}\n http-request return status 200`;
  outside.background(haproxyCommand(testbed, 'outside', server));
  using _ = serveNames(outside, OUTSIDE, () => [OUTSIDE]);
  const resolving = [
    'unshare',
    '-m',
    'sh',
    '-c',
    'mount --bind "$0" /etc/resolv.conf && exec "$@"',
    resolvConf,
  ];
  const site: Site = {
    authority: authority.cert,
    keyPair,
    restartAgent: (...flags) => testbed.restartAgent(['--upstream-ca', authority.cert, ...flags]),
    start: (name, ...labels) => testbed.start(name, NETWORKS.weir, ['sleep', '1d'], labels),
    as: (container) => inNetworkOf(testbed, container, ...resolving),
  };
  await site.restartAgent();
  testbed.flags = ['--dns', OUTSIDE];
  const result = await measure(site);
  await machine.run(['ip', 'link', 'delete', 'eth2']);
  await testbed.restartAgent();
  return result;
}
