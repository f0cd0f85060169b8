// The code of docs/guides/agent-runs.md and examples/ag-ui.

import { readFileSync } from "node:fs"
import "../editing/client.mjs"
import { importExample, importRecipes } from "../editing/guides.mjs"

const PAGE = "docs/guides/agent-runs.md"
const text = readFileSync(new URL(`../../${PAGE}`, import.meta.url), "utf8")
const blockWith = (words) => text.split(/^```.*\n/m).find((block) => block.includes(words))

export const [{ ask, serve }, langGraph, { threadsOf, runsOf }] = await importRecipes(PAGE)
export const { StoredAgent } = await importExample("ag-ui/stored-agent.ts")
export const { openThread, watchThread } = await importExample("ag-ui/thread.ts")
export const PYTHON_FILES = {
  "any_framework.py": blockWith("from headwater_client import AsyncRunStore"),
  "backend.py": blockWith("from fastapi import"),
  "openai_recipe.py": blockWith("from agents import"),
}
