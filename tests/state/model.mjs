// The state that each driver implements: balances, and a checksum of the order of the events.
// Version 1 counts cents, and version 2 tenths of a cent.

const MODULUS = 1_000_003
const UNITS_PER_CENT = { 1: 1, 2: 10 }

/** A second state of the same stream. */
export const COUNT = { name: "count", version: 1, initial: 0, fold: (count) => count + 1 }

export function ledger(version) {
  const balanceAfter = ({ balances }, { account, cents }) =>
    (balances[account] ?? 0) + cents * UNITS_PER_CENT[version]
  return {
    name: "Ledger ü",
    version,
    initial: { checksum: 0, balances: {} },
    fold: (state, booking) => ({
      checksum: (state.checksum * 31 + booking.id) % MODULUS,
      balances: { ...state.balances, [booking.account]: balanceAfter(state, booking) },
    }),
    migrate: version === 2 ? { 1: fromCents } : {},
    decide: (state, booking) =>
      balanceAfter(state, booking) < 0 ? [] : [{ ...booking, decided_on: state.checksum }],
  }
}

function fromCents({ checksum, balances }) {
  const entries = Object.entries(balances).map(([name, cents]) => [name, cents * UNITS_PER_CENT[2]])
  return { checksum, balances: Object.fromEntries(entries) }
}
