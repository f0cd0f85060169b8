// The backends of the guides, with the real provider packages. Each has `ask` and `load`.

import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { register } from "node:module"
import { fileURLToPath } from "node:url"
import { z } from "zod"
import { OPENAI } from "./model-api.mjs"

register("./resolve.mjs", import.meta.url)
globalThis.AI_SDK_LOG_WARNINGS = false

export async function typescriptBackend(major, server, api) {
  const ai = await import(`ai-${major}`)
  const ours = (name) => import(`../../sdk/typescript/dist/${name}.js?ai-${major}`)
  const [{ Headwater }, { ChatStore, repairMessages }] = await Promise.all(
    ["index", "ai"].map(ours),
  )
  const settings = { baseURL: api.url, apiKey: "none" }
  const openai = (await import(`openai-${major}`)).createOpenAI(settings)
  const anthropic = (await import(`anthropic-${major}`)).createAnthropic(settings)
  const order_status = { inputSchema: z.object({ order: z.number() }), execute: () => "shipped" }
  const sql = openai.tools.customTool({ name: "sql", execute: () => Promise.reject("locked") })
  const ofOpenai = {
    model: openai("gpt-5"),
    tools: { order_status, sql, web_search: openai.tools.webSearch() },
  }
  const code_execution = anthropic.tools.codeExecution_20260120()
  const ofAnthropic = {
    model: anthropic("claude-sonnet-4-5"),
    tools: { order_status, code_execution, locate: { inputSchema: z.object({}) } },
  }
  const chats = new ChatStore(new Headwater(server.url).bucket("demo"))

  async function ask(provider, id, messages) {
    const prompt = await ai.convertToModelMessages(repairMessages(messages))
    const options = {
      ...(provider === OPENAI ? ofOpenai : ofAnthropic),
      prompt,
      stopWhen: () => api.responses.length === 0,
    }
    const response = await chats.respond(id, messages, (abortSignal) =>
      ai.streamText({ ...options, abortSignal }).toUIMessageStream(),
    )
    return response.json()
  }
  return { ai, chats, ask, load: (id) => chats.load(id), repair: repairMessages }
}

export async function pythonBackend(server, api) {
  const env = {
    PYTHONPATH: "sdk/python/src",
    PYTHONWARNINGS: "ignore:Model",
    MODEL: "test",
    STREAM_URL: server.url,
    OPENAI_BASE_URL: api.url,
    OPENAI_API_KEY: "none",
    ANTHROPIC_BASE_URL: api.url,
    ANTHROPIC_API_KEY: "none",
  }
  const cwd = fileURLToPath(new URL("../../", import.meta.url))
  const stdio = ["ignore", "pipe", "inherit"]
  const child = spawn(`${cwd}.cache/providers/bin/python`, ["tests/providers/backend.py"], {
    cwd,
    env,
    stdio,
  })
  const close = () => child.kill("SIGKILL")
  process.once("exit", close)
  const [port] = await once(child.stdout, "data", { signal: AbortSignal.timeout(120_000) })

  async function post(path, value) {
    const request = { method: "POST", body: JSON.stringify(value) }
    const response = await fetch(`http://127.0.0.1:${Number(port)}${path}`, request)
    assert.equal(response.status, 200)
    return response.json()
  }
  async function ask(provider, id, messages, keepsIds = provider === OPENAI) {
    const model = provider === OPENAI ? "openai-responses:gpt-5" : "anthropic:claude-sonnet-4-5"
    await post("/model", [model, keepsIds])
    return post("/api/chat", { id, messages })
  }
  return { ask, close, load: (id) => post("/load", id), repair: (all) => post("/repair", all) }
}
