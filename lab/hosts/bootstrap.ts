/**
 * The shell script that sets a host up, runs the agent there, and cleans up however the agent ends. It is sent to
 * the standard input of `sh`, so the user's login shell need not understand it.
 */
import os from 'node:os';
import { shellWord } from '../../src/base/shell-word.js';
import type { HostEntry } from './hosts-file.js';
import { BOOT_ID, FILES, RUN_OWNER, RUN_PREFIX } from './run-directory.js';

/** The longest that a copy may take. It bounds the wait for a command that has vanished meanwhile. */
export const COPY_SECONDS = 1800;

/**
 * The script answers in lines that begin with `mark`, because login scripts may print anything:
 *
 *   failed WHY     at any time, as its last line
 *   send node      it wants an archive with Node.js: a line with the size, then the bytes
 *   send package   the same for the package and the user's modules
 *   ready          the agent's messages follow
 *
 * On standard error, `mark` ends the output of the login.
 */
export function bootstrapScript(host: HostEntry, root: string, mark: string, timeoutSeconds: number): string {
  const [ownNode, system] = [shellWord(process.execPath), `${os.type()} ${os.machine()}`];
  const major = process.version.split('.')[0]!;
  // The braces make the shell read all of it before it runs any. What follows on its input is data.
  return String.raw`{
say() { printf '\n%s %s\n' ${mark} "$*"; }
echo ${mark} >&2
fail() { say "failed $*"; exit 1; }
receive() {
  say "send $1"
  read -r size || exit 1
  timeout ${COPY_SECONDS} head -c "$size" | tar -xzof - --warning=no-timestamp -C "$run/${FILES}" ||
    fail "the $1 could not be copied to $run"
}

[ "$(uname -sm)" = '${system}' ] || fail "it is $(uname -sm), and this machine's programs are for ${system}"
missing=
for program in tar gzip head timeout mktemp; do command -v $program >/dev/null || missing="$missing $program"; done
[ -z "$missing" ] || fail "it lacks the programs$missing"
node=${host.node === undefined ? '' : shellWord(host.node)}
if [ -n "$node" ]; then
  version=$("$node" --version </dev/null) || fail "its \"node\", $node, cannot be run"
  case $version in ${major}.*) ;; *) fail "its \"node\" is $version, and this installation is for ${major}";; esac
else
  for one in ${ownNode} node; do
    [ "$("$one" --version 2>/dev/null </dev/null)" = ${process.version} ] && node=$one && break
  done
fi
scratch=${host.scratch === undefined ? '${TMPDIR:-/tmp}' : shellWord(host.scratch.replace(/^~(?=\/|$)/, '.'))}
real=$(CDPATH= cd -- "$scratch" 2>/dev/null && pwd -P) || fail "its scratch directory $scratch does not exist"
umask 022
run=$(mktemp -d "$real/${RUN_PREFIX}XXXXXX" 2>/dev/null) || fail "its scratch directory $scratch is not writable"
trap 'rm -rf "$run"' EXIT
trap 'exit 1' HUP INT TERM PIPE
# For root, PostgreSQL runs under another account.
[ "$(id -u)" != 0 ] || chmod 711 "$run"
echo "$$ $(uname -n) $(cat ${BOOT_ID})" >"$run/${RUN_OWNER}" && mkdir "$run/${FILES}" || fail "its scratch directory $scratch is full"

if [ -z "$node" ]; then
  receive node
  node=$run/${FILES}${ownNode}
  "$node" --version >/dev/null </dev/null ||
    fail "it has no Node.js ${process.version}, and this machine's does not run there: install ${major}, and name it as \"node\""
fi
receive package

aurora() { "$node" "$run/${FILES}"${shellWord(root)}/bin/run.js lab agent "$@"; }
trap : HUP INT TERM PIPE
say ready
aurora relay "$run" --timeout ${timeoutSeconds}
aurora clean "$run" </dev/null && rm -rf "$run"
exit
}
`;
}
