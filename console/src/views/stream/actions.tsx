/** Download, share, close and delete. */

import { useEffect, useState } from "preact/hooks"
import { bucketPath, streamPath } from "../../api/paths"
import { usePermissions } from "../../api/permissions"
import { SERVER, sendJson } from "../../api/session"
import type { SignedLink } from "../../api/types"
import { bytes, DAY, dateTime, HOUR, MINUTE } from "../../format"
import { CONSOLE, Link, navigate } from "../../router"
import { Command } from "../../ui/clipboard"
import { Dialog, type Fields, questionIfAny, SelectField } from "../../ui/controls"
import { Name } from "../../ui/text"
import { answerPrefixOf } from "./answer/follow"
import type { StreamProps } from "./context"
import { Download } from "./download"
import { unprocessedBefore } from "./pending"

const LIFETIMES = { "1 hour": HOUR, "15 minutes": 15 * MINUTE, "1 day": DAY, "30 days": 30 * DAY }

export function Actions(props: StreamProps) {
  const { info, extent, source, may } = props
  const permissions = usePermissions()
  const title = (verb: string) => [`${verb} `, <Name text={source.name.id} />, "?"]
  const close = () => source.request("", { method: "POST", headers: { "stream-closed": true } })
  async function remove() {
    await source.request("", { method: "DELETE" })
    navigate(bucketPath(source.name.bucket))
  }
  return (
    <div class="row">
      <Download {...props} />
      {permissions.signsLinks && <Share {...props} />}
      {info.status === "Open" && permissions.closes(source.name) && (
        <Dialog
          opener="Close…"
          title={title("Close")}
          confirm="Close stream"
          isDangerous
          action={close}
        >
          <p>Readers learn that nothing more will come. A closed stream cannot be opened again.</p>
        </Dialog>
      )}
      {may("delete") && (
        <Dialog
          opener="Delete…"
          title={title("Delete")}
          confirm="Delete stream"
          isDangerous
          reviewsAtOnce
          review={async () => questionIfAny(await unprocessedBefore(source))}
          action={remove}
        >
          <p>
            This deletes {extent.amount(extent.next - extent.first)}
            {!!info.snapshot?.bytes && ` and a snapshot of ${bytes(info.snapshot.bytes)}`} for
            everybody. Forks keep what they inherit.
          </p>
          <ChatText {...props} />
        </Dialog>
      )}
    </div>
  )
}

/** The stream of a chat only names its answers, which have the messages. */
function ChatText({ source }: StreamProps) {
  const [prefix, setPrefix] = useState<string>()
  useEffect(() => {
    const controller = new AbortController()
    // The rows show the same error.
    answerPrefixOf(source, controller.signal).then(setPrefix, () => {})
    return () => controller.abort()
  }, [source])
  if (!prefix) return null
  return (
    <p>
      The text of this chat stays in the streams{" "}
      <Link to={`${bucketPath(source.name.bucket)}?${new URLSearchParams({ prefix })}`}>
        <Name text={`${prefix}*`} />
      </Link>
      . Delete them too to erase it.
    </p>
  )
}

function Share({ source: { name } }: StreamProps) {
  const { auth } = usePermissions().me
  const [link, setLink] = useState<SignedLink>()
  const path = streamPath(name)
  async function sign(field: Fields) {
    const wanted = { path, expires_in_seconds: Number(field("seconds")) || undefined }
    setLink(await (await sendJson("POST", "/-/links", wanted)).json())
  }
  const token = (mark: string) => (link?.token ? `${mark}token=${link.token}` : "")
  return (
    <Dialog
      opener="Share…"
      title={["Share ", <Name text={name.id} />]}
      confirm="Create link"
      staysOpen
      action={sign}
      onClose={() => setLink(undefined)}
    >
      {auth ? (
        <>
          <p>
            The link reads this stream and its snapshot, and nothing else. It ends with your key.
          </p>
          <SelectField label="Good for" name="seconds" options={LIFETIMES} />
        </>
      ) : (
        <p>This server runs without --auth, so the link is the plain URL.</p>
      )}
      <div role="status">
        {link && (
          <>
            For programs{link.expires_at_ms && `, until ${dateTime(link.expires_at_ms)}`}
            <Command text={SERVER + path + token("?")} />
            <p class="below">For people, in this console</p>
            <Command text={CONSOLE + path + token("#")} />
          </>
        )}
      </div>
    </Dialog>
  )
}
