import type { Connection, Request } from "./connection.js"
import { readJson } from "./incoming.js"

/** Yields each page of a listing, following `next_cursor`. */
export async function* listingPages<P>(connection: Connection, path: string, request: Request) {
  type Page = P & { next_cursor: string | null }
  let after: string | null = null
  do {
    const query = { ...request.query, after }
    const page: Page = await connection.open(path, { ...request, query }, readJson<Page>)
    yield page
    after = page.next_cursor
  } while (after !== null)
}
