// The `js` blocks of a guide that export something, and the files of `examples/`, as modules.

import { readFileSync } from "node:fs"
import { register } from "node:module"
import { fileURLToPath } from "node:url"
import { build } from "esbuild"

register("./resolve.mjs", import.meta.url)

const importCode = (code) => import(`data:text/javascript,${encodeURIComponent(code)}`)

export function recipesOf(page) {
  const guide = readFileSync(new URL(`../../${page}`, import.meta.url), "utf8")
  const blocks = [...guide.matchAll(/^```js\n(.*?)^```$/gms)]
  return blocks.map(([, code]) => code).filter((code) => /^export /m.test(code))
}

export const importRecipes = (page, edit = (code) => code) =>
  Promise.all(recipesOf(page).map((code) => importCode(edit(code))))

export async function importExample(file) {
  const entryPoints = [fileURLToPath(new URL(`../../examples/${file}`, import.meta.url))]
  const options = { bundle: true, packages: "external", format: "esm", write: false }
  const { outputFiles } = await build({ entryPoints, ...options })
  return importCode(outputFiles[0].text)
}
