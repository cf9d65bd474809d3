# expect SQL RESULT [FLAG...]: runs SQL by the command in PSQL, shows it with its result, and fails if that is not RESULT.
expect() {
  local found
  found=$("${PSQL[@]}" -XAtq -v ON_ERROR_STOP=1 "${@:3}" -c "$1")
  echo "${3:+(${*:3}) }$1 -> $found"
  [ "$found" = "$2" ] || { echo "expected: $2"; return 1; }
}
