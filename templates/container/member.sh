#!/bin/sh
# One host of a cluster, in a container: creates or joins the cluster at its first start, and later starts its
# storage node and a compute. A gateway runs in the foreground. SIGTERM stops all cleanly. A storage node or gateway that
# dies is restarted in place. When a daemon stays down the container ends, so that its platform starts it again.
#
#   MEMBER_NAME      name of this container
#   MEMBER_HOST      name that the others reach it at (default: MEMBER_NAME)
#   MEMBER_FIRST     name of the one that makes the cluster
#   MEMBER_PASSWORD  file with the password of its superuser, postgres
#   MEMBER_TOKENS    directory of join tokens: a file named after each host, with what "aurora token create"
#                    prints. Such files mean that a cluster exists: the first host joins it, too, if it has lost its volume
#   MEMBER_INVITES   names that the first one writes such files for; without it the operator provides them
#   MEMBER_DIR       directory on a volume (default: /data)
#   MEMBER_CACHE     directory for the compute, which may be lost (default: on the volume)
#   MEMBER_LISTEN    address to listen on (default: all)
set -eu
dir=${MEMBER_DIR:-/data}/cluster
host=${MEMBER_HOST:-$MEMBER_NAME}
listen=${MEMBER_LISTEN:-0.0.0.0}
export AURORA_HOME="$dir"

make_cluster() {
  aurora initdb -U postgres --pwfile "$MEMBER_PASSWORD" --auth-host scram-sha-256 --listen "$listen" --advertise "$host" --tls --no-instructions
  start
  # Clients come in from any network, with a password; the volume keeps the rule for all computes.
  echo 'host all all all scram-sha-256' >> "$(aurora psql -AtXc 'show data_directory' postgres)/pg_hba.conf"
  aurora reload
}

# Invites one host after the other: the members of a cluster change one at a time.
invite() {
  for name in ${MEMBER_INVITES:-}; do
    [ ! -e "$MEMBER_TOKENS/$name.joined" ] || continue
    aurora token create --name "$name" --ttl 86400 > "$MEMBER_TOKENS/.new"
    mv "$MEMBER_TOKENS/.new" "$MEMBER_TOKENS/$name"
    until [ -e "$MEMBER_TOKENS/$name.joined" ]; do sleep 1; done
  done
}

# The file holds a command: "aurora join TOKEN".
join_cluster() {
  token=$MEMBER_TOKENS/$MEMBER_NAME
  [ -s "$token" ] || echo "waiting for $token"
  until [ -s "$token" ]; do sleep 1; done
  $(cat "$token") --listen "$listen" --advertise "$host"
  [ ! -w "$MEMBER_TOKENS" ] || touch "$token.joined"
}

has_tokens() {
  for file in "$MEMBER_TOKENS"/*; do [ ! -e "$file" ] || return 0; done
  return 1
}

start() {
  if [ -n "${MEMBER_CACHE:-}" ]; then
    [ -L "$dir/compute" ] || mv "$dir/compute" "$dir/compute.made"
    for compute in "$dir/compute.made"/*; do mkdir -p "$MEMBER_CACHE/${compute##*/}"; done
    ln -sfn "$MEMBER_CACHE" "$dir/compute"
  fi
  aurora start --timeout 300
}

lives() {
  kill -0 "$(cat "$1" 2> /dev/null)" 2> /dev/null
}

# NAME.next names the process that restarts a storage node; it becomes NAME.pid, so it is checked first.
runs() {
  for file in "$dir"/run/*.pid; do lives "${file%.pid}.next" || lives "$file" || return 1; done
}

# $1: the mode, as for "aurora stop -m".
stop() {
  trap '' TERM INT
  kill "$inviting" 2> /dev/null || true
  kill "$gateway" 2> /dev/null && wait "$gateway" || true
  aurora stop -m "$1"
  exit
}

if [ -e "$dir" ]; then
  start
elif [ "$MEMBER_NAME" = "$MEMBER_FIRST" ] && ! has_tokens; then
  make_cluster
else
  join_cluster
fi
invite &
inviting=$!
aurora gateway --listen "$listen" --http-port 6480 --drain 10 &
gateway=$!
trap "stop fast" TERM INT
while kill -0 "$gateway" && runs; do
  sleep 5 &
  wait $! || true
done
echo 'a daemon has ended: stopping, to be started again' >&2
# A compute has nothing to lose, and may not be able to stop cleanly without the daemon that has ended.
stop immediate
