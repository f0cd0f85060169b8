import { client, setCredential, statusOf } from "../api/session"
import { navigate, visit } from "../router"
import { Command } from "../ui/clipboard"
import { useAction } from "../ui/controls"
import { useTitle } from "../ui/layout"
import { Alert } from "../ui/text"

const REFUSED = "This key is unknown, revoked or expired."

async function signIn(text: string) {
  const token = text.trim().replace(/^Bearer +/i, "")
  if (!/^[!-~]+$/.test(token)) throw new Error(REFUSED)
  try {
    await client(token).request("/-/me")
  } catch (error) {
    throw statusOf(error) === 401 ? new Error(REFUSED) : error
  }
  setCredential(token)
  if (visit.value.path === "/-/sign-in") navigate("/")
}

/** `hasEnded`: the server refuses the credential with which this tab was signed in. */
export function SignIn({ hasEnded }: { hasEnded: boolean }) {
  const { submit, error } = useAction()
  useTitle("Sign in")
  return (
    <div class="sign-in">
      <h1>Sign in with a key</h1>
      <form class="sheet" onSubmit={submit((field) => signIn(field("key")))}>
        <label for="key">API key</label>
        <input id="key" name="key" type="password" placeholder="hw_…" autocomplete="off" required />
        <Alert text={error ?? (hasEnded ? "Your key or link is revoked or expired." : "")} />
        <p class="soft">It stays in this tab, and is forgotten when you close it.</p>
        <div>
          <button type="submit" class="main">
            Sign in
          </button>
        </div>
      </form>
      <div>
        <h2>No key yet?</h2>
        <p>The operator creates the first key while the server is stopped:</p>
        <Command text="headwater key create --data-dir DIR --scope '*:admin' --label me" />
      </div>
    </div>
  )
}
