# shellcheck shell=bash disable=SC2154 # scripts/fetch sets root, dir and work
# The recipes of scripts/fetch for package registries and for this repository. Each client verifies its checksums.

# from_conda PACKAGE=VERSION…: an environment from conda-forge, with its programs in bin.
from_conda() {
  has micromamba || refuse "micromamba is not installed; get it from https://mamba.readthedocs.io"
  micromamba create --yes --quiet --prefix "$dir" --channel conda-forge "$@" || refuse "micromamba could not get $*"
}

# from_go MODULE@VERSION…: programs in bin. An earlier row of the peer may have put Go itself there.
from_go() {
  local module
  PATH=$dir/bin:$PATH
  has go || refuse "Go is not installed; run scripts/setup --long"
  for module in "$@"; do CGO_ENABLED=0 GOBIN=$dir/bin go install "$module" || refuse "Go could not build $module"; done
}

# from_etcd VERSION: bin/etcd. `go install` refuses its module, so another one requires it. It needs a newer Go than
# Debian has, which an earlier row provides.
from_etcd() {
  local server=go.etcd.io/etcd/server/v3
  PATH=$dir/bin:$PATH
  has go || refuse "Go is not installed; run scripts/setup --long"
  cd "$work" || exit
  export CGO_ENABLED=0
  { go mod init peer && go get "$server@v$1" && go build -mod=mod -trimpath -ldflags '-s -w' -o "$dir/bin/etcd" "$server"; } ||
    refuse "Go could not build etcd $1"
}

# from_npm PACKAGE@VERSION…: packages in node_modules. Their installation scripts do not run.
from_npm() {
  need_node
  npm install --loglevel=error --no-audit --no-fund --ignore-scripts --prefix "$dir" "$@" || refuse "npm could not get $*"
}

# from_pypi PACKAGE==VERSION…: the files of wheels, without their dependencies.
from_pypi() {
  python3 -m pip install --quiet --no-deps --only-binary :all: --target "$dir" "$@" || refuse "pip could not get $*"
}

# from_maven GROUP:ARTIFACT:VERSION: the jars of an artifact and of its dependencies.
from_maven() {
  local group artifact version
  IFS=: read -r group artifact version <<<"$1"
  has mvn javac || refuse "Maven or a JDK is not installed; run scripts/setup --long"
  cat >"$work/pom.xml" <<POM
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>weir</groupId><artifactId>peer</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>$group</groupId><artifactId>$artifact</artifactId><version>$version</version></dependency>
  </dependencies>
</project>
POM
  mvn --batch-mode --quiet --strict-checksums --file "$work/pom.xml" -DoutputDirectory="$dir" \
    org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies || refuse "Maven could not get $1"
}

# from_git COMMIT: a built checkout of an earlier commit of this repository.
from_git() {
  git -C "$root" cat-file -e "$1^{commit}" || refuse "this repository has no commit $1; run git fetch --unshallow"
  git clone --quiet --no-checkout "$root" "$dir"
  need_node
  # The programs of releases up to 0.4.0 do not load if clang 18 or newer has compiled them.
  has clang-14 || PATH=$("$root/scripts/fetch" clang-14)/commands:$PATH
  cd "$dir" || exit
  git checkout --quiet --detach "$1"
  { npm ci --no-audit --no-fund --loglevel=error && scripts/build; } || refuse "commit $1 could not be built"
}
