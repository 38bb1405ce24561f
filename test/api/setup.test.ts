/** Tests what scripts/setup installs. No test changes this machine's packages. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';

const CHECKOUT = fileURLToPath(new URL('../../..', import.meta.url));
const WITH_APT = { skip: !existsSync('/etc/debian_version') && 'the test uses apt' };

/** A copy of the system without a network, whose apt knows only the packages that `offer NAME [FIELD]` makes. */
const SYSTEM = `
  mount -t tmpfs tmpfs "$PWD" && cd "$PWD"
  mkdir -p upper work repository scripts/build.d
  mount -t overlay overlay -o lowerdir=/usr,upperdir=upper,workdir=work /usr
  for name in busybox haproxy; do cp "$(PATH=$OWN_PATH command -v $name)" . && mv $name /usr/local/bin; done
  cp -r "$0"/scripts/{setup,lib} scripts
  for name in fetch build.d/fetch-node; do printf '#!/bin/sh\\necho %s has run >&2; exit 1' $name >scripts/$name; done
  chmod -R +x scripts
  for folder in /etc/apt /var/{lib/apt,lib/dpkg,cache,log} /run; do mount -t tmpfs tmpfs $folder; done
  mkdir -p /var/lib/dpkg/{info,updates} /var/{cache,log}/apt /etc/apt/{apt.conf,preferences}.d
  touch /var/lib/dpkg/status repository/Packages
  echo "deb [trusted=yes] file:$PWD/repository ./" >/etc/apt/sources.list
  offer() {
    mkdir -p -m 755 $1/DEBIAN
    printf '%s\\n' "Package: $1" 'Version: 1' 'Architecture: all' 'Maintainer: none' 'Description: none' "\${@:2}" >$1/DEBIAN/control
    dpkg-deb --build $1 repository/$1.deb >/dev/null
    deb=repository/$1.deb
    printf '%s\\n' "$(<$1/DEBIAN/control)" "Filename: $1.deb" "Size: $(wc -c <$deb)" \\
      "SHA256: $(sha256sum <$deb | head -c 64)" '' >>repository/Packages
  }
  have() { offer "$@" && dpkg --install repository/$1.deb >/dev/null; }
  lack() { for name in "$@"; do rm -f /usr/{,local/}{bin,sbin,lib{,exec}/docker/cli-plugins}/$name; done; }
  lack node npm`;

function inSystem(script: string): string {
  const cwd = temporaryFolder();
  const words = ['--mount', '--net', 'bash', '-ec', `exec 2>&1; ${SYSTEM}\n${script}`, CHECKOUT];
  const env = {
    PATH: '/usr/local/bin:/usr/sbin:/usr/bin',
    OWN_PATH: process.env['PATH'],
    SUDO_USER: 'nobody',
  };
  const { status, stdout } = spawnSync('unshare', words, { cwd, env, encoding: 'utf8' });
  assert.equal(status, 0, stdout);
  return stdout;
}

/** Returns what setup has printed, and the installed packages. Setup itself ends early, because there is no npm. */
function setUp(before: string, flag = ''): { output: string; installed: string[] } {
  const output = inSystem(`${before}; scripts/setup ${flag} || true; dpkg --get-selections`);
  return { output, installed: output.match(/^\S+(?=\t+install$)/gm) ?? [] };
}

test(
  'setup leaves out a package that would remove another one, says so, and installs the rest',
  WITH_APT,
  () => {
    const { output, installed } = setUp("have mine; offer kcat 'Conflicts: mine'; offer wrk; lack kcat wrk");
    assert.deepEqual(installed, ['mine', 'wrk']);
    assert.match(output, /kcat could not be installed: .*remove/);
  },
);

test("beside Docker's own packages, setup installs Docker's Compose instead of Debian's", WITH_APT, () => {
  const before = 'have docker-ce-cli; offer docker-compose; offer docker-compose-plugin; lack docker-compose';
  assert.deepEqual(setUp(before).installed, ['docker-ce-cli', 'docker-compose-plugin']);
});

test('setup installs Docker only if there is none, not even a stopped Desktop', WITH_APT, () => {
  const before = `offer docker.io; lack docker dockerd
    for folder in /opt /mnt /snap; do [ ! -d $folder ] || mount -t tmpfs tmpfs $folder; done`;
  assert.deepEqual(setUp(before, '--run').installed, ['docker.io']);
  assert.deepEqual(setUp(`${before}; mkdir /opt/docker-desktop`, '--run').installed, []);
});

test('setup only unpacks the programs whose packages would start a service', WITH_APT, () => {
  const names = ['haproxy', 'etcd', 'iperf3', 'keepalived', 'prometheus'];
  const before = `for name in ${names.join(' ')} etcd-server; do offer $name; lack $name; done`;
  const { output, installed } = setUp(before, '--long');
  assert.deepEqual(installed, []);
  for (const name of names) assert.match(output, new RegExp(`unpacking ${name} `));
});

test("setup uses the user's npm from nvm, and otherwise gets the system's", WITH_APT, () => {
  const nvm = `bin=.nvm/versions/node/v18.0.0/bin; mkdir -p $bin; ln -s /bin/false $bin/node; ln -s /bin/false $bin/npm
    sed "/^nobody:/s|:[^:]*\\(:[^:]*\\)$|:$PWD\\1|" /etc/passwd >passwd; mount --bind passwd /etc/passwd`;
  assert.match(setUp('offer npm', '--no-docker').output, /(unpacking|installing) npm/);
  assert.match(
    setUp(`offer npm; ${nvm}`, '--no-docker').output,
    /downloading Node.js.*\n.*fetch-node has run/,
  );
});
