/** Backups, downloads and other transfers of files. */
import { file, forRounds, HOST, idle, NAS, ROUNDS, visitor, waitFor, type Workload } from './workload.ts';
import { SSHD } from './world.ts';

/** All buckets of this storage service have one address. */
export const STORAGE = { domain: 's3.eu-1.cloud.example', address: '11.0.0.3', bucket: 'family-photos' };

const SSH_CLIENT = `
  install -D -m 600 /lab/ssh-key /root/.ssh/id_ed25519
  printf 'StrictHostKeyChecking accept-new\\nConnectTimeout 20\\n' >/root/.ssh/config`;

const RCLONE = `
  [cloud]
  type = s3
  provider = Other
  access_key_id = test
  secret_access_key = test
  endpoint = https://${STORAGE.domain}
  force_path_style = false
  no_check_bucket = true
  no_head = true`;

const APT_REPOSITORY = `
  mkdir -p www/debian /tmp/deb/DEBIAN
  cd www/debian
  printf 'Package: tool\\nVersion: 1\\nArchitecture: all\\nMaintainer: a\\nDescription: a\\n' >/tmp/deb/DEBIAN/control
  dpkg-deb -b /tmp/deb tool.deb
  details="Size: $(stat -c %s tool.deb)\\nSHA256: $(sha256sum <tool.deb | cut -c -64)"
  for round in {0..${ROUNDS - 1}}; do
    printf "Package: tool$round\\nVersion: 1\\nArchitecture: all\\nFilename: pool/$round.deb\\n$details\\n\\n"
  done >Packages`;

const WHEELS = `
  import os, zipfile
  os.mkdir('www/wheels')
  for round in range(${ROUNDS}):
      name = f'lib{round}'
      wheel = f'{name}-1-py3-none-any.whl'
      with zipfile.ZipFile(f'www/wheels/{wheel}', 'w') as archive:
          archive.writestr(f'{name}-1.dist-info/METADATA', f'Metadata-Version: 2.1\\nName: {name}\\nVersion: 1\\n')
          archive.writestr(f'{name}-1.dist-info/WHEEL', 'Wheel-Version: 1.0\\nTag: py3-none-any\\n')
      os.makedirs(f'www/simple/{name}')
      with open(f'www/simple/{name}/index.html', 'w') as page:
          page.write(f'<a href="https://files.wheels.example/wheels/{wheel}">{wheel}</a>')`;

const VSFTPD = `
  listen=YES
  anonymous_enable=YES
  anon_root=/lab
  seccomp_sandbox=NO
  isolate=NO
  isolate_network=NO
  pasv_address=${HOST}
  pasv_min_port=21000
  pasv_max_port=21010`;

/** Returns the script of one of two Syncthings that share /sync. They ask no server, and broadcast as by default. */
function syncthing(own: string, other: string, address: string): string {
  const config = `
    <configuration version="37">
      <folder id="sync" path="/sync" rescanIntervalS="2" fsWatcherEnabled="false">
        <device id="OTHER"/><minDiskFree unit="%">0</minDiskFree>
      </folder>
      <device id="OTHER"><address>${address}</address></device>
      <gui enabled="false"/>
      <options>
        <listenAddress>tcp://:22000</listenAddress><listenAddress>quic://:22000</listenAddress>
        <globalAnnounceEnabled>false</globalAnnounceEnabled><relaysEnabled>false</relaysEnabled>
        <natEnabled>false</natEnabled><stunKeepaliveStartS>0</stunKeepaliveStartS><urAccepted>-1</urAccepted>
        <crashReportingEnabled>false</crashReportingEnabled><autoUpgradeIntervalH>0</autoUpgradeIntervalH>
        <reconnectionIntervalS>5</reconnectionIntervalS>
      </options>
    </configuration>`;
  return `
    mkdir -p /sync/.stfolder /state
    cp /lab/syncthing-${own}/*.pem /state
    ${file('/state/config.xml', config)}
    sed -i "s/OTHER/$(cat /lab/syncthing-${other}/id)/" /state/config.xml
    STHASHING=standard exec syncthing serve --home /state --no-browser --no-restart --no-upgrade`;
}

const ARIA2 =
  'aria2c --enable-dht=false --disable-ipv6 --enable-peer-exchange=false --console-log-level=warn';

