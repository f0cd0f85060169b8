import { decode, parsePath, streamPath } from "../../api/paths"
import { type Polled, usePolled } from "../../api/polling"
import type { InUse, Stats, Top as TopList } from "../../api/types"
import { bytes, count, duration, number } from "../../format"
import { Link } from "../../router"
import { HealthIcon } from "../../ui/icons"
import { Pairs, Panel, useTitle } from "../../ui/layout"
import { ErrorText, Name } from "../../ui/text"
import { FirstSteps } from "./first-steps"
import { type Problem, problemsOf } from "./health"
import { Plots } from "./plots"
import { Refusals } from "./refusals"
import { SubscriptionLinks } from "./subscription-links"

const EMPTY = {
  title: "The server runs. Nothing is in it yet",
  detail: "Create a stream, write to it, and watch it arrive here. It takes a minute.",
}

export function Overview({ data: stats, error }: Polled<Stats>) {
  useTitle("Overview")
  if (!stats) return <ErrorText error={error} />
  const [worst, ...others] = problemsOf(stats, error)
  const lastAck = stats.samples.findLast((sample) => sample.ack_p50_ms)?.ack_p50_ms
  const isEmpty = !worst && stats.streams === 0 && !lastAck
  const ack = lastAck ? `An append is durable after ${number(lastAck)} ms (median). ` : ""
  // Standbys serve clients too. Whether there are any would cost requests to the store.
  const isOwner = stats.store?.mode === "durable"
  const request = isOwner ? "request to the owner" : "request"
  const detail = `${ack}No ${request} has failed or reached a limit in the last 15 minutes.`
  const summary = worst ?? (isEmpty ? EMPTY : { title: "All is well", detail })
  return (
    <>
      <div class={worst ? "top summary bad" : "top summary"}>
        <HealthIcon isWell={!worst} />
        <div>
          <h1>{summary.title}</h1>
          <p>{summary.detail}</p>
          <SubscriptionLinks {...stats} />
        </div>
      </div>
      {isEmpty ? (
        <>
          <FirstSteps />
          <Refusals />
        </>
      ) : (
        <div class="overview">
          <div>
            <Problems problems={others} />
            <Plots stats={stats} />
            {isOwner && (
              <p class="below">
                Appends are those of all nodes. Live readers, errors and what is in use are only the
                owner’s. <Link to="/-/store">Object store</Link> shows the load of each node.
                Refusals are those of the owner and of the node that you have reached.
              </p>
            )}
            <Refusals />
          </div>
          <div class="aside">
            <Resources {...stats} />
            {stats.status !== "store_unavailable" && <Busiest />}
            <ErrorCodes {...stats} />
            <Server {...stats} />
          </div>
        </div>
      )}
    </>
  )
}

const Problems = ({ problems }: { problems: Problem[] }) =>
  problems.length > 0 ? (
    <ul class="problems">
      {problems.map(({ title, detail }) => (
        <li key={title}>
          <h2>{title}</h2>
          {detail}
        </li>
      ))}
    </ul>
  ) : null

function Resources({ disk, connections, body_memory, answer_memory }: Stats) {
  const [free, max] = [disk.free_bytes ?? 0, disk.total_bytes ?? 0]
  const usages: [string, InUse, (value: number) => string][] = [
    ["Disk and reserve", { used: max - free + (disk.reserve_bytes ?? 0), max }, bytes],
    ["Connections", connections, number],
    ["Memory for requests", body_memory, bytes],
    ["Memory for responses", answer_memory, bytes],
  ]
  return (
    <Panel title="In use">
      <ul class="usage">
        {usages.map(([name, { used, max }, format]) => (
          <li key={name} class={used > 0.9 * max ? "low" : ""}>
            <span>{name}</span>
            <span>
              {format(used)} of {format(max)}
            </span>
            <progress max={max} value={used} aria-label={name} />
          </li>
        ))}
      </ul>
    </Panel>
  )
}

function Busiest() {
  const { data } = usePolled<TopList>("/-/top", { query: { by: "received", limit: 5 } })
  const written = data?.streams.filter((it) => it.received_bytes > 0)
  if (!written?.length) return null
  return (
    <Panel title="Busiest in the last minute">
      <ul class="busiest">
        {written.map(({ stream, received_bytes }) => (
          <li key={stream}>
            <Link to={streamPath(parsePath(stream.replace(/^\/?/, "/")))}>
              <Name text={decode(stream)} />
            </Link>
            <span>{bytes(received_bytes)}</span>
          </li>
        ))}
      </ul>
    </Panel>
  )
}

const ErrorCodes = ({ errors }: Stats) =>
  errors.length > 0 ? (
    <Panel title="Errors in 15 minutes">
      <Pairs pairs={Object.fromEntries(errors.map((it) => [it.code, number(it.count)]))} />
    </Panel>
  ) : null

function Server(stats: Stats) {
  const { subscriptions, oldest_pending_ms: pending, store } = stats
  const waiting = pending >= 1000 ? `; one is pending for ${duration(pending)}` : ""
  const pairs = {
    Holds: `${count(stats.streams, "stream")}, ${count(stats.buckets, "bucket")}`,
    Subscriptions: subscriptions > 0 && (
      <Link to="/-/subscriptions">{number(subscriptions) + waiting}</Link>
    ),
    "Object store": store && <Link to="/-/store">{store.mode}</Link>,
    Version: `${stats.version}, running for ${duration(stats.now_ms - stats.started_at_ms)}`,
  }
  return (
    <Panel title="This server">
      <Pairs pairs={pairs} />
    </Panel>
  )
}
