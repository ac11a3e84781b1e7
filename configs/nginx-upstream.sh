#!/bin/sh
# Writes the weighted instances of a service into an nginx upstream block, and reloads nginx.
# It needs jq. Run it as the handler of a watch:
#
#   muster watch -type=service -service=web -passingonly=true -shell=false \
#     configs/nginx-upstream.sh web /etc/nginx/conf.d/web.conf nginx -s reload
#
# With ACLs, give the watch -token-file=FILE, or it sees no instances. See docs/guides/load-balancing.md.
#
# Host names are omitted, because nginx rejects its whole configuration if one does not resolve.
set -eu
name=$1 file=$2
shift 2
jq -r --arg name "$name" '
  def ipv4: test("\\A((25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])(\\.(?!\\z)|\\z)){4}\\z");
  def ipv6: split("::") as $halves | [$halves[] | select(. != "") | split(":")[]] as $groups
    | all($groups[]; test("\\A[0-9a-fA-F]{1,4}\\z"))
      and if $halves | length == 2 then $groups | length < 8 else ($halves | length == 1) and ($groups | length == 8) end;
  map({
    host: (if .Service.Address == "" then .Node.Address else .Service.Address end),
    port: .Service.Port,
    weight: ([.Service.Weights.Passing, 1] | max)
  })
  | map(select(.port > 0 and .port < 65536))
  | map(if .host | ipv4 then . elif .host | ipv6 then .host = "[\(.host)]" else empty end)
  | map("    server \(.host):\(.port) weight=\(.weight);")
  | "upstream \($name) {", (.[] // "    server 127.0.0.1:1 down;"), "}"
' >"$file.new"
mv "$file.new" "$file"
"$@" || echo "$0: the reload failed; the next change tries again" >&2
