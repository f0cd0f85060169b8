import { runScenarios } from "../clients.mjs"

await runScenarios("cli")
