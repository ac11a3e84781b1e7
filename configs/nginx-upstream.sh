#!/bin/sh
# Writes the weighted instances of a service into an nginx upstream block, and reloads nginx.
# It needs jq. Run it as the handler of a watch:
#
#   muster watch -type=service -service=web -passingonly=true -shell=false \
#     configs/nginx-upstream.sh web /etc/nginx/conf.d/web.conf nginx -s reload
#
# Host names are omitted, because nginx rejects its whole configuration if one does not resolve.
set -eu
name=$1 file=$2
shift 2
jq -r --arg name "$name" '
  map({
    host: (if .Service.Address == "" then .Node.Address else .Service.Address end),
    port: .Service.Port,
    weight: ([.Service.Weights.Passing, 1] | max)
  })
  | map(select(.port > 0 and .port < 65536))
  | map(if .host | test("\\A[0-9]{1,3}(\\.[0-9]{1,3}){3}\\z") then .
        elif .host | test("\\A[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:.]*\\z") then .host = "[\(.host)]"
        else empty end)
  | map("    server \(.host):\(.port) weight=\(.weight);")
  | "upstream \($name) {", (.[] // "    server 127.0.0.1:1 down;"), "}"
' >"$file.new"
mv "$file.new" "$file"
"$@"
