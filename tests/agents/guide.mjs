// The code of docs/guides/agent-runs.md.

import { readFileSync } from "node:fs"
import "../editing/client.mjs"
import { importRecipes } from "../editing/guides.mjs"

const PAGE = "docs/guides/agent-runs.md"
const text = readFileSync(new URL(`../../${PAGE}`, import.meta.url), "utf8")
const blockWith = (words) => text.split(/^```.*\n/m).find((block) => block.includes(words))
const storedAgent = `data:text/javascript,${encodeURIComponent(blockWith("class StoredAgent"))}`

export const [{ ask }, { StoredAgent }, { openThread }, { watchThread }] = await importRecipes(
  PAGE,
  (code) => code.replace("./stored-agent.js", storedAgent),
)
export const PYTHON_FILES = {
  "backend.py": blockWith("from fastapi import"),
  "openai_recipe.py": blockWith("from agents import"),
}
