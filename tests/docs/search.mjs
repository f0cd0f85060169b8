// Prints the first results of the site's own search, as one JSON list for each question.
//
//     node tests/docs/search.mjs target/site "is delivery exactly once?"

import { readdirSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { createContext, runInContext } from "node:vm"

const RESULTS_MAX = 5

const [site = "target/site", ...questions] = process.argv.slice(2)
const browser = createContext({ window: { search: {} } })
for (const prefix of ["elasticlunr", "searchindex"]) {
  const name = readdirSync(site).find((file) => file.startsWith(prefix)) ?? prefix
  runInContext(readFileSync(join(site, name), "utf8"), browser)
}
const { index, search_options: options, doc_urls: urls } = browser.window.search
const loaded = browser.elasticlunr.Index.load(index)
for (const question of questions) {
  /** @type {{ ref: number }[]} */
  const results = loaded.search(question, options)
  console.log(JSON.stringify(results.slice(0, RESULTS_MAX).map(({ ref }) => urls[ref])))
}
