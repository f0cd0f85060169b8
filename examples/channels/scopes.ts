// All that the backend needs to share a stream with a user, and to take it back.

import { type Bucket, Conflict, HeadwaterError } from "headwater-client"

/** Call it after each change of the user's rights. `load` reads them from your database. */
export async function writeScopes(
  bucket: Bucket,
  user: string,
  load: (user: string) => Promise<{ scopes: string[] }>,
) {
  const stream = bucket.stream(`scopes.${user}`).withIncarnation()
  await stream.create({ retentionRule: "max-messages=1", ifMissing: true })
  for (;;) {
    // The tail comes first, so that a slower writer cannot store an older list.
    const { offset } = await stream.head()
    try {
      return await stream.append([await load(user)], { expectOffset: offset })
    } catch (error) {
      // A full bucket must not block a removal. Without the stream, the user has no shares.
      if (error instanceof HeadwaterError && error.status === 507) await stream.delete()
      if (!(error instanceof Conflict)) throw error
    }
  }
}
