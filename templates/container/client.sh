#!/bin/sh
# Stands in for psql, pg_isready and PostgreSQL's other clients in the image, so that they need no options there.
# ENV could not do this: the defaults depend on other variables, and PGHOST would also redirect "aurora psql".
name=${0##*/} has_host=$PGHOST$PGHOSTADDR$PGSERVICE has_user=$PGUSER$PGSERVICE
for word; do
  case $word in
    -h* | --host* | host=* | hostaddr=* | postgres://[!/]* | postgresql://[!/]*) has_host=yes ;;
    -U* | --user*) has_user=yes ;;
  esac
done
if [ -z "$has_host" ]; then
  export PGHOST="$AURORA_HOME/sockets"
  port=${AURORA_PORT:-5432}
  # Containers that wait for this one connect to the gateway, which starts after PostgreSQL.
  if [ "$name" = pg_isready ] && ! echo "$AURORA_GATEWAY" | grep -qiE '^(off|false|no|0)'; then
    PGHOST=127.0.0.1 port=${AURORA_GATEWAY_PORT:-6432} PGPORT=
  fi
  # Kubernetes sets AURORA_PORT=tcp://... for a service of that name.
  case $PGHOST,$port in 127.*,tcp:*) port=6432 ;; *,tcp:*) port=5432 ;; esac
  export PGPORT="${PGPORT:-$port}"
fi
if [ -z "$has_user" ]; then
  user=${POSTGRES_USER:-$(tr -d '\r' <"${POSTGRES_USER_FILE:-/dev/null}")}
  export PGUSER="${user:-postgres}"
  # Clients default to the database of the role's name, which another superuser need not have.
  if [ "$PGUSER" != postgres ]; then
    database=${POSTGRES_DB:-$(tr -d '\r' <"${POSTGRES_DB_FILE:-/dev/null}")}
    export PGDATABASE="${PGDATABASE:-${database:-$PGUSER}}"
  fi
fi
IFS=:
for directory in $PATH; do
  [ ! -x "$directory/$name" ] || [ "$directory/$name" -ef "$0" ] || exec "$directory/$name" "$@"
done
echo "$name: not found" >&2
exit 127
