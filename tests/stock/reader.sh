#!/usr/bin/env bash
# A reader on curl, which begins at the first message. test_stock.py describes its input and output.
set -euo pipefail
stream=$1
offset=-1

pause() {
  echo paused
  read -r
}

catch_up() {
  local headers='\n%header{stream-next-offset} %header{stream-up-to-date}' page is_up_to_date=
  until [ -n "$is_up_to_date" ]; do
    page=$(curl -sS --fail --write-out "$headers" "$stream?offset=$offset")
    echo "messages ${page%$'\n'*}"
    read -r offset is_up_to_date < <(tail -n 1 <<<"$page" && echo)
  done
}

# Reads one SSE response. Succeeds if the stream is closed. Ends the program after a refusal.
follow() {
  local line id event data=
  while IFS= read -r line; do
    case $line in
      id:*) id=${line:3} ;;
      event:*) event=${line:7} ;;
      data:*)
        line=${line:5}
        data+=${line# }$'\n'
        ;;
      status:408 | status:429) ;;
      status:4??) exit 1 ;;
      "")
        offset=$id
        if [ "$event" = data ]; then
          printf 'messages %s' "$data"
        elif [[ $data == *streamClosed* ]]; then
          return 0
        fi
        data=
        ;;
    esac
  done < <(curl -sS --fail --no-buffer --write-out 'status:%{http_code}\n' "$stream?live=sse&offset=$offset")
  return 1
}

catch_up
pause
catch_up
pause
until follow; do sleep 0.2; done
