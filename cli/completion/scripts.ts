/**
 * The completion scripts. Each passes the command line up to the cursor to `weir completion words` (complete.ts), so a
 * script that a user has saved also completes the commands of later releases. No script evaluates the answer.
 */

// Readline replaces only $2, the part of the word after a character such as = or :. The answer has whole words.
const bash = `# bash completion for weir: source <(weir completion bash)
_weir() {
  local kind word value
  COMPREPLY=()
  {
    IFS=$'\\t' read -r kind word
    while IFS=$'\\t' read -r value _; do COMPREPLY+=("\${value#"\${word%"$2"}"}"); done
  } < <("$(type -P -- "$1" || echo weir)" completion words <<<"\${COMP_LINE:0:COMP_POINT}" 2>/dev/null)
  if [[ $kind == files ]]; then compopt -o default 2>/dev/null; fi
  return 0
}
complete -F _weir weir
`;

// The last line calls the function if zsh has loaded this file from its fpath, and registers it after `source`.
const zsh = `#compdef weir
# zsh completion for weir: source <(weir completion zsh)
_weir() {
  local line tab=$'\\t'
  local -a lines described
  lines=("\${(@f)$(command weir completion words <<<"\${words[1,CURRENT-1]} $PREFIX" 2>/dev/null)}")
  if [[ $lines[1] == files* ]]; then
    compset -P '--[^=]#='
    _files
    return
  fi
  for line in "\${(@)lines[2,-1]}"; do described+=("\${\${line//:/\\\\:}/$tab/:}"); done
  _describe weir described
}
if [[ $funcstack[1] == _weir ]]; then _weir "$@"; else compdef _weir weir; fi
`;

const fish = `# fish completion for weir: weir completion fish | source
function __weir_complete
    set -l lines (commandline --current-process --cut-at-cursor | command weir completion words 2>/dev/null)
    if string match --quiet 'files*' -- "$lines[1]"
        __fish_complete_path (commandline --current-token --cut-at-cursor)
    else
        string join \\n -- $lines[2..]
    end
end
complete --command weir --erase
complete --command weir --no-files --arguments '(__weir_complete)'
`;

export const SCRIPTS = { bash, zsh, fish };
