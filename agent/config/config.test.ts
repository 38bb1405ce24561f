import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeError, WeirError } from '../../base/core/index.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { loadConfig, type Loaded } from './config.ts';
import { type AgentConfig, settingFlag, SETTINGS, TOPICS } from './settings.ts';

interface Given {
  argv?: string[];
  env?: Record<string, string>;
  files?: Record<string, string>;
}

function load({ argv = [], env = {}, files = {} }: Given): Loaded {
  const readFile = (path: string): string => {
    const text = files[path];
    if (text === undefined)
      throw Object.assign(new Error(`ENOENT: no such file or directory, open '${path}'`), { code: 'ENOENT' });
    return text;
  };
  const loaded = loadConfig(argv, { env, readFile });
  assert.ok('config' in loaded);
  return loaded;
}

const FILE = '/etc/weir/weir.yaml';

test('has the documented defaults', () => {
  const { nodeName, ...config } = load({}).config;
  assert.notEqual(nodeName, '');
  assert.deepEqual(config, {
    clusterCidr: '10.210.0.0/16',
    clusterCidr6: 'fdff:5d26:b06c::/48',
    nodePrefixLength: 24,
    bridges: 'manual',
    notifyFile: undefined,
    notifyWait: 60,
    pageListen: undefined,
    pageUrl: undefined,
    pageProxies: [],
    nodeLabels: [],
    nodeAddress: undefined,
    meshAddress: undefined,
    uplink: undefined,
    kvstore: 'embedded',
    etcd: [],
    etcdCertificates: undefined,
    clusterName: 'default',
    join: [],
    allowUnencrypted: 'false',
    noMdns: 'false',
    routing: 'vxlan',
    tunnel: 'auto',
    hostRouting: 'auto',
    nativeCidr: [],
    floatingHook: undefined,
    masqueradePorts: { first: 1024, last: 32_767 },
    localSegments: 'on',
    bpfMapSize: {},
    stateDir: '/var/lib/weir',
    runDir: '/run/weir',
    pluginSocket: '/run/docker/plugins/weir.sock',
    dockerSocket: '/var/run/docker.sock',
    dockerApiProxy: 'on',
    bpffs: '/sys/fs/bpf',
    scope: 'local',
    policyMode: 'default',
    proxyEngine: 'haproxy',
    proxyThreads: 'auto',
    envoyPath: undefined,
    requestValues: 'hide',
    metricsListen: undefined,
    hubbleListen: undefined,
    hubbleTlsCert: undefined,
    hubbleTlsKey: undefined,
    hubbleTlsClientCa: undefined,
    upstreamCa: undefined,
    upstreamProxy: undefined,
    upstreamProxyCredentials: undefined,
    upstreamProxyExceptions: { domains: [], cidrs: [] },
    upstreamProxyRange: '198.18.0.0/16',
    crowdsecUrl: undefined,
    crowdsecKeyFile: undefined,
    xdp: 'off',
    flowFile: undefined,
    flowFileSize: 100,
    historyDays: 30,
    historySize: 100,
    flowFileFilter: '',
    policyLabels: 'on',
    presetDir: '/etc/weir/presets',
    cloudMetadata: 'deny',
    policyDenyResponse: 'none',
    policyAuditMode: 'disable',
    labels: '',
    labelPrefixFile: undefined,
    imageLabels: 'count',
    logLevel: 'info',
    logFormat: 'text',
  });
});

test('a flag overrides the environment, the environment the file, and the file the default', () => {
  const files = {
    [FILE]: 'log-level: debug\nuplink: eth1\nstate-dir: /a\nnative-cidr: [10.0.0.0/8, 172.16.0.0/12]\n',
  };
  const { config, settings } = load({
    argv: ['--log-level', 'error'],
    env: { WEIR_LOG_LEVEL: 'warn', WEIR_UPLINK: 'eth2' },
    files,
  });
  assert.equal(config.logLevel, 'error');
  assert.equal(config.uplink, 'eth2');
  assert.equal(config.stateDir, '/a');
  assert.deepEqual(config.nativeCidr, ['10.0.0.0/8', '172.16.0.0/12']);
  const sources = Object.fromEntries(settings.map(({ name, source }) => [name, source]));
  assert.deepEqual(
    [sources['log-level'], sources['uplink'], sources['state-dir'], sources['bpffs']],
    ['flag', 'env', 'file', 'default'],
  );
});

