// The driver of the command line. An exit code other than 0 is a failure, with stderr as its detail.

import { execFile } from "node:child_process"
import { serve } from "./serve.mjs"

function headwater({ url, token }, args, input) {
  const env = { ...process.env, STREAM_URL: url, STREAM_AUTH: `Bearer ${token}` }
  return new Promise((resolve, reject) => {
    const done = (error, stdout, stderr) =>
      error ? reject(new Error(`exit code ${error.code}: ${stderr}`)) : resolve(stdout)
    const { stdin } = execFile(process.env.HEADWATER_BINARY, args, { env }, done)
    // A command can fail before it has read its input.
    stdin.on("error", () => {}).end(input)
  })
}

function operations(request, client) {
  const { bucket, offset, stream } = request
  const path = request.path?.slice(1)
  const attrs = JSON.stringify(request.attrs ?? {})
  const lines = request.messages?.map((message) => `${JSON.stringify(message)}\n`).join("")
  const run = (...args) => headwater(client, args)
  const pipe = (input, ...args) => headwater(client, args, input)
  const target = `${bucket}/${request.subscription}`
  const subscription = (verb, ...args) => run("subscription", verb, target, ...args)
  async function column(name, ...args) {
    const rows = (await run(...args, "--json")).split("\n").filter(Boolean)
    return rows.map((row) => JSON.parse(row)[name])
  }
  return {
    read: async () => ({ messages: JSON.parse(await run("read", path)) }),
    head: async () => (await column("next_offset", "head", path))[0],
    bootstrap: () => run("snapshot", "get", path),
    list: () => column("stream_id", "ls", bucket),
    list_keys: () => column("label", "key", "ls"),
    create: () => run("create", path, "--content-type", "application/json", "--attrs", attrs),
    append: () => pipe(lines, "append", path, "-"),
    write: () => pipe(lines, "append", path, request.content_type ? "--batch" : "--lines"),
    close: () => run("close", path),
    delete: () => run("delete", path, "--yes"),
    fork: () => run("fork", path, request.to.slice(1)),
    set_attrs: () => run("attrs", "set", path, attrs),
    publish_snapshot: () =>
      pipe(request.snapshot, "snapshot", "put", path, "-", "--offset", offset),
    retain: () => run("retain", path, offset, "--yes"),
    set_rule: () => run("retention-rule", path, request.rule, "--yes"),
    create_bucket: () => run("bucket", "create", bucket),
    delete_bucket: () => run("bucket", "rm", bucket, "--yes"),
    set_limits: () => run("limits", "set", bucket, "--max-streams", `${request.max_streams}`),
    create_key: () => run("key", "create", "--scope", request.scopes[0], "--label", request.label),
    revoke_key: () => run("key", "revoke", request.key_id, "--yes"),
    subscribe: () =>
      subscription("create", "--pattern", request.pattern, "--wake-stream", request.wake_stream),
    unsubscribe: () => subscription("rm", "--yes"),
    pause: () => subscription("pause"),
    seek: () => subscription("seek", "--stream", stream, "--offset", offset, "--yes"),
    link_stream: () => subscription("link", stream),
    unlink_stream: () => subscription("unlink", stream),
    work: async () => pipe(await subscription("claim"), "subscription", "ack", target, "-"),
  }
}

await serve((request, client) => operations(request, client)[request.op]())
