title: a shell
command: [sh, -c, 'exec "$(command -v bash || echo sh)" "$@"', shell]
