/** Signs in, and chooses the view for the address. */

import { useEffect, useMemo, useRef } from "preact/hooks"
import { decode, NO_BUCKET, parsePath } from "./api/paths"
import { Permissions, PermissionsContext } from "./api/permissions"
import { type Polled, usePolled } from "./api/polling"
import { credential, statusOf } from "./api/session"
import type { Me, Stats } from "./api/types"
import { Bar, OfflineBanner } from "./bar"
import { useValue } from "./observable"
import { visit } from "./router"
import { ErrorText } from "./ui/text"
import { AuditLog } from "./views/audit-log"
import { Buckets } from "./views/buckets"
import { Erasure } from "./views/erasure"
import { Keys } from "./views/keys"
import { Overview } from "./views/overview/overview"
import { SignIn } from "./views/sign-in"
import { ObjectStore } from "./views/store"
import { Stream } from "./views/stream/stream"
import { Streams } from "./views/streams"
import { SubscriptionView } from "./views/subscription/subscription"
import { Subscriptions } from "./views/subscriptions"
import { Usage } from "./views/usage"

const SUBSCRIPTIONS = /^\/(?:-\/subscriptions\/([^/]+)|v1\/stream\/__ds\/subscriptions)(?:\/(.+))?$/

export function App() {
  const { path, number } = useValue(visit)
  const me = usePolled<Me>("/-/me")
  const may = useMemo(() => me.data && new Permissions(me.data), [me.data])
  const query = { limit: path === "/" ? undefined : 1 }
  const stats = usePolled<Stats>(!!may?.onServer("admin") && "/-/stats", { query, everyMs: 2000 })
  const main = useRef<HTMLElement>(null)

  const isRefused = statusOf(me.error) === 401
  const hasNothing = me.data?.credential === "anonymous" && me.data.scopes.length === 0
  const signsIn = isRefused || hasNothing || (path === "/-/sign-in" && me.data?.auth)
  const token = useValue(credential)
  const opened = useRef(JSON.stringify([number, token]))
  // Screen readers and the keyboard continue in the new view.
  useEffect(() => {
    const isFirst = opened.current === JSON.stringify([number, token])
    if (!isFirst) main.current?.focus({ preventScroll: true })
  }, [number, token])
  return (
    <>
      <Bar path={path} may={signsIn ? undefined : may} stats={stats} />
      <OfflineBanner />
      <main ref={main} tabIndex={-1}>
        {signsIn ? (
          <SignIn hasEnded={isRefused} />
        ) : may ? (
          <PermissionsContext.Provider key={number} value={may}>
            {view(path, may, stats)}
          </PermissionsContext.Provider>
        ) : (
          <ErrorText error={me.error} />
        )}
      </main>
    </>
  )
}

function view(path: string, may: Permissions, stats: Polled<Stats>) {
  const subscriptions = SUBSCRIPTIONS.exec(path)
  if (subscriptions) {
    const [, bucket = NO_BUCKET, id] = subscriptions
    if (!id) return <Subscriptions bucket={decode(bucket)} />
    return <SubscriptionView bucket={decode(bucket)} id={decode(id)} />
  }
  if (path === "/-/subscriptions") return <Subscriptions />
  const [, usageOf] = /^\/-\/usage\/([^/]+)$/.exec(path) ?? []
  if (usageOf) return <Usage bucket={decode(usageOf)} />
  if (path === "/-/keys") return <Keys />
  if (path === "/-/audit-log") return <AuditLog />
  if (path === "/-/purge") return <Erasure />
  if (path === "/-/store") return <ObjectStore health={stats.data?.store} />
  if (path === "/" && may.onServer("admin")) return <Overview {...stats} />
  if (path === "/" || path.startsWith("/-/")) return <Buckets />
  const name = parsePath(path)
  return name.id ? <Stream name={name} /> : <Streams bucket={name.bucket} />
}
