/**
 * testcontainers.js IMAGE NETWORK: a program that uses Testcontainers, and prints what it got as JSON. It must run inside
 * a lab host, because Testcontainers falls back to /var/run/docker.sock.
 */
import { GenericContainer, Wait } from 'testcontainers';

const [image = '', network = ''] = process.argv.slice(2);
const container = await new GenericContainer(image)
  .withNetworkMode(network)
  .withCopyContentToContainer([{ content: 'copied', target: '/www/index.html' }])
  .withCommand(['sh', '-c', 'httpd -p 81 -h /www; echo listening; exec httpd -f -p 80 -h /www'])
  .withExposedPorts(80, { container: 81, host: 8181 })
  .withWaitStrategy(Wait.forAll([Wait.forLogMessage('listening'), Wait.forListeningPorts()]))
  .start();
const get = async (port) =>
  (await fetch(`http://${container.getHost()}:${container.getMappedPort(port)}`)).text();
const { stdout } = await container.exec(['echo', 'executed']);
const result = { random: await get(80), fixed: await get(81), port: container.getMappedPort(81), stdout };
await container.stop();
console.log(JSON.stringify(result));
