# scripts/package defines weir_version, and weir_files: a folder with the finished files.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
%global _buildhost reproducible
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global source_date_epoch_from_changelog 0
# Every rpm reads gzip.
%global _binary_payload w6.gzdio

Name: weir
Version: %{weir_version}
Release: 1
Summary: Identity-based networking and security for Docker
License: Apache-2.0 AND MIT AND GPL-2.0-only AND GPL-2.0-or-later AND LGPL-2.1-or-later AND GPL-3.0-or-later WITH GCC-exception-3.1
# The libraries in /opt/weir/lib are only for weir, which needs no others.
AutoReqProv: no

%description
weir is a network driver and an IPAM driver for Docker, and a network plugin
for containerd, Nomad and Podman. It enforces policy on container labels with
eBPF, from a container's first packet on, and reports source, destination,
port and reason of every dropped packet.

This package contains the agent, the weir command and all programs that they
run. /opt/weir/LICENSES has the licence of each. The sources of those from
Debian are in weir-%{weir_version}-sources.tar, beside this package.

%install
cp -a %{weir_files}/. %{buildroot}

%pre
if [ -e /opt/weir/created ]; then
  echo "weir: it is installed from the archive. First run: WEIR_FORCE_REMOVAL=1 /opt/weir/uninstall --keep-state" >&2
  exit 1
fi

%post
# Upgrades keep the administrator's choice.
if [ "$1" = 1 ]; then /opt/weir/service enable || :; fi

%posttrans
# Only now the files of the former version are gone.
/opt/weir/service restart || :

%preun
if [ "$1" = 0 ]; then /opt/weir/service remove; fi

%postun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then systemctl daemon-reload || :; fi

%files
%defattr(-, root, root, -)
/opt/weir
/usr/bin/weir
/usr/lib/systemd/system/weir*
/usr/lib/systemd/system-generators/weir
%dir /etc/weir
%config(noreplace) /etc/weir/weir.yaml
%doc /usr/share/doc/weir
%doc /usr/share/man/man1/weir.1.gz
/usr/share/bash-completion/completions/weir
/usr/share/weir
# For other programs, which need not be installed. So this package owns their folders too.
%dir /etc/fail2ban
%dir /etc/fail2ban/action.d
%config(noreplace) /etc/fail2ban/action.d/weir.conf
/usr/lib/firewalld
/usr/share/fish
/usr/share/zsh
/usr/libexec/netavark
/usr/share/containers
