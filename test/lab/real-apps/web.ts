/** Web servers, with their databases and upstream sites. */
import { file, forRounds, HOST, POSTGRES, SMALL_SITE, visitor, type Workload } from './workload.ts';

/** Returns a command with which a client on the internet asks a published port. */
const visit = (round: number, port: number, path = '/'): string =>
  `curl -sSf -m 20 --interface ${visitor(round)} 'http://${HOST}:${port}${path}'`;

const NGINX = `
  daemon off; error_log stderr; events {}
  http { server {
    proxy_set_header Host www.shop.example;
    proxy_connect_timeout 10s;
    location /images/ { proxy_pass http://origin.hoster.example/; }
    location /api/ { proxy_pass https://api.hoster.example/; proxy_ssl_server_name on; proxy_ssl_name www.shop.example; }
  } }`;

const HAPROXY = `
  resolvers docker
    parse-resolv-conf
  defaults
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
  listen site
    bind :80
    balance roundrobin
    server-template app 2 app:80 check resolvers docker init-addr none`;

const DJANGO = `
  from django.conf import settings
  from django.core.cache import cache
  from django.core.wsgi import get_wsgi_application
  from django.db import connection
  from django.http import HttpResponse
  from django.urls import path

  settings.configure(
      ROOT_URLCONF=__name__, ALLOWED_HOSTS=['*'], SECRET_KEY='test',
      DATABASES={'default': {'ENGINE': 'django.db.backends.postgresql', 'HOST': 'db', 'NAME': 'postgres',
                             'USER': 'postgres', 'CONN_MAX_AGE': None, 'CONN_HEALTH_CHECKS': True}},
      CACHES={'default': {'BACKEND': 'django.core.cache.backends.redis.RedisCache', 'LOCATION': 'redis://cache'}})

  def order(request, number):
      with connection.cursor() as cursor:
          cursor.execute('select %s', [number])
          cache.set(number, cursor.fetchone()[0])
      return HttpResponse(f'order {cache.get(number)}')

  urlpatterns = [path('<int:number>', order)]
  application = get_wsgi_application()`;

const PHP = `
  <?php
  $db = new mysqli('p:db', 'root');
  echo 'page ', $db->execute_query('select ?', [$_GET['page']])->fetch_column();`;

const PREVIEWER = `
  import http.server, re, ssl, urllib.request

  context = ssl.create_default_context()

  class Preview(http.server.BaseHTTPRequestHandler):
      def do_GET(self):
          page = urllib.request.urlopen(self.path.removeprefix('/?url='), timeout=10, context=context).read()
          self.send_response(200)
          self.end_headers()
          self.wfile.write(re.search(b'<title>(.*)</title>', page)[1])

  http.server.ThreadingHTTPServer(('', 80), Preview).serve_forever()`;

const links = (round: number): string[] =>
  Array.from({ length: 12 }, (_, at) => `www.site${round}x${at}.example`);

export const WEB: Workload[] = [
  {
    name: 'nginx',
    programs: 'nginx, with proxy_pass and its own Host and SNI',
    sites: ['origin.hoster.example', 'api.hoster.example'],
    services: {
      proxy: {
        image: 'nginx:1.26',
        ports: ['8001:80'],
        script: `${file('/etc/nginx/nginx.conf', NGINX)}\nexec nginx`,
      },
    },
    use: (stack, round) =>
      stack.internet.sh(
        `${visit(round, 8001, `/images/?${round}`)}; ${visit(round, 8001, `/api/?${round}`)}`,
      ),
  },
  {
    name: 'haproxy',
    programs: 'HAProxy, which finds and checks two replicas',
    services: {
      proxy: {
        image: 'haproxy:3.0',
        ports: ['8002:80'],
        script: `${file('/cfg', HAPROXY)}\nexec haproxy -f /cfg`,
      },
      app: { image: 'site:1', deploy: { replicas: 2 }, script: SMALL_SITE },
    },
    use: (stack, round) => stack.internet.sh(`${visit(round, 8002)}; ${visit(round, 8002)}`),
  },
  {
    name: 'django',
    programs: 'Django in gunicorn, with lasting connections to PostgreSQL and Redis',
    services: {
      db: POSTGRES,
      cache: { image: 'redis:8', script: 'exec redis-server --protected-mode no' },
      web: {
        image: 'shop:1',
        ports: ['8003:80'],
        depends_on: ['db', 'cache'],
        script: `${file('/shop.py', DJANGO)}\nexec gunicorn -b :80 -t 120 shop`,
      },
    },
    use: (stack, round) => stack.internet.sh(`${visit(round, 8003, `/${round}`)} | grep 'order ${round}'`),
  },
  {
    name: 'php',
    programs: 'PHP with MariaDB',
    services: {
      db: {
        image: 'mariadb:11',
        script: `
          mkdir -p /data /run/mysqld
          exec mariadbd --no-defaults --user=root --datadir=/data --skip-grant-tables --innodb-log-file-size=4M`,
      },
      web: {
        image: 'php:8',
        ports: ['8004:80'],
        script: `${file('/srv/index.php', PHP)}\nexec php -S 0.0.0.0:80 -t /srv`,
      },
    },
    use: (stack, round) =>
      stack.internet.sh(`${visit(round, 8004, `/?page=${round}`)} | grep 'page ${round}'`),
  },
  {
    name: 'previewer',
    programs: "Python's urllib, for twelve new links in each round",
    imitates: 'the link previewer of a chat server',
    sites: forRounds(links),
    services: {
      app: {
        image: 'chat:1',
        ports: ['8005:80'],
        script: `${file('/app.py', PREVIEWER)}\nexec python3 /app.py`,
      },
    },
    use: (stack, round) =>
      stack.internet.sh(
        links(round)
          .map((site, at) => visit(round, 8005, `/?url=${at % 4 === 0 ? 'http' : 'https'}://${site}/`))
          .join('\n'),
      ),
  },
];
