import assert from 'node:assert/strict';
import test from 'node:test';
import { container } from '../container.test-support.ts';
import type { Container } from '../docker.ts';
import { proxyFindings } from './proxies.ts';

const ROUTER = { 'traefik.http.routers.web.rule': 'Host(`shop.example`)' };
const mount = (Source: string) => [{ Type: 'bind', Source, Destination: Source }];
const traefik = (source: string, ...Args: string[]): Container =>
  container('edge', { rest: { Path: '/traefik', Args, Mounts: mount(source) } });
const BLIND = traefik('/var/run/docker.sock', '--providers.docker.exposedByDefault=false');

function advice(labels: Record<string, string>, others = [BLIND], Env: string[] = []): string | undefined {
  const site = container('web', { labels });
  Object.assign(site.Config, { Env, ExposedPorts: { '3000/tcp': {} } });
  return /with the \w+ (.*?);/.exec(proxyFindings([site], [site, ...others])[0]?.remedy ?? '')?.[1];
}

test('a site whose proxy takes its port from Docker gets the label or variable that it lacks', () => {
  const label = 'traefik.http.services.web-shop.loadbalancer.server.port=3000';
  assert.equal(advice(ROUTER), label);
  assert.equal(advice(ROUTER, []), label);
  assert.equal(advice({}, [traefik('/run/docker.sock', '--providers.docker')]), label);
  assert.equal(advice({ 'traefik.tcp.routers.db.rule': 'HostSNI(`*`)' }), label.replace('http', 'tcp'));
  assert.equal(
    advice({ 'traefik.http.services.own.loadbalancer.server.scheme': 'https' }),
    label.replace('web-shop', 'own'),
  );
  assert.equal(advice({}, [], ['VIRTUAL_HOST=shop.example']), 'VIRTUAL_PORT=3000');
});

test("a site may move if it names its port, is not routed, or has a proxy that reads weir's socket", () => {
  const relay = container('relay', { rest: { Mounts: mount('/run/weir') } });
  const found = [
    advice({ ...ROUTER, 'traefik.http.services.web.loadBalancer.server.port': '3000' }),
    advice({ ...ROUTER, 'traefik.enable': 'false' }),
    advice({}),
    advice(ROUTER, [traefik('/run/weir')]),
    advice(ROUTER, [traefik('/certs', '--providers.docker.endpoint=tcp://relay:2375'), relay]),
    advice({}, [], ['VIRTUAL_HOST=shop.example', 'VIRTUAL_PORT=3000']),
  ];
  assert.deepEqual(found.filter(Boolean), []);
});
