// The `js` blocks of a guide, as modules.

import { readFileSync } from "node:fs"
import { register } from "node:module"

register("./resolve.mjs", import.meta.url)

export function importRecipes(page, edit = (code) => code) {
  const guide = readFileSync(new URL(`../../${page}`, import.meta.url), "utf8")
  const blocks = [...guide.matchAll(/^```js\n(.*?)^```$/gms)]
  return Promise.all(
    blocks.map(([, code]) => import(`data:text/javascript,${encodeURIComponent(edit(code))}`)),
  )
}
