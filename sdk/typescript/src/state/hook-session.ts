/** What the React hooks of a client share. */

import type { Session } from "../session.js"
import { EditedStreams } from "./edited-streams.js"
import { Unsent } from "./unsent.js"

export function unsentOf(session: Session): Unsent {
  session.unsent ??= new Unsent()
  return session.unsent
}

export function editedOf(session: Session): EditedStreams {
  session.edited ??= new EditedStreams()
  return session.edited
}
