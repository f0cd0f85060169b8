/** Whether all is well: the server is ready, and has had no failure and no limit for 15 minutes. */

import { describe } from "../../api/session"
import type { ErrorCount, Stats } from "../../api/types"
import { bytes, count, duration, time } from "../../format"

/** A replica that is further behind is a problem, as in the alert `HeadwaterReplicaBehind`. */
const LAG_MAX_MS = 60_000

/** A subscription that is further behind is a problem. */
const PENDING_MAX_MS = 300_000

/** A commit that takes longer is a problem, as in the log of the server. */
const COMMIT_MAX_MS = 5_000

/** The share of the disk that should be free besides the reserve. */
const FREE_SHARE_MIN = 0.02

export interface Problem {
  /** For the bar. */
  label: string
  title: string
  /** Since when, what it means, and what helps. */
  detail: string
}

const STATUSES: Record<string, Problem> = {
  disk_full: {
    label: "Disk full",
    title: "The disk is full: writes are refused",
    detail:
      "Only the reserve of --disk-reserve is left. " +
      "Reads and deletes go on, and writes resume by themselves when there is room. Delete " +
      "streams, discard what snapshots cover, or enlarge the disk. Buckets shows their sizes.",
  },
  disk_failed: {
    label: "Disk failed",
    title: "The disk has failed: writes are refused",
    detail: "The log of the server has the error. Repair the disk, and restart the server.",
  },
  store_unavailable: {
    label: "Store unavailable",
    title: "The object store does not answer",
    detail: "Requests wait for it, and then get 503. Check the network and the credentials.",
  },
  draining: {
    label: "Stopping",
    title: "The server is stopping",
    detail: "It has got a stop signal, and finishes the requests in progress.",
  },
}

/** The most urgent one first. */
export function problemsOf(stats: Stats, error?: unknown): Problem[] {
  const { status, store, damage_found: damage } = stats
  const free = (stats.disk.free_bytes ?? Infinity) - (stats.disk.reserve_bytes ?? 0)
  const errors = (cause: string) => stats.errors.filter((it) => it.cause === cause).map(ofErrors)
  const problems = [
    !!error && {
      label: "No status",
      title: "The server does not report its status",
      detail: `${describe(error)} The figures are from ${time(stats.now_ms)}.`,
    },
    status !== "ready" && (STATUSES[status] ?? { label: "Not ready", title: status, detail: "" }),
    stats.commit_age_ms > COMMIT_MAX_MS && {
      label: "Writes hang",
      title: `A commit has not ended for ${duration(stats.commit_age_ms)}`,
      detail: `All writes wait for it. Check the disk${store?.mode === "durable" ? " and the object store" : ""}.`,
    },
    damage > 0 && {
      label: "Damaged data",
      title: `Background work has found ${count(damage, "damaged part")}`,
      detail: "“headwater verify” lists the affected streams.",
    },
    !!store?.missing_objects && {
      label: "Objects lost",
      title: `The object store has lost ${count(store.missing_objects, "object")}`,
      detail: "The server uploads them again if it has them. Keep its disk until then.",
    },
    store?.upload_blocked && {
      label: "Upload blocked",
      title: "A file cannot be uploaded to the object store",
      detail: "The file is damaged, or the store refuses it. The log of the server names it.",
    },
    store &&
      store.lag_ms > LAG_MAX_MS && {
        label: "Replica behind",
        title: `The replica is ${duration(store.lag_ms)} behind`,
        detail: "Writes since then exist only on this disk. Check the object store.",
      },
    ...errors("server"),
    ...errors("limit"),
    status === "ready" &&
      free < (stats.disk.total_bytes ?? 0) * FREE_SHARE_MIN && {
        label: "Disk almost full",
        title: "The disk is almost full",
        detail: `Writes are refused after ${bytes(Math.max(free, 0))} more.`,
      },
    stats.failing_streams > 0 && {
      label: "Streams fail",
      title: `Workers or webhooks fail at ${count(stats.failing_streams, "stream")}`,
      detail: "The later messages of such a stream wait, and the server retries without end.",
    },
    !stats.paused &&
      stats.oldest_pending_ms > PENDING_MAX_MS && {
        label: "Subscription behind",
        title: `A subscription is ${duration(stats.oldest_pending_ms)} behind`,
        detail: "Its consumer fails, is not running, or has not caught up with a backlog.",
      },
    stats.paused && {
      label: "Paused",
      title: "The server runs with --paused",
      detail: "No stream expires, no rule acts, and no subscription wakes its consumer.",
    },
  ]
  return problems.filter((problem) => !!problem)
}

function ofErrors({ code, cause, count: times, first_at_ms, last_at_ms }: ErrorCount): Problem {
  const [from, to] = [time(first_at_ms), time(last_at_ms)]
  const when = `${count(times, "request")} ${from === to ? `at ${to}` : `from ${from} to ${to}`}.`
  return cause === "limit"
    ? {
        label: "Limit reached",
        title: `A limit was reached: ${code}`,
        detail: `${when} Each refusal names the limit, and its setting if it has one.`,
      }
    : {
        label: "Requests failed",
        title: `Requests have failed: ${code}`,
        detail: `${when} The log of the server has the cause.`,
      }
}