test('reads the configuration file from another path, which must exist', () => {
  const files = { '/w.yaml': 'uplink: eth7' };
  assert.equal(load({ argv: ['--config', '/w.yaml'], files }).config.uplink, 'eth7');
  assert.equal(load({ env: { WEIR_CONFIG: '/w.yaml' }, files }).config.uplink, 'eth7');
  assert.throws(() => load({ argv: ['--config', '/x.yaml'] }), {
    code: 'CONFIG_INVALID',
    message: 'read /x.yaml',
  });
});

test('ignores an empty file and an empty variable', () => {
  assert.equal(load({ files: { [FILE]: '# nothing\n' }, env: { WEIR_UPLINK: '' } }).config.uplink, undefined);
});

test('combines the label filter of the prefix file with that of --labels', () => {
  const file =
    '{"version":1,"valid-prefixes":[{"prefix":"team","source":"container"},{"prefix":"build","invert":true}]}';
  const argv = ['--labels', 'app', '--label-prefix-file', '/l.json'];
  assert.equal(load({ argv, files: { '/l.json': file } }).config.labels, 'container:team !build app');
});

const fromFile = (text: string): Given => ({ files: { [FILE]: text } });

for (const { name, given, says } of [
  {
    name: 'unknown flag',
    given: { argv: ['--cluster-cdir', 'x'] },
    says: /^unknown option '--cluster-cdir'/,
  },
  {
    name: 'flag without value',
    given: { argv: ['--uplink'] },
    says: /^option '--uplink <device>' argument missing/,
  },
  { name: 'positional argument', given: { argv: ['start'] }, says: /^too many arguments/ },
  {
    name: 'unknown key',
    given: fromFile('log-level: info\n\nlog-levle: debug\n'),
    says: /^\/etc\/weir\/weir.yaml:3: unknown key "log-levle"/,
  },
  {
    name: 'key given twice',
    given: fromFile('uplink: a\nuplink: b\n'),
    says: /^\/etc\/weir\/weir.yaml:2: Map keys must be unique/,
  },
  { name: 'broken YAML', given: fromFile('a: [1\n'), says: /^\/etc\/weir\/weir.yaml:\d: / },
  { name: 'not a mapping', given: fromFile('- a\n'), says: /^\/etc\/weir\/weir.yaml:1: is not a mapping/ },
  {
    name: 'nested value',
    given: fromFile('uplink: {a: b}\n'),
    says: /^\/etc\/weir\/weir.yaml:1: uplink must be a value/,
  },
  {
    name: 'no value',
    given: fromFile('uplink:\n'),
    says: /^\/etc\/weir\/weir.yaml:1: uplink must be a value/,
  },
  {
    name: 'invalid value in the file',
    given: fromFile('\nlog-level: loud\n'),
    says: /^\/etc\/weir\/weir.yaml:2: log-level: "loud" is not one of debug, info/,
  },
  {
    name: 'invalid value of a variable',
    given: { env: { WEIR_POLICY_MODE: 'on' } },
    says: /^WEIR_POLICY_MODE: "on" is not one of/,
  },
  {
    name: 'prefix with host bits',
    given: { argv: ['--cluster-cidr', '10.1.2.3/16'] },
    says: /^--cluster-cidr: .*host bits set \(write 10.1.0.0\/16\)$/,
  },
  {
    name: 'IPv6 prefix for an IPv4 setting',
    given: { argv: ['--cluster-cidr', 'fd00::/48'] },
    says: /^--cluster-cidr: .*not an IPv4 prefix/,
  },
  {
    name: 'subnet length too short',
    given: { argv: ['--node-prefix-length', '12'] },
    says: /^--node-prefix-length: \/12 is larger than/,
  },
  {
    name: 'not a number',
    given: { argv: ['--node-prefix-length', '0x18'] },
    says: /^--node-prefix-length: "0x18" is not a number from 8 to 30/,
  },
  {
    name: 'invalid node name',
    given: { argv: ['--node-name', 'a b'] },
    says: /^--node-name: "a b" is not a node name/,
  },
  {
    name: 'invalid node label',
    given: { argv: ['--node-labels', 'role=edge zone=a'] },
    says: /^--node-labels: "role=edge zone=a" is not a label/,
  },
  {
    name: 'invalid address',
    given: { argv: ['--node-address', '10.1'] },
    says: /^--node-address: "10.1" is not an IP address/,
  },
  {
    name: 'invalid device name',
    given: { argv: ['--uplink', 'a/b'] },
    says: /^--uplink: "a\/b" is not the name of a network device/,
  },
  {
    name: 'map without a configurable size',
    given: { argv: ['--bpf-map-size', 'ct=1024,events=4096'] },
    says: /^--bpf-map-size: "events" is not a map with a configurable size \(ct, nat, /,
  },
  {
    name: 'map size below the minimum',
    given: { argv: ['--bpf-map-size', 'ct=5'] },
    says: /^--bpf-map-size: "5" is not a number from 256 to /,
  },
  {
    name: 'invalid port range',
    given: { argv: ['--masquerade-ports', '65535-61000'] },
    says: /^--masquerade-ports: .*not a port range/,
  },
  {
    name: 'relative path',
    given: { argv: ['--state-dir', 'state'] },
    says: /^--state-dir: "state" is not an absolute path/,
  },
  {
    name: 'socket path too long',
    given: { argv: ['--run-dir', `/${'x'.repeat(100)}`] },
    says: /^--run-dir: .*too long for a socket/,
  },
  {
    name: 'invalid label filter',
    given: { argv: ['--labels', '!'] },
    says: /^--labels: label filter entry "!"/,
  },
  {
    name: 'missing prefix file',
    given: { argv: ['--label-prefix-file', '/l'] },
    says: /^--label-prefix-file: read \/l: ENOENT/,
  },
  {
    name: 'prefix file of another version',
    given: { argv: ['--label-prefix-file', '/l'], files: { '/l': '{"version":2}' } },
    says: /^--label-prefix-file: \/l: version must be 1/,
  },
  {
    name: 'prefix file with an item without prefix',
    given: {
      argv: ['--label-prefix-file', '/l'],
      files: { '/l': '{"version":1,"valid-prefixes":[{"prefix":"a"},7]}' },
    },
    says: /^--label-prefix-file: \/l: valid-prefixes\[1\]: has no prefix/,
  },
]) {
  test(`reports the place and the reason in one line: ${name}`, () => {
    assert.throws(
      () => load(given),
      (error: unknown) => {
        assert.ok(error instanceof WeirError);
        const line = describeError(error);
        assert.match(line, says);
        assert.match(line, /^.+$/);
        return true;
      },
    );
  });
}

test('help lists all settings', () => {
  const loaded = loadConfig(['--uplink', 'eth0', '--help']);
  assert.ok('help' in loaded);
  for (const name of Object.keys(SETTINGS))
    assert.match(loaded.help, new RegExp(`--${settingFlag(name)} [<[]`));
});

test('returns a configuration or a one-line error for any arguments and any file', async () => {
  const flag = fc.constantFrom(...Object.keys(SETTINGS).map((name) => settingFlag(name)));
  const given = fc.record({
    argv: fc.array(
      fc.oneof(
        flag.map((name) => `--${name}`),
        fc.string(),
      ),
      { maxLength: 6 },
    ),
    file: fc.oneof(
      fc.string(),
      fc.tuple(flag, fc.string()).map(([key, value]) => `${key}: ${value}`),
    ),
  });
  let config: AgentConfig | undefined;
  await fc.assert(
    fc.property(given, ({ argv, file }) => {
      try {
        const loaded = loadConfig(argv, { env: {}, readFile: () => file });
        if ('config' in loaded) config = loaded.config;
      } catch (error) {
        assert.ok(error instanceof WeirError, String(error));
        assert.match(describeError(error), /^.+$/su);
      }
    }),
    { numRuns: 500, examples: [[{ argv: [], file: '' }]] },
  );
  assert.equal(typeof config?.clusterCidr, 'string');
});

test('--no-mdns needs no value, and --join takes names and addresses', () => {
  const { noMdns, join } = load({ argv: ['--no-mdns', '--join', 'host1, 192.0.2.7:99,fd00::7'] }).config;
  assert.deepEqual([noMdns, join], ['true', ['host1', '192.0.2.7:99', '[fd00::7]']]);
  assert.throws(() => load({ argv: ['--join', 'https://host1'] }), /is not a host/);
});

test('each setting is in one section of the reference', () => {
  assert.deepEqual(
    Object.values(TOPICS).flatMap((settings) => Object.keys(settings)),
    Object.keys(SETTINGS),
  );
});
