// Accounts, whose events are amounts in cents. A transfer changes two of them in one step.

import { type Bucket, updateAll } from "headwater-client"

export function openAccounts(bucket: Bucket) {
  const fold = (sum: number, cents: number) => sum + cents
  const account = bucket.states({ name: "balance", version: 1, initial: 0, fold }, { create: true })

  const transfer = (from: string, to: string, cents: number, key: string) =>
    updateAll(
      [account(from), account(to)],
      ([balance]) => (balance >= cents ? [[-cents], [cents]] : []),
      { key },
    )
  return { account, transfer }
}
