#!/usr/bin/env bash
# Prints the strings of a Redis database, with their TTLs, for `balsa import`. It needs redis-cli 6.2 or later.
#
#     bash examples/redis_export.sh | balsa import
#
# Values that are not UTF-8 stay binary. Keys of other types are skipped, and named on standard error. A TTL beyond
# Balsa's limit of ten years stops the import.
encode() { base64 | tr -d '\n'; }
redis-cli --scan | while IFS= read -r key; do
  if value=$(set -o pipefail; redis-cli -e -D '' get "$key" | encode) && [ "$(redis-cli type "$key")" = string ] &&
    ttl=$(redis-cli -e pttl "$key") && [ "$ttl" != -2 ] && [ "$ttl" != 0 ]; then
    case $ttl in [1-9]*) ttl=",\"ttlMs\":$ttl" ;; *) ttl= ;; esac
    printf '{"encoding":"base64","key":"%s","value":"%s"%s}\n' "$(printf %s "$key" | encode)" "$value" "$ttl"
  else
    printf 'Skipped %s\n' "$key" >&2
  fi
done
