/** The panels beside the messages: write, retention rule, attributes and producers. */

import { useRef, useState } from "preact/hooks"
import { decode, resourcePath, subscriptionPath } from "../../api/paths"
import { usePaged, usePolled } from "../../api/polling"
import type { ProducerListing } from "../../api/types"
import { ago } from "../../format"
import { Link } from "../../router"
import { Dialog, type Fields, TextField, useAction } from "../../ui/controls"
import { Pager, Panel } from "../../ui/layout"
import { Alert, Name } from "../../ui/text"
import { appendOnce } from "./appender"
import { block } from "./content"
import type { StreamProps } from "./context"
import { effectsOf, parseRule } from "./rule"

const PRODUCERS_ON_PAGE = 10

const utf8 = (text: string) => new TextEncoder().encode(text)

const WAITS: Record<string, string> = {
  snapshot: "a snapshot that covers them",
  "snapshot-grace": "the grace time of a new snapshot to end",
  subscription: "a subscription to acknowledge them",
}

export function Write({ info, extent, source, reader, may }: StreamProps) {
  const { submit, error, isBusy } = useAction()
  const [text, setText] = useState("")
  const [outcome, setOutcome] = useState("")
  const box = useRef<HTMLTextAreaElement>(null)
  if (info.status === "Closed" || !may("append")) return null
  async function append() {
    // The button is disabled once the box is empty, and would lose the focus.
    box.current?.focus()
    setOutcome("")
    const { isDuplicate } = await appendOnce(source, info.content_type, text)
    setOutcome(
      isDuplicate ? "The earlier attempt was stored, so this one added nothing." : "Appended.",
    )
    // What was typed during the request stays.
    setText((now) => (now === text ? "" : now))
    if (["page", "paused"].includes(reader.state.value.mode)) reader.resume()
  }
  return (
    <Panel title="Write">
      <form onSubmit={submit(append)}>
        <textarea
          ref={box}
          aria-label="Message"
          spellcheck={false}
          placeholder={extent.isJson ? "A JSON value" : "Text"}
          value={text}
          onInput={(it) => {
            setText(it.currentTarget.value)
            setOutcome("")
          }}
        />
        <Alert text={error} />
        <div class="row">
          <button type="submit" class="main" disabled={!text}>
            Append
          </button>
          {extent.isJson && <span class="soft">Each element of an array is a message.</span>}
        </div>
        <p class="soft" role="status">
          {isBusy ? "Sending…" : outcome}
        </p>
      </form>
    </Panel>
  )
}

export function Rule({ info, source, may }: StreamProps) {
  const { retention_rule: rule, retention_waits_for: waitsFor } = info
  const [reason = "", subscription] = waitsFor?.split(/=(.*)/) ?? []
  const change = (field: Fields) =>
    source.request("retention-rule", {
      method: "PUT",
      headers: { "stream-retention": field("rule").trim() || "none" },
    })
  async function review(field: Fields) {
    const wanted = parseRule(field("rule"))
    return wanted && { sentences: await effectsOf(wanted, source), confirm: "Set this rule" }
  }
  const hint = "Like max-age=7d, max-bytes=1GiB, max-messages=1000. Empty removes the rule."
  return (
    <Panel title="Retention rule">
      <div class="stack">
        {rule ? (
          <code>{rule}</code>
        ) : (
          <p class="soft">None. The server discards nothing by itself.</p>
        )}
        {waitsFor && (
          <p>
            It keeps more messages than that, and waits for {WAITS[reason] ?? reason}
            {subscription && [
              ": ",
              <Link to={subscriptionPath(source.name.bucket, decode(subscription))}>
                <Name text={decode(subscription)} />
              </Link>,
            ]}
            .
          </p>
        )}
        {may("snapshot") && (
          <Dialog
            opener="Change the rule…"
            class="plain"
            title="Retention rule"
            confirm="Set rule"
            review={review}
            action={change}
          >
            <TextField label="Rule" name="rule" initial={rule} hint={hint} isOptional />
          </Dialog>
        )}
      </div>
    </Panel>
  )
}

export function Attributes({ source, may }: StreamProps) {
  const options = { everyMs: 10_000, parse: (response: Response) => response.text() }
  const { data: json } = usePolled(resourcePath(source.name, "attrs"), options)
  const headers = { "content-type": "application/json" }
  async function save(field: Fields) {
    if ((await (await source.request("attrs")).text()) !== json) {
      throw new Error("The attributes have changed meanwhile. Cancel, and edit the new ones.")
    }
    await source.request("attrs", { method: "PUT", headers, body: utf8(field("attributes")) })
  }
  if (json === undefined) return null
  return (
    <Panel title="Attributes">
      <div class="stack">
        {json === "{}" ? <p class="soft">None.</p> : <pre>{block(utf8(json), "json")}</pre>}
        {may("create") && (
          <Dialog
            opener="Change attributes…"
            class="plain"
            title="Attributes"
            confirm="Save attributes"
            action={save}
          >
            <AttributesField json={json} />
          </Dialog>
        )}
      </div>
    </Panel>
  )
}

/** A poll does not replace what is being edited. */
function AttributesField({ json }: { json: string }) {
  const [initial] = useState(json)
  return (
    <label class="field">
      One JSON object, at most 16 KiB
      <textarea name="attributes" rows={6} spellcheck={false} defaultValue={initial} />
    </label>
  )
}

export function Producers({ info, source, may }: StreamProps) {
  const path = info.producers > 0 && may("append") && resourcePath(source.name, "producers")
  const page = usePaged<ProducerListing>(path, { query: { limit: PRODUCERS_ON_PAGE } })
  if (!page.data) return null
  return (
    <Panel title="Producers">
      <ul class="stack">
        {page.data.producers.map(({ producer_id: id, epoch, seq, last_write_at_ms: at }) => (
          <li key={id} class="name">
            <Name text={id} />{" "}
            <span class="soft">{`epoch ${epoch}, batch ${seq}, ${ago(at)}`}</span>
          </li>
        ))}
      </ul>
      <Pager {...page} />
    </Panel>
  )
}
