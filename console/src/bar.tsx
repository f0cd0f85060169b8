/** What is above each view: navigation, health, theme, credential, and the offline banner. */

import { useEffect, useLayoutEffect, useState } from "preact/hooks"
import type { Permissions } from "./api/permissions"
import { type Polled, refresh } from "./api/polling"
import { offlineSince, setCredential } from "./api/session"
import type { Me, Stats } from "./api/types"
import { time } from "./format"
import { useValue } from "./observable"
import { Link } from "./router"
import { HealthIcon, Logo } from "./ui/icons"
import { Name } from "./ui/text"
import { problemsOf } from "./views/overview/health"

/** A shorter interruption, such as a restart, shows no banner. */
const OFFLINE_GRACE_MS = 3000

const THEME_KEY = "headwater theme"

export function Bar(props: { path: string; may?: Permissions; stats: Polled<Stats> }) {
  const {
    path,
    may,
    stats: { data: stats, error },
  } = props
  const isOffline = useOfflineSince() !== null
  const problem = isOffline ? "No answer" : stats && problemsOf(stats, error)[0]?.label
  return (
    <header class="bar">
      <Link class="brand" to="/">
        <Logo />
        Headwater
      </Link>
      {may && <Navigation path={path} may={may} hasStore={!!stats?.store} />}
      <span class="push">
        {may && stats && (
          <Link class={problem ? "health bad" : "health"} to="/">
            <HealthIcon isWell={!problem} />
            {problem ?? "All is well"}
          </Link>
        )}
      </span>
      <Theme />
      {may?.me.auth && <Credential me={may.me} />}
    </header>
  )
}

function Navigation({
  path,
  may,
  hasStore,
}: {
  path: string
  may: Permissions
  hasStore: boolean
}) {
  const isAdmin = may.onServer("admin")
  const tabs: [string, string, boolean][] = [
    ["/", "Overview", isAdmin],
    ["/-/buckets", "Buckets", true],
    ["/-/subscriptions", "Subscriptions", may.scopes("subscribe").length > 0],
    ["/-/store", "Object store", hasStore],
    ["/-/purge", "Erasure", isAdmin],
    ["/-/keys", "Keys and links", isAdmin],
    ["/-/audit-log", "Audit log", isAdmin],
  ]
  const offered = tabs.filter(([, , isOffered]) => isOffered)
  const section = path.replace("/v1/stream/__ds/", "/-/").split("/", 3).join("/")
  const current = offered.some(([to]) => to === section) ? section : "/-/buckets"
  return (
    <nav aria-label="Main">
      {offered.map(([to, label]) => (
        <Link key={to} to={to} current={to === current}>
          {label}
        </Link>
      ))}
    </nav>
  )
}

function Credential({ me }: { me: Me }) {
  if (me.credential === "anonymous") return <Link to="/-/sign-in">Sign in</Link>
  const names: Record<string, string> = {
    api_key: `Key: ${me.label || me.key_id}`,
    root_key: "Root key",
    jwt: "Token",
    link: "Signed link",
  }
  return (
    <>
      <span class="credential">
        <Name text={names[me.credential] ?? me.credential} />
      </span>
      <button type="button" class="plain" onClick={() => setCredential(null)}>
        Sign out
      </button>
    </>
  )
}

function Theme() {
  const [theme, setTheme] = useState(localStorage.getItem(THEME_KEY) ?? "")
  useLayoutEffect(() => {
    document.documentElement.dataset.theme = theme
    localStorage.setItem(THEME_KEY, theme)
  }, [theme])
  return (
    <select aria-label="Theme" value={theme} onChange={(it) => setTheme(it.currentTarget.value)}>
      <option value="">Auto</option>
      <option value="light">Light</option>
      <option value="dark">Dark</option>
    </select>
  )
}

export function OfflineBanner() {
  const since = useOfflineSince()
  return (
    <div role="status">
      {since !== null && (
        <div class="offline">
          <strong class="error">
            <HealthIcon isWell={false} /> No answer from the server since {time(since)}.
          </strong>
          <span>You see what was there then. A tail goes on where it stopped.</span>
          <button type="button" class="push" onClick={refresh}>
            Try now
          </button>
        </div>
      )}
    </div>
  )
}

function useOfflineSince(): number | null {
  const since = useValue(offlineSince)
  const [confirmed, setConfirmed] = useState<number | null>(null)
  useEffect(() => {
    const timer = setTimeout(() => setConfirmed(since), OFFLINE_GRACE_MS)
    return () => clearTimeout(timer)
  }, [since])
  return confirmed === since ? since : null
}
