// Users sign in at a real OpenID provider, `oidc-provider`, and use its tokens as they are.

import assert from "node:assert/strict"
import { createHash, generateKeyPairSync, randomBytes } from "node:crypto"
import { once } from "node:events"
import { createServer } from "node:http"
import { after, test } from "node:test"
import Provider from "oidc-provider"
import { openServer } from "../support/server.mjs"

const API = "https://streams.example"
// The test reads the code from the redirect, and never follows it.
const CLIENT = { client_id: "page", redirect_uri: "https://page.example/signed-in" }
const REDIRECTS_MAX = 10

const binary = process.env.HEADWATER_BINARY ?? assert.fail("set HEADWATER_BINARY")
const listener = createServer().listen(0, "127.0.0.1")
await once(listener, "listening")
const issuer = `http://127.0.0.1:${listener.address().port}`
const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 })
const provider = new Provider(issuer, {
  clients: [
    {
      client_id: CLIENT.client_id,
      redirect_uris: [CLIENT.redirect_uri],
      token_endpoint_auth_method: "none",
    },
  ],
  jwks: { keys: [privateKey.export({ format: "jwk" })] },
  cookies: { keys: [randomBytes(32).toString("hex")] },
  ttl: { AuthorizationCode: 3600 },
  features: {
    resourceIndicators: {
      getResourceServerInfo: () => ({ scope: "streams", accessTokenFormat: "jwt" }),
    },
  },
})
listener.on("request", provider.callback())

const discovery = await (await fetch(`${issuer}/.well-known/openid-configuration`)).json()
const headwater = await openServer({
  binary,
  args: [
    "--auth",
    "--bucket=demo",
    `--jwt-keys=${discovery.jwks_uri}`,
    `--jwt-issuer=${discovery.issuer}`,
    `--jwt-audience=${API}`,
    "--jwt-scope-claim=none",
    "--jwt-scope=demo/{sub}.*:read,create,append",
  ],
})
after(() => {
  listener.close().closeAllConnections()
  return headwater.stop()
})

/** Follows redirects and submits the provider's forms, as a browser does. Returns the code. */
async function authorize(query, login) {
  const cookies = new Map()
  let url = new URL(`${discovery.authorization_endpoint}?${query}`)
  let body
  for (let step = 0; step < REDIRECTS_MAX && url.origin === issuer; step++) {
    const headers = { cookie: [...cookies.values()].join("; ") }
    const method = body ? "POST" : "GET"
    const response = await fetch(url, { method, headers, body, redirect: "manual" })
    for (const cookie of response.headers.getSetCookie()) {
      cookies.set(cookie.split("=")[0], cookie.split(";")[0])
    }
    const prompt = /name="prompt" value="(\w+)"/.exec(await response.text())?.[1]
    body = prompt && new URLSearchParams({ prompt, login, password: "any" })
    url = new URL(response.headers.get("location") ?? url, url)
  }
  return url.searchParams.get("code") ?? assert.fail(`no code: ${url}`)
}

/** The authorization code flow with PKCE. Returns the provider's tokens. */
async function signIn(login, resource = API) {
  const verifier = randomBytes(32).toString("base64url")
  const query = new URLSearchParams({
    ...CLIENT,
    resource,
    response_type: "code",
    scope: "openid streams",
    code_challenge: createHash("sha256").update(verifier).digest("base64url"),
    code_challenge_method: "S256",
  })
  const body = new URLSearchParams({
    ...CLIENT,
    resource,
    grant_type: "authorization_code",
    code: await authorize(query, login),
    code_verifier: verifier,
  })
  return (await fetch(discovery.token_endpoint, { method: "POST", body })).json()
}

function ask(token, method, stream, body) {
  const headers = { authorization: `Bearer ${token}`, "content-type": "text/plain" }
  return fetch(`${headwater.url}/demo/${stream}`, { method, headers, body })
}

test("a signed-in user reaches their own streams and no others", async () => {
  const { access_token: ada } = await signIn("ada")
  const { access_token: other } = await signIn("ada-b")
  assert.equal((await ask(other, "PUT", "ada-b.notes", "secret")).status, 201)
  assert.equal((await ask(ada, "PUT", "ada.notes", "a")).status, 201)
  assert.equal((await ask(ada, "POST", "ada.notes", "b")).status, 204)
  assert.equal(await (await ask(ada, "GET", "ada.notes")).text(), "ab")
  assert.equal((await ask(ada, "GET", "ada-b.notes")).status, 403)
  assert.equal((await ask(other, "POST", "ada.notes", "c")).status, 403)
})

test("an ID token and a token for another API are refused for their audience", async () => {
  const tokens = await signIn("ada", "https://other.example")
  for (const token of [tokens.id_token, tokens.access_token]) {
    const response = await ask(token, "GET", "ada.notes")
    assert.equal(response.status, 401)
    assert.match((await response.json()).detail, /claim aud/)
  }
})
