#!/bin/sh
# The image's entry point. As in PostgreSQL's image, "postgres -c NAME=VALUE" or "-c NAME=VALUE" starts the server.
case $1 in
  postgres) shift; set -- aurora serve -- "$@" ;;
  -*) set -- aurora serve -- "$@" ;;
esac
case "${1##*/} $2" in
  'aurora serve' | 'openaurora-member '*) ;;
  *) exec "$@" ;;
esac

home=$AURORA_HOME previous=
for word; do
  case $previous in -D | --pgdata) home=$word ;; esac
  case $word in
    --) break ;;
    --pgdata=*) home=${word#*=} ;;
    -D?*) home=${word#-D} ;;
  esac
  previous=$word
done
home=$(realpath -m -- "${home:-.}")

# A volume where PostgreSQL's image keeps its data would stay empty, and the data would go with the container.
unused=
for place in /var/lib/postgresql /var/lib/postgresql/data /var/lib/postgresql/[0-9]* /var/lib/postgresql/[0-9]*/* "$PGDATA"; do
  [ -n "$place" ] || continue
  # PGDATA is often a subdirectory of the volume, and does not exist yet.
  while [ "$place" != / ] && [ "$place" != . ] && [ ! -e "$place" ]; do place=$(dirname -- "$place"); done
  [ -d "$place" ] && volume=$(findmnt --first-only --noheadings --output TARGET --target "$place") || continue
  case $volume in / | /var | /var/lib) continue ;; esac
  case $home/ in "$volume"/*) exec "$@" ;; esac
  unused=$volume
done
if [ -n "$unused" ]; then
  echo "aurora: error: the volume at $unused would not be used: the data is kept in $home" >&2
  echo "aurora: hint: Mount the volume at /data instead, or set AURORA_HOME to a new directory in it. If it holds PostgreSQL's data, see docs/migrate/MOVING.md. If $home already has your data, take this volume away." >&2
  exit 1
fi
exec "$@"
