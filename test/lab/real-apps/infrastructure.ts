/** Mail, monitoring, and the services of a network. */
import {
  device,
  file,
  forRounds,
  HOST,
  idle,
  NAS,
  PUBLIC_DNS,
  visitor,
  waitFor,
  type Workload,
} from './workload.ts';

const POSTFIX = `
  postconf -F '*/*/chroot=n'
  postconf myhostname=shop.example mydestination= inet_protocols=ipv4 maillog_file=/dev/stdout smtp_connect_timeout=10s
  exec postfix start-fg`;

const DOVECOT = `
  dovecot_config_version = 2.4.0
  dovecot_storage_version = 2.4.0
  protocols = imap
  log_path = /dev/stderr
  mail_driver = maildir
  mail_path = /tmp/%{user}
  ssl_server_cert_file = /lab/dovecot.crt
  ssl_server_key_file = /lab/dovecot.key
  passdb static {
    password = test
  }
  userdb static {
    fields {
      uid = nobody
      gid = nogroup
    }
  }`;

const UNBOUND = `
  server:
    interface: 0.0.0.0
    access-control: 192.168.0.0/16 allow
    module-config: iterator
    use-syslog: no
  remote-control:
    control-enable: no
  forward-zone:
    name: .
    forward-addr: ${PUBLIC_DNS}`;

const PROMETHEUS = `
  global: { scrape_interval: 2s }
  scrape_configs: [{ job_name: node, static_configs: [{ targets: ['node:9100'] }] }]
  remote_write:
    - url: https://metrics.cloud.example/api/v1/write
      queue_config: { batch_send_deadline: 1s }`;

const BLACKBOX = `
  modules:
    http: { prober: http, http: { preferred_ip_protocol: ip4 } }
    icmp: { prober: icmp, icmp: { preferred_ip_protocol: ip4 } }`;

const avahi = (name: string): string => `
  printf '[server]\\nhost-name=${name}\\nenable-dbus=no\\nuse-ipv6=no\\n' >/etc/avahi/avahi-daemon.conf
  rm -f /run/avahi-daemon/pid
  exec avahi-daemon --no-chroot --no-rlimits --no-drop-root`;

const OPENVPN =
  'openvpn --dev tun --disable-dco --ca /lab/ca.crt --cert /lab/vpn.crt --key /lab/vpn.key --verb 1';

const mailDomain = (round: number): string => `customer${round}.example`;

