// The arguments with which `./test changed` and `./test quick` run only a part of a step.

const CLIENTS = [
  { folder: "sdk/typescript/", names: ["typescript", "chromium", "console"] },
  { folder: "sdk/python/", names: ["python", "python-async"] },
  { folder: "sdk/rust/", names: ["rust", "rust-async", "cli"] },
  { folder: "crates/cli/", names: ["cli"] },
  { folder: "crates/server/console/", names: ["console"] },
]

/**
 * The clients of the changed packages. Without arguments, the scenarios run for all clients.
 * @param {string[]} files
 */
export function clientsOf(files) {
  const clients = files.map((path) => CLIENTS.find(({ folder }) => path.startsWith(folder)))
  return clients.includes(undefined) ? [] : clients.flatMap((client) => client?.names ?? [])
}

/**
 * The beginnings of the names of a package's test files: the changed modules and folders at the top
 * of its source, in the singular.
 * @param {string[]} files
 */
export function topicsOf(files) {
  const top = /\/src\/(?:headwater_client\/)?_*([\w-]+?)s?[./]/
  return files.flatMap((path) => path.match(top)?.[1] ?? [])
}
