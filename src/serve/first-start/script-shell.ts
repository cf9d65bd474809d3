/**
 * The one bash that runs all .sh scripts of a first start. As in PostgreSQL's image, what a sourced script does to it
 * holds for the later ones: variables, functions, options and the working directory.
 */
import type { Duplex } from 'node:stream';
import { shellWord } from '../../base/shell-word.js';
import type { Say } from '../output.js';
import type { ScratchServer } from './scratch-server.js';

export const PSQL_OPTIONS = ['-v', 'ON_ERROR_STOP=1', '--no-password', '--no-psqlrc'];

/** The functions of that image's entry point that scripts are known to call. */
const functions = (socketDir: string): string => `
docker_process_sql() {
  PGHOST=${shellWord(socketDir)} PGHOSTADDR= PGUSER=$POSTGRES_USER PGDATABASE=$POSTGRES_DB psql ${PSQL_OPTIONS.join(' ')} "$@"
}
psql=(docker_process_sql)
docker_process_init_files() {
  local f
  local -A aurora_unpack=([gz]=gzip [xz]=xz [zst]=zstd)
  for f in "$@"; do
    if [[ $f =~ \\.sql\\.(gz|xz|zst)$ ]]; then "\${aurora_unpack[\${f##*.}]}" -dc "$f" | docker_process_sql
    elif [[ $f = *.sql ]]; then docker_process_sql -f "$f"
    elif [[ $f != *.sh ]]; then echo "warning: $f is not run"
    elif [[ -x $f ]]; then "$f"
    else . "$f"
    fi
  done
}
file_env() {
  set -- "$1" "$1_FILE" "\${2-}"
  if [[ -z \${!2-} ]]; then printf -v "$1" %s "\${!1:-$3}"
  elif [[ -z \${!1-} && -r \${!2} ]]; then printf -v "$1" %s "$(cat "\${!2}")"
  else echo "$2 must name a readable file, and $1 must be empty beside it" >&2; exit 1
  fi
  export "$1"; unset "$2"
}
docker_temp_server_stop() { pg_ctl stop -w -m fast; }
docker_temp_server_start() { pg_ctl restart -w; }`;

/**
 * Runs the commands that arrive on descriptor 3, and answers each with its directory and variables. Descriptor 4 closes
 * however we die, and then all that the scripts have started is ended. Both numbers are freed for the scripts.
 */
const LOOP = `
( (read -r _ <&4 || :; kill -KILL 0) >/dev/null 2>&1 & )
exec {aurora_channel}<&3 3<&- 4<&-
aurora_run() {
  while IFS= read -r -d '' -u "$aurora_channel" aurora_command; do
    for _ in once; do eval "$aurora_command"; done
    { printf '%s\\0' "$PWD"; command -p env -0; printf '\\0'; } >&"$aurora_channel"
  done
}
aurora_run`;

export class ScriptShell {
  /** As the scripts so far have left it, like `env`. */
  cwd = '/';
  private bash: { readonly channel: Duplex; readonly ended: Promise<string | null> } | null = null;
  private say: Say = () => undefined;
  private readonly closing = new AbortController();

  constructor(
    private readonly server: ScratchServer,
    public env: NodeJS.ProcessEnv,
    private readonly stop: AbortSignal,
  ) {}

  /** Returns why the command has failed; null if it has not. Throws the reason of `stop`. */
  async run(command: string, say: Say): Promise<string | null> {
    this.stop.throwIfAborted();
    this.say = say;
    const { channel, ended } = (this.bash ??= this.start());
    channel.write(`${command}\0`);
    const result = await Promise.race([answerOf(channel), ended]);
    if (Array.isArray(result)) {
      this.cwd = result.shift()!;
      this.env = Object.fromEntries(result.map((entry) => entry.split(/=(.*)/s, 2) as [string, string]));
      return null;
    }
    this.bash = null;
    if (result === null)
      say(
        "warning: it has ended the shell that sourced it. The other scripts run; PostgreSQL's image would stop here",
      );
    return result;
  }

  /** Ends it, and all that the scripts have left running. */
  async close(): Promise<void> {
    this.closing.abort();
    await Promise.allSettled([this.bash?.ended]); // run() has reported each script's result
  }

  private start(): NonNullable<ScriptShell['bash']> {
    const { server, env, cwd } = this;
    const args = ['--norc', '-Eeo', 'pipefail', '-c', functions(server.directory.scratch) + LOOP];
    const stop = AbortSignal.any([this.stop, this.closing.signal]);
    const { child, ended } = server.start('bash', args, {
      env,
      cwd,
      stop,
      isAsServer: true,
      morePipes: 2,
      say: (line) => this.say(line),
    });
    const pipes = child.stdio.slice(3) as Duplex[];
    for (const pipe of pipes) pipe.on('error', () => undefined); // `ended` says why
    return { channel: pipes[0]!.setEncoding('utf8'), ended };
  }
}

function answerOf(channel: Duplex): Promise<string[]> {
  return new Promise((resolve) => {
    let text = '';
    channel.on('data', function collect(more: string) {
      if (!(text += more).endsWith('\0\0')) return;
      channel.off('data', collect);
      resolve(text.slice(0, -2).split('\0'));
    });
  });
}