/** Writes the tracker's answer for each round: twenty peers, each with a port of its own. */
const SWARMS = `
  import random, struct
  random.seed(1)
  for round in range(${ROUNDS}):
      peers = b''.join(struct.pack('!4BH', 11, 8, round, 1 + at, random.randrange(10000, 60000)) for at in range(20))
      with open(f'www/announce-{round}', 'wb') as answer:
          answer.write(b'd8:intervali1800e5:peers%d:%se' % (len(peers), peers))`;

const FEEDS = ['planet.distro', 'www.paper', 'blog.friend', 'status.hoster', 'www.comic'].map(
  (name) => `${name}.example`,
);
const newFeed = (round: number): string => `www.magazine${round}.example`;
const article = (round: number): string =>
  `<rss version="2.0"><channel><title>a</title><item><title>a</title><guid>SITE-${round}</guid></item></channel></rss>`;
const READ_FEEDS = `
  rm -f /cache
  newsboat -u /urls -c /cache -x reload print-unread | grep "^$(wc -l </urls) unread"`;

export const TRANSFERS: Workload[] = [
  {
    name: 'restic',
    programs: 'restic, by SFTP to the NAS',
    nas: SSHD,
    services: {
      backup: { image: 'restic:0.18', environment: { RESTIC_PASSWORD: 'test' }, script: idle(SSH_CLIENT) },
    },
    use: (stack, round) =>
      stack.sh(
        'backup',
        `export RESTIC_REPOSITORY=sftp:nas.home.example:/srv/backup
         [ -e /initialized ] || { restic init; touch /initialized; }
         echo ${round} | restic backup --stdin`,
      ),
  },
  {
    name: 'rclone',
    programs: 'rclone, to a bucket',
    imitates: "S3, by nginx's WebDAV",
    sites: [`*.${STORAGE.domain}`],
    dnsmasq: [`address=/${STORAGE.domain}/${STORAGE.address}`],
    nginx: 'dav_methods PUT;',
    services: { sync: { image: 'rclone:1', script: idle(file('/rclone.conf', RCLONE)) } },
    async use(stack, round) {
      const flags =
        '--config /rclone.conf --no-check-dest --retries 1 --low-level-retries 1 --contimeout 20s';
      await stack.sh(
        'sync',
        `echo ${round} >/photo; rclone ${flags} copyto /photo cloud:${STORAGE.bucket}/photo-${round}`,
      );
      await stack.internet.sh(`grep -x ${round} /lab/www/photo-${round}`);
    },
  },
  {
    name: 'ssh',
    programs: 'OpenSSH, to port 443',
    dnsmasq: ['host-record=ssh.forge.example,11.0.0.22'],
    internet: SSHD,
    start: (stack) =>
      stack.internet.namespace.run(
        'iptables -t nat -A PREROUTING -d 11.0.0.22 -p tcp --dport 443 -j DNAT --to :22'.split(' '),
      ),
    services: { client: { image: 'ssh:10', script: idle(SSH_CLIENT) } },
    use: (stack, round) =>
      stack.sh('client', `ssh -p 443 ssh.forge.example echo ${round} | grep -x ${round}`),
  },
  {
    name: 'apt',
    programs: 'apt, with a mirror that redirects each package to another host of its CDN',
    sites: ['deb.mirror.example', ...forRounds((round) => `edge-${round}.cdn.mirror.example`)],
    nginx: String.raw`location ~ /pool/(\d+)\.deb { return 302 http://edge-$1.cdn.mirror.example/debian/tool.deb; }`,
    prepare: APT_REPOSITORY,
    services: {
      builder: {
        image: 'debian:13',
        script: idle(`
          mkdir -p /var/lib/apt/lists/partial /var/cache/apt/archives/partial
          rm -f /etc/apt/sources.list.d/* /etc/apt/apt.conf.d/*
          echo 'deb [trusted=yes] http://deb.mirror.example/debian ./' >/etc/apt/sources.list
          echo 'Acquire { Retries "0"; http::Timeout "20"; }; APT::Sandbox::User "root";' >/etc/apt/apt.conf`),
      },
    },
    use: (stack, round) =>
      stack.sh('builder', `cd /tmp; apt-get -q update --error-on=any; apt-get -q download tool${round}`),
  },
  {
    name: 'pip',
    programs: 'pip, with an index and a host for its files',
    sites: ['index.wheels.example', 'files.wheels.example'],
    prepare: `${file('/tmp/wheels.py', WHEELS)}\npython3 /tmp/wheels.py`,
    services: { builder: { image: 'python:3', script: idle() } },
    use: (stack, round) =>
      stack.sh(
        'builder',
        `pip download --disable-pip-version-check --retries 0 -d /tmp -i https://index.wheels.example/simple lib${round}`,
      ),
  },
  {
    name: 'git',
    programs: 'git, which clones by HTTPS',
    sites: ['code.forge.example'],
    nginx: String.raw`rewrite ^/project-\d+/(.*) /project/.git/$1;`,
    prepare: `
      git init -q www/project
      git -C www/project -c user.name=a -c user.email=a@shop.example commit -q --allow-empty -m start
      git -C www/project update-server-info`,
    services: { mirror: { image: 'git:2', script: idle() } },
    use: (stack, round) =>
      stack.sh('mirror', `git clone -q https://code.forge.example/project-${round} "$(mktemp -d)"`),
  },
  {
    name: 'vsftpd',
    programs: 'vsftpd, passive, for clients on the internet',
    services: {
      ftp: {
        image: 'vsftpd:3',
        ports: ['21:21', '21000-21010:21000-21010'],
        // It does not run as the first process of a container.
        script: `mkdir -p /var/run/vsftpd/empty\n${file('/etc/vsftpd.conf', VSFTPD)}\nvsftpd & wait`,
      },
    },
    use: (stack, round) =>
      stack.internet.sh(
        `for file in 1 2 3; do curl -sSf -m 20 --interface ${visitor(round)} ftp://${HOST}/www/index.html; done`,
      ),
  },
  {
    name: 'syncthing',
    programs: 'Syncthing, with the NAS',
    prepare: `
      for name in nas host; do
        syncthing generate --home syncthing-$name --no-default-folder --skip-port-probing
        syncthing serve --home syncthing-$name --device-id >syncthing-$name/id
      done`,
    nas: syncthing('nas', 'host', `tcp://${HOST}:22000`),
    services: {
      app: {
        image: 'syncthing:1',
        ports: ['22000:22000', '22000:22000/udp', '21027:21027/udp'],
        script: syncthing('host', 'nas', `tcp://${NAS}:22000`),
      },
    },
    async use(stack, round) {
      await stack.sh('app', `echo ${round} >/sync/note-${round}`);
      await stack.nas.sh(waitFor(`[ -e /sync/note-${round} ]`));
    },
  },
  {
    name: 'torrent',
    programs: 'aria2, with twenty new peers in each round',
    imitates: 'the tracker, and the swarm by one seeder',
    sites: ['tracker.distro.example'],
    crowd: { protocol: 'tcp', port: 6881 },
    prepare: `
      head -c 200000 /dev/urandom >distro.iso
      mktorrent -o distro.torrent distro.iso
      ${file('/tmp/swarms.py', SWARMS)}
      python3 /tmp/swarms.py`,
    internet: `${ARIA2} -q -V --seed-ratio=0 --listen-port=6881 --bt-max-peers=0 -d /lab /lab/distro.torrent`,
    services: { client: { image: 'aria2:1', script: idle() } },
    use: (stack, round) =>
      stack.sh(
        'client',
        `${ARIA2} --seed-time=0 --bt-tracker=http://tracker.distro.example/announce-${round} -d "$(mktemp -d)" /lab/distro.torrent`,
      ),
  },
  {
    name: 'feeds',
    programs: 'Newsboat, with five feeds and later a new subscription',
    sites: [...FEEDS, ...forRounds(newFeed)],
    nginx: 'sub_filter_types *; sub_filter SITE $host;',
    services: {
      reader: {
        image: 'newsboat:2',
        script: idle(`printf 'https://%s/feed.xml\\n' ${FEEDS.join(' ')} >/urls`),
      },
    },
    async use(stack, round) {
      await stack.internet.sh(`echo '${article(round)}' >/lab/www/feed.xml`);
      await stack.sh('reader', READ_FEEDS);
    },
    change: (stack, round) =>
      stack.sh('reader', `echo https://${newFeed(round)}/feed.xml | sort -u -o /urls - /urls\n${READ_FEEDS}`),
  },
];
