#!/bin/sh
# Writes the weighted instances of a service into an nginx upstream block, and reloads nginx.
# It needs jq. Run it as the handler of a watch:
#
#   muster watch -type=service -service=web -passingonly=true -shell=false \
#     configs/nginx-upstream.sh web /etc/nginx/conf.d/web.conf nginx -s reload
#
# With ACLs, give the watch -token-file=FILE, or it sees no instances. See docs/guides/load-balancing.md.
#
# The script resolves host names itself with getent, and omits those that have no address. nginx
# would reject its whole configuration because of one such name.
set -eu
name=$1 file=$2
shift 2
instances=$(jq -r '
  def ipv4: test("\\A((25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])(\\.(?!\\z)|\\z)){4}\\z");
  def ipv6: split("::") as $halves | [$halves[] | select(. != "") | split(":")[]] as $groups
    | all($groups[]; test("\\A[0-9a-fA-F]{1,4}\\z"))
      and if $halves | length == 2 then $groups | length < 8 else ($halves | length == 1) and ($groups | length == 8) end;
  def hostname: test("\\A\\w[\\w.-]*\\z")
    and (split(".") | any(test("\\A(0[xX][0-9a-fA-F]*|[0-9]*)\\z") | not));
  map({
    host: (if .Service.Address == "" then .Node.Address else .Service.Address end),
    port: .Service.Port,
    weight: ([.Service.Weights.Passing, 1] | max)
  })
  | map(select(.port > 0 and .port < 65536))
  | .[]
  | (.host | if ipv4 then "ip \(.)" elif ipv6 then "ip [\(.)]" elif hostname then "name \(.)" else empty end)
    + " \(.port) \(.weight)"
')

# resolve prints one address of a host name, preferably an IPv4 address.
resolve() {
  if ! found=$(getent ahostsv4 "$1" || getent hosts "$1"); then
    echo "$0: omitting $1, which does not resolve" >&2
    return 1
  fi
  found=${found%%[[:space:]]*}
  case $found in
  *:*) echo "[$found]" ;;
  *) echo "$found" ;;
  esac
}

servers=$(echo "$instances" | while read -r kind host port weight; do
  if [ "$kind" = ip ] || { [ "$kind" = name ] && host=$(resolve "$host"); }; then
    echo "    server $host:$port weight=$weight;"
  fi
done)
printf 'upstream %s {\n%s\n}\n' "$name" "${servers:-    server 127.0.0.1:1 down;}" >"$file.new"
mv "$file.new" "$file"
"$@" || echo "$0: the reload failed; the next change tries again" >&2
