// The channels of a team, and who is in them. The backend and the page share this file.

import type { Share, StateDefinition } from "headwater-client"
import { produce } from "immer"

export type Channel = { id: string; name: string; owner: string }
export type Team = Record<string, Channel & { members: string[] }>
export type TeamEvent =
  | { type: "created"; id: string; name: string; owner: string }
  | { type: "added" | "removed"; id: string; user: string }

/** Members append these themselves, so one of them can forge `author`. */
export type Message = { id: string; author: string; text: string }

/** The message of a scope stream. The server reads `scopes`, and the page reads `channels`. */
export type Shares = { scopes: Share[]; channels: Channel[] }

export const team: StateDefinition<TeamEvent, Team> = {
  name: "team",
  version: 1,
  immutable: true,
  initial: {},
  fold: produce((team: Team, event: TeamEvent) => {
    const channel = team[event.id]
    if (event.type === "created") {
      const { id, name, owner } = event
      team[id] = { id, name, owner, members: [owner] }
    } else if (channel) {
      channel.members = channel.members.filter((user) => user !== event.user)
      if (event.type === "added") channel.members.push(event.user)
    }
  }),
}

export function sharesOf(team: Team, user: string): Shares {
  const channels = Object.values(team)
    .filter(({ members }) => members.includes(user))
    // The message is limited to 256 KiB, which the members of large channels would soon fill.
    .map(({ id, name, owner }) => ({ id, name, owner }))
  const scopes = channels.map(
    ({ id }): Share => ({ stream: `channel.${id}`, actions: ["read", "append"] }),
  )
  return { scopes, channels }
}