export const INFRASTRUCTURE: Workload[] = [
  {
    name: 'postfix',
    programs: 'Postfix, to a new domain in each round',
    dnsmasq: forRounds((round) => [
      `mx-host=${mailDomain(round)},mx.hoster${round}.example`,
      `host-record=mx.hoster${round}.example,11.2.0.${round + 1}`,
    ]),
    internet: 'smtp-sink -u nobody -D /tmp/mails :25 100',
    services: { mail: { image: 'postfix:3', script: POSTFIX } },
    async use(stack, round) {
      await stack.sh(
        'mail',
        `postqueue -f; echo 'Subject: order' | sendmail -f shop@shop.example a@${mailDomain(round)}`,
      );
      await stack.internet.sh(waitFor(`grep -qs 'Rcpt-Args: <a@${mailDomain(round)}' /tmp/mails`));
    },
  },
  {
    name: 'dovecot',
    programs: 'Dovecot, for phones on the internet',
    sites: ['imap.shop.example'],
    services: {
      imap: {
        image: 'dovecot:2',
        ports: ['993:993'],
        script: `${file('/etc/dovecot/dovecot.conf', DOVECOT)}\nrm -f /run/dovecot/master.pid\nexec dovecot -F`,
      },
    },
    use: (stack, round) =>
      stack.internet.sh(
        `curl -sS -m 20 --interface ${visitor(round)} --resolve imap.shop.example:993:${HOST} -u user${round}:test \\
           imaps://imap.shop.example | grep INBOX`,
      ),
  },
  {
    name: 'mosquitto',
    programs: 'Mosquitto, with a subscriber and new sensors in the LAN',
    services: {
      broker: {
        image: 'mosquitto:2',
        ports: ['1883:1883'],
        script: "printf 'listener 1883\\nallow_anonymous true\\n' >/conf; exec mosquitto -c /conf",
      },
      home: {
        image: 'home:1',
        script: "while :; do mosquitto_sub -h broker -t '#' >>/readings || sleep 1; done",
      },
    },
    async use(stack, round) {
      await stack.nas.sh(
        `mosquitto_pub -A ${device(round)} -h ${HOST} -q 1 -r -t sensor/${round} -m reading-${round}`,
      );
      await stack.sh('home', waitFor(`grep -x reading-${round} /readings`));
    },
  },
  {
    name: 'unbound',
    programs: 'Unbound, which forwards the lookups of the LAN',
    dnsmasq: forRounds((round) => `host-record=www.visited${round}.example,11.3.0.${round + 1}`),
    services: {
      dns: {
        image: 'unbound:1',
        ports: [`${HOST}:53:53/udp`, `${HOST}:53:53`],
        script: `${file('/etc/unbound/unbound.conf', UNBOUND)}\nexec unbound -d -p`,
      },
    },
    use: (stack, round) =>
      stack.nas.sh(
        `dig +short -b ${device(round)} @${HOST} www.visited${round}.example | grep -x 11.3.0.${round + 1}`,
      ),
  },
  {
    name: 'prometheus',
    programs: 'Prometheus, with the node exporter and remote write',
    sites: ['metrics.cloud.example'],
    nginx: 'location / { proxy_pass http://127.0.0.1:9090; }',
    internet: 'prometheus --config.file=/dev/null --web.enable-remote-write-receiver --log.level=warn',
    services: {
      node: {
        image: 'node-exporter:1',
        script: `
          mkdir -p /texts
          exec prometheus-node-exporter --collector.disable-defaults --collector.loadavg --collector.textfile \\
            --collector.textfile.directory=/texts`,
      },
      server: {
        image: 'prometheus:2',
        script: `${file('/conf', PROMETHEUS)}\nexec prometheus --config.file=/conf`,
      },
    },
    async use(stack, round) {
      await stack.sh('node', `echo 'round_${round} 1' >/texts/round.prom`);
      await stack.internet.sh(
        waitFor(`curl -s 127.0.0.1:9090/api/v1/query?query=round_${round} | grep -q __name__`),
      );
    },
  },
  {
    name: 'blackbox',
    programs: 'the blackbox exporter, which probes a site and pings the NAS',
    sites: ['www.watched.example'],
    services: {
      exporter: {
        image: 'blackbox-exporter:0',
        ports: ['9115:9115'],
        script: `${file('/conf', BLACKBOX)}\nexec prometheus-blackbox-exporter --config.file=/conf`,
      },
    },
    use: (stack, round) =>
      stack.nas.sh(
        [`http&target=https://www.watched.example/?${round}`, `icmp&target=${NAS}`]
          .map(
            (probe) =>
              `curl -sSf -m 20 'http://${HOST}:9115/probe?module=${probe}' | grep -x 'probe_success 1'`,
          )
          .join('\n'),
      ),
  },
  {
    name: 'avahi',
    programs: 'Avahi, with a new name by multicast in each round',
    services: {
      printer: { image: 'cups:2', script: avahi('printer') },
      home: { image: 'home:1', script: avahi('home') },
    },
    async use(stack, round) {
      await stack.sh(
        'printer',
        `echo '${device(round)} queue${round}.local' >/etc/avahi/hosts; avahi-daemon --reload`,
      );
      await stack.sh('home', waitFor(`getent ahostsv4 queue${round}.local`));
    },
  },
  {
    name: 'coturn',
    programs: 'coturn, which relays calls to eight new peers in each round',
    crowd: { protocol: 'udp', port: 3480 },
    internet: 'turnutils_peer -L 11.0.0.8 -p 3480',
    services: {
      turn: {
        image: 'coturn:4',
        ports: ['3478:3478/udp'],
        script:
          'exec turnserver -n -l stdout --no-cli --no-tls --no-dtls -m 1 -a -r shop.example -u caller:test',
      },
    },
    use: (stack, round) =>
      stack.internet.sh(`
        for peer in {1..8}; do
          turnutils_uclient -c -n 3 -u caller -w test -L ${visitor(round)} -e 11.8.${round}.$((100 + peer)) \\
            -r $((32768 + RANDOM / 2)) ${HOST} | grep 'tot_recv_msgs=[1-9]' &
          calls+=($!)
        done
        for call in "\${calls[@]}"; do wait $call; done`),
  },
  {
    name: 'chrony',
    programs: 'chrony, with a pool whose servers change in each round',
    prepare: 'mkdir pool; echo 11.4.0.250 pool.time.example >pool/hosts',
    dnsmasq: ['hostsdir=/lab/pool'],
    internet: "chronyd -d -x -u root 'local stratum 2' allow 'cmdport 0'",
    services: {
      ntp: {
        image: 'chrony:4',
        script:
          "rm -f /run/chrony/*.pid; exec chronyd -d -x 'pool pool.time.example iburst minpoll 0 maxpoll 1 maxsources 1'",
      },
    },
    async use(stack, round) {
      const server = `11.4.0.${round + 1}`;
      await stack.internet.sh(`echo ${server} pool.time.example >/lab/pool/hosts`);
      const hasAnswered = `chronyc -c sources | grep -E ',${server},2,-?[0-9]+,[1-9]'`;
      await stack.sh('ntp', `until ${hasAnswered}; do chronyc refresh; sleep 2; done`);
    },
  },
  {
    name: 'vpn',
    programs: 'OpenVPN, to another server in each round, for a container in its network namespace',
    imitates: "gluetun's choice from a list of addresses",
    sites: ['vpn.provider.example'],
    internet: `${OPENVPN} --server 10.8.0.0 255.255.255.0 --topology subnet --dh none --multihome --duplicate-cn`,
    services: {
      tunnel: {
        image: 'gluetun:3',
        cap_add: ['NET_ADMIN'],
        devices: ['/dev/net/tun'],
        script: `
          ${waitFor('[ -e /server ]')}
          while :; do ${OPENVPN} --client --nobind --writepid /pid --remote "$(cat /server)" || sleep 1; done`,
      },
      app: { image: 'downloader:1', network_mode: 'service:tunnel', script: idle() },
    },
    async use(stack, round) {
      await stack.sh(
        'tunnel',
        `echo 11.5.${round}.1 >/server
         if old=$(cat /pid) && kill $old; then ${waitFor('[ ! -e /proc/$old ]')}; fi`,
      );
      await stack.sh(
        'app',
        waitFor('ip route get 10.8.0.1 | grep -q tun && curl -sSf -m 5 http://10.8.0.1/'),
      );
    },
  },
];
