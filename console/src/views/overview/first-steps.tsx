/** What the overview shows on an empty server. */

import { NO_BUCKET, streamPath } from "../../api/paths"
import { usePolled } from "../../api/polling"
import { curl } from "../../api/session"
import type { BucketListing } from "../../api/types"
import { Command } from "../../ui/clipboard"
import { NewStream } from "../streams"

const TYPE = "-H 'Content-Type: application/json'"

export function FirstSteps() {
  const { data } = usePolled<BucketListing>("/-/buckets", { query: { limit: 1 } })
  if (!data) return null
  const bucket = data.buckets[0]?.bucket_id ?? NO_BUCKET
  const path = streamPath({ bucket, id: "hello" })
  return (
    <ol class="steps">
      <li>
        <h2>Create a stream</h2>
        <div class="row">
          <NewStream bucket={bucket} /> or in a terminal:
        </div>
        <Command text={curl("-X PUT", path, TYPE)} />
      </li>
      <li>
        <h2>Write to it</h2>
        <Command text={curl("", path, `${TYPE} -d '{"text":"first words"}'`)} />
      </li>
      <li>
        <h2>Follow it, here or in a second terminal</h2>
        <Command text={curl("-N", `${path}?offset=-1&live=sse`)} />
      </li>
    </ol>
  )
}
