// Stands in for your identity provider. Its tokens say who the user is, and nothing else.

import { generateKeyPairSync, randomUUID } from "node:crypto"
import { Hono } from "hono"
import { basicAuth } from "hono/basic-auth"
import { sign } from "hono/jwt"

export type SignedIn = { Variables: { user: string } }

const TOKEN_SECONDS = 3600

const accounts = (process.env.USERS ?? "").split(" ").map((account) => {
  const [username = "", password = ""] = account.split(":")
  return { username, password }
})
const [first, ...others] = accounts
if (!first?.password) throw new Error("set USERS, for example to 'ada:first bob:second'")

export const users = accounts.map(({ username }) => username)

const { publicKey, privateKey } = generateKeyPairSync("ed25519")
const about = { kid: randomUUID(), alg: "EdDSA" }
const signingKey = { ...privateKey.export({ format: "jwk" }), ...about }
const keys = [{ ...publicKey.export({ format: "jwk" }), ...about }]

export const signIn = new Hono<SignedIn>()

signIn.get("/jwks.json", (context) => context.json({ keys }))

signIn.use(
  basicAuth({ ...first, onAuthSuccess: (context, user) => context.set("user", user) }, ...others),
)

signIn.get("/token", async (context) => {
  const iat = Math.floor(Date.now() / 1000)
  const claims = { aud: "headwater", sub: context.var.user, iat, exp: iat + TOKEN_SECONDS }
  return context.text(await sign(claims, signingKey))
})
