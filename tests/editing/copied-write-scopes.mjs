// The function that the guide "Sharing" of 0.11.0 told backends to copy, without its types.
// Those backends have to keep working, so do not change it.

import { Conflict, HeadwaterError } from "headwater-client"

export async function writeScopes(bucket, user, load) {
  const stream = bucket.stream(`scopes.${user}`).withIncarnation()
  await stream.create({ retentionRule: "max-messages=1", ifMissing: true })
  for (;;) {
    // The tail comes first, so that a slower writer cannot store an older list.
    const { offset } = await stream.head()
    const list = await load(user)
    const isTooLarge = new Blob([JSON.stringify(list)]).size > 256 * 1024
    try {
      if (isTooLarge) throw new RangeError(`the list of ${user} is larger than 256 KiB`)
      return await stream.append([list], { expectOffset: offset })
    } catch (error) {
      if (error instanceof Conflict) continue
      if (!isTooLarge && !(error instanceof HeadwaterError && error.status === 507)) throw error
      // A lack of room must not block a removal. Without the stream, the user has no shares.
      const { value: stored } = await stream.read({ last: 1 }).next()
      if (stored?.offset !== offset) continue
      const granted = stored.messages[0]?.scopes ?? []
      if (granted.some((scope) => !list.scopes.includes(scope))) await stream.delete()
      throw error
    }
  }
}
