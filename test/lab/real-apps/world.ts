/** What surrounds the Docker host: an internet with DNS and web servers, a NAS in the LAN, and the files that they share. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lan } from '../lan.ts';
import { AUTHORITY, Machine } from './machine.ts';
import { CROWD, file, NAS, PUBLIC_DNS, ROUTER, type Workload } from './workload.ts';

/** A domain that no workload uses. All its names have this address. */
export const STRANGE = { domain: 'stranger.example', address: '11.0.0.66' };

export interface World {
  internet: Machine;
  nas: Machine;
  /** The folder that machines and containers have as /lab. */
  shared: string;
}

const NEW_KEY = 'openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2';
const AUTHORITY_AND_FILES = `
  cd /lab
  ${NEW_KEY} -subj /CN=lab -addext keyUsage=keyCertSign -keyout ca.key -out ${AUTHORITY} 2>&1
  mkdir -m 777 www
  echo '<title>ok</title>' >www/index.html
  ssh-keygen -q -t ed25519 -N '' -f ssh-key`;

/** Returns the script of an SSH server that accepts the key /lab/ssh-key. */
export const SSHD = `
  mkdir -p /run/sshd
  /usr/sbin/sshd -D -e -o AuthorizedKeysFile=/lab/ssh-key.pub -o StrictModes=no -o UsePAM=no -o PerSourcePenalties=no`;

function certificate({ name, sites = [] }: Workload): string {
  return `${NEW_KEY} -subj /CN=${name} -CA /lab/${AUTHORITY} -CAkey /lab/ca.key -addext basicConstraints=CA:FALSE \\
    -addext 'subjectAltName=${sites.map((site) => `DNS:${site}`).join()}' -keyout /lab/${name}.key -out /lab/${name}.crt 2>&1
    chmod 644 /lab/${name}.key`;
}

function nginxConfig(workloads: Workload[]): string {
  const servers = workloads.map(
    ({ name, sites = [], nginx = '' }) => `
      server {
        listen 80; listen 443 ssl; server_name ${sites.join('\n')};
        ssl_certificate /lab/${name}.crt; ssl_certificate_key /lab/${name}.key;
        ${nginx}
      }`,
  );
  return `
    user root; daemon off; error_log stderr; events {}
    http {
      include /etc/nginx/mime.types; access_log off; root /lab/www;
      server_names_hash_max_size 32768; server_names_hash_bucket_size 128;
      ${servers.join('')}
    }`;
}

function dnsmasqConfig(workloads: Workload[]): string {
  const names = workloads.flatMap(({ sites = [] }) => sites).filter((name) => !name.startsWith('*'));
  return [
    ...'no-resolv no-hosts user=root log-queries log-facility=- local-ttl=30 local=/#/ local=/example/'.split(
      ' ',
    ),
    `bind-interfaces\nlisten-address=${ROUTER},${PUBLIC_DNS}`,
    `address=/${STRANGE.domain}/${STRANGE.address}`,
    `host-record=nas.home.example,${NAS}`,
    ...names.map((name, at) => `host-record=${name},11.1.${Math.floor(at / 250)}.${1 + (at % 250)}`),
    ...workloads.flatMap(({ dnsmasq = [] }) => dnsmasq),
  ].join('\n');
}

/** Starts the machines with the servers of these workloads. They end with the LAN, and have no route out of it. */
export async function startWorld(lan: Lan, workloads: Workload[]): Promise<World> {
  const router = await lan.neighbour('internet', `${ROUTER}/24`, `${PUBLIC_DNS}/32`);
  const storage = await lan.neighbour('nas', `${NAS}/24`);
  const shared = join(router.folder, 'shared');
  mkdirSync(shared);
  const [internet, nas] = [await Machine.start(router, shared), await Machine.start(storage, shared)];
  await internet.sh(`ip route add local 11.0.0.0/8 dev lo\n${AUTHORITY_AND_FILES}`);
  await nas.sh('for last in {128..254}; do echo addr add 192.168.83.$last/24 dev eth0; done | ip -batch -');

  const withSites = workloads.filter(({ sites }) => sites !== undefined);
  await internet.sh(withSites.map(certificate).join('\n'));
  for (const { prepare, crowd } of workloads) {
    if (prepare !== undefined) await internet.sh(`cd /lab\n${prepare}`);
    if (crowd === undefined) continue;
    const rule = `-t nat -A PREROUTING -d ${CROWD} -p ${crowd.protocol} -j DNAT --to 11.0.0.8:${crowd.port}`;
    await router.run(['iptables', ...rule.split(' ')]);
  }
  writeFileSync(join(shared, 'nginx.conf'), nginxConfig(withSites));
  writeFileSync(join(shared, 'dnsmasq.conf'), dnsmasqConfig(workloads));
  internet.serve('dns', 'dnsmasq -k -C /lab/dnsmasq.conf');
  internet.serve('web', 'nginx -c /lab/nginx.conf');
  const nasSite = 'daemon off; events {} http { server { listen 80; listen 443; listen 25; return 200; } }';
  nas.serve('web', `${file('/etc/nginx/nginx.conf', nasSite)}\nnginx`);
  for (const workload of workloads) {
    if (workload.internet !== undefined) internet.serve(workload.name, workload.internet);
    if (workload.nas !== undefined) nas.serve(workload.name, workload.nas);
  }
  return { internet, nas, shared };
}
