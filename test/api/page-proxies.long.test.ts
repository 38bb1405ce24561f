/** The permanent page behind real nginx and Traefik, with TLS and a path prefix that they strip or keep. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { reservePort } from '../../base/core/port.test-support.ts';
import { eventually, until } from '../../base/core/wait.test-support.ts';
import { debianProgram } from '../lab/debian-program.ts';
import { peer } from '../support/peers.ts';
import { ADMIN, ask, cookieOf, open, PageHost } from './page-host.ts';

const [NAME, CLIENT] = ['weir.example', '127.0.0.9'];

/** Writes the configuration of a proxy into the host's folder, and returns its command line. */
type Proxy = (host: PageHost, port: number, strips: boolean) => string[];

const nginx: Proxy = ({ folder, url }, port, strips) => {
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (kind) => `${kind}_temp_path ${folder}/${kind};`,
  );
  writeFileSync(
    join(folder, 'nginx.conf'),
    `daemon off; master_process off; user root; pid ${folder}/nginx.pid; events {}
    http {
      access_log off; ${temporary.join(' ')}
      server {
        listen 127.0.0.1:${port} ssl; ssl_certificate ${folder}/cert.pem; ssl_certificate_key ${folder}/key.pem;
        location /weir/ {
          proxy_pass ${strips ? url : url.slice(0, -1)};
          proxy_set_header Host $host;
          proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
        }
      }
    }`,
  );
  return debianProgram('nginx', '-e', 'stderr', '-c', join(folder, 'nginx.conf'));
};

const traefik: Proxy = ({ folder, url }, port, strips) => {
  const rule = `Host(\`${NAME}\`) && PathPrefix(\`/weir\`)`;
  const configuration = {
    http: {
      routers: { weir: { rule, service: 'weir', tls: {}, ...(strips && { middlewares: ['strip'] }) } },
      middlewares: { strip: { stripPrefix: { prefixes: ['/weir'] } } },
      services: { weir: { loadBalancer: { servers: [{ url }] } } },
    },
    tls: { certificates: [{ certFile: `${folder}/cert.pem`, keyFile: `${folder}/key.pem` }] },
  };
  writeFileSync(join(folder, 'routes.yaml'), JSON.stringify(configuration));
  return [
    join(peer('traefik'), 'bin/traefik'),
    `--providers.file.filename=${folder}/routes.yaml`,
    `--entrypoints.web.address=127.0.0.1:${port}`,
    '--global.checknewversion=false',
  ];
};

/** Writes a self-signed certificate and its key, and returns the certificate. */
function writeCertificate(folder: string): Buffer {
  const words = `req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=${NAME} -addext subjectAltName=DNS:${NAME}`;
  execFileSync('openssl', words.split(' '), { cwd: folder, stdio: 'ignore' });
  return readFileSync(join(folder, 'cert.pem'));
}

for (const [name, proxy] of Object.entries({ nginx, traefik }))
  for (const strips of [false, true])
    test(`behind ${name}, which ${strips ? 'strips' : 'keeps'} the prefix, a login and a change work, and a flow arrives live`, async (context) => {
      await using host = new PageHost();
      const port = await reservePort();
      const [origin, url] = [`https://${NAME}:${port}`, `https://127.0.0.1:${port}/weir`];
      await host.start({ pageUrl: `${origin}/weir/`, pageProxies: ['127.0.0.1'] });
      await host.weir('ui password', ADMIN);
      const browser = {
        ca: writeCertificate(host.folder),
        servername: NAME,
        localAddress: CLIENT,
        headers: { host: `${NAME}:${port}`, origin, 'x-forwarded-for': '192.0.2.9' },
      };
      const [program, ...words] = proxy(host, port, strips);
      const child = spawn(program!, words, { stdio: ['ignore', 'ignore', 'inherit'] });
      context.after(() => child.kill('SIGKILL'));
      await eventually(async () => assert.equal((await ask(`${url}/app.js`, browser)).status, 200));
      const bare = await ask(url, browser);
      assert.match(bare.headers.location ?? bare.text, /\/weir\/$|<base href="\/weir\/"/);

      const visitor = {
        ...browser,
        cookie: cookieOf(await ask(`${url}/login`, { ...browser, body: { password: ADMIN } })),
      };
      assert.equal((await ask(`${url}/v1/cuts`, { ...visitor, body: { containers: ['web'] } })).status, 200);
      assert.equal(host.audited.at(-1)?.['client'], CLIENT);

      const opening = open(`${url}/v1/flows`, visitor);
      await until('the agent streams', () => host.streams.length === 1);
      host.streams[0]!.write('{"type":"lost","count":1}\n');
      const stream = await opening;
      let received = '';
      stream.on('data', (chunk) => (received += String(chunk)));
      await until('the record arrives while the stream is open', () => received.includes('"lost"'));
      await Promise.all([once(stream, 'end'), host.weir('ui logout --all')]);
      assert.equal(await text(await open(`${url}/session`, visitor)), '{"role":null,"hasLogin":true}');
    });
