import { useLayoutEffect, useRef, useState } from "preact/hooks"
import { ACTIONS, usePermissions } from "../api/permissions"
import { usePaged } from "../api/polling"
import { request, sendJson } from "../api/session"
import type { CreatedKey, Key, KeyListing } from "../api/types"
import { DAY, date } from "../format"
import { CopyButton } from "../ui/clipboard"
import { Dialog, type Fields, SelectField, TextField, useAction } from "../ui/controls"
import { type Column, Pager, Table, Top } from "../ui/layout"
import { Alert, ErrorText, Name } from "../ui/text"
import { Refused } from "./refused"

const LIFETIMES = {
  "after 30 days": 30 * DAY,
  "after a day": DAY,
  "after a year": 365 * DAY,
  never: "",
}

export function Keys() {
  const may = usePermissions()
  return (
    <>
      <Top title="Keys and links" />
      {may.onServer("admin") ? <KeyList /> : <Refused what="manage keys" needs="*:admin" />}
    </>
  )
}

function KeyList() {
  const { me } = usePermissions()
  const page = usePaged<KeyListing>("/-/keys")
  const [created, setCreated] = useState<CreatedKey[]>([])
  async function revoke({ key_id }: Key) {
    await request(`/-/keys/${key_id}`, { method: "DELETE" })
    setCreated((keys) => keys.filter((key) => key.key_id !== key_id))
  }
  const name = (key: Key) => (
    <>
      <Name text={key.label} />
      {key.key_id === me.key_id && <span class="soft"> (yours)</span>}
      <code class="key-id">{key.key_id}</code>
    </>
  )
  const end = ({ expired, expires_at_ms: at }: Key) =>
    expired ? "expired" : at ? date(at) : "never"
  const columns: Column<Key>[] = [
    { title: "Key", cell: name },
    { title: "Scopes", cell: (key) => <code class="name">{key.scopes.join(" ")}</code> },
    { title: "Created", cell: (key) => date(key.created_at_ms) },
    { title: "Ends", cell: end },
    { title: "", cell: (key) => <Revoke {...key} action={() => revoke(key)} /> },
  ]
  return (
    <div class="keys">
      <div>
        <ErrorText error={page.error} />
        <Table
          columns={columns}
          rows={page.data?.keys}
          keyOf={(key) => key.key_id}
          empty="No keys yet."
        />
        <Pager {...page} />
        <p class="below">
          {me.auth
            ? "You create a link on the page of a stream, with “Share”. It ends with your key."
            : "This server runs without --auth, so it checks no keys, and each URL is a link."}
        </p>
      </div>
      <NewKey keys={created} onCreate={(key) => setCreated((keys) => [key, ...keys])} />
    </div>
  )
}

function NewKey({ keys, onCreate }: { keys: CreatedKey[]; onCreate: (key: CreatedKey) => void }) {
  const form = useRef<HTMLFormElement>(null)
  const { submit, error } = useAction()
  async function create(field: Fields) {
    const actions = field.data.getAll("action").join(",")
    if (!actions) throw new Error("Choose at least one action.")
    const patterns = field("patterns").trim().split(/\s+/)
    const created = await sendJson("POST", "/-/keys", {
      label: field("label"),
      scopes: patterns.map((pattern) => `${pattern}:${actions}`),
      expires_in_seconds: Number(field("seconds")) || null,
    })
    onCreate(await created.json())
    // Another click then finds the form empty, and creates no second key.
    form.current?.reset()
  }
  const hint = "Like demo, demo/hello, demo/chat-* or *. Spaces separate several."
  return (
    <section class="sheet">
      <h2>New key</h2>
      <form ref={form} onSubmit={submit(create)}>
        <TextField label="What it is for" name="label" isOptional />
        <TextField label="Where" name="patterns" hint={hint} />
        <fieldset>
          <legend>What it may do</legend>
          <div class="row">
            {ACTIONS.map((action) => (
              <label key={action} class="check">
                <input
                  type="checkbox"
                  name="action"
                  value={action}
                  defaultChecked={action === "read"}
                />
                {action}
              </label>
            ))}
          </div>
        </fieldset>
        <SelectField label="Ends" name="seconds" options={LIFETIMES} />
        <Alert text={error} />
        <div>
          <button type="submit" class="main">
            Create key
          </button>
        </div>
      </form>
      {keys.map((key) => (
        <Secret key={key.key_id} {...key} />
      ))}
    </section>
  )
}

function Secret({ key_id, label, token }: CreatedKey) {
  const box = useRef<HTMLElement>(null)
  useLayoutEffect(() => {
    box.current?.focus({ preventScroll: true })
    box.current?.scrollIntoView({ block: "nearest" })
  }, [])
  return (
    <section class="secret" ref={box} tabIndex={-1} aria-label={`Secret of the key ${key_id}`}>
      <h3>Copy this key now. It is not shown again</h3>
      <Name text={label || key_id} />
      <div class="row">
        <code>{token}</code>
        <CopyButton text={token} />
      </div>
    </section>
  )
}

const Revoke = ({ key_id, label, action }: Key & { action: () => unknown }) => (
  <Dialog
    opener="Revoke…"
    class="plain"
    title={["Revoke ", <Name text={label} />, ` ${key_id}?`]}
    confirm="Revoke key"
    isDangerous
    action={action}
  >
    <p>The server refuses it at once. Its links and its live readers end too.</p>
  </Dialog>
)
