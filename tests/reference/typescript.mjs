// Writes the reference of the TypeScript package: node typescript.mjs PACKAGE OUTPUT
// Fails if a public member has no comment, or a type in a public signature cannot be imported.

import { readFileSync } from "node:fs"
import { resolve } from "node:path"
import { Application, Converter, ReflectionKind } from "typedoc"

const [folder, output] = process.argv.slice(2)
const { name, exports } = JSON.parse(readFileSync(resolve(folder, "package.json"), "utf8"))
const sourceOf = (built) => resolve(folder, built.replace(/dist(.*)\.js$/, "src$1.ts"))

const typedoc = await Application.bootstrap({
  name,
  entryPoints: Object.values(exports).map(sourceOf),
  tsconfig: resolve(folder, "tsconfig.json"),
  readme: name === "headwater-client" ? resolve(import.meta.dirname, "typescript.md") : "none",
  disableSources: true,
  excludeExternals: true,
  excludeInternal: true,
  excludeProtected: true,
  highlightLanguages: ["typescript", "tsx"],
  // The package's own compiler does that. TypeDoc needs an older one.
  skipErrorChecking: true,
  logLevel: "Warn",
})

typedoc.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
  for (const module of project.getChildrenByKind(ReflectionKind.Module)) {
    module.name = module.name === "index" ? name : `${name}/${module.name}`
  }
})

/** TypeDoc's own check would also ask for a comment on each field of an anonymous type. */
function undocumented(parent) {
  return (parent.children ?? []).flatMap((member) => {
    const signatures = [member, member.type?.declaration].flatMap(
      (it) => it?.getAllSignatures() ?? [],
    )
    const { Constructor, Module, Reference } = ReflectionKind
    const needsNone = member.kindOf(Constructor | Module | Reference) || member.inheritedFrom
    const passes = needsNone || [member, ...signatures].some((it) => it.hasComment())
    return [...(passes ? [] : [member]), ...undocumented(member)]
  })
}

const project = await typedoc.convert()
if (!project) process.exit(1)
typedoc.validate(project)
for (const member of undocumented(project)) {
  typedoc.logger.warn(`${member.getFriendlyFullName()} has no doc comment`)
}
await typedoc.generateDocs(project, output)
process.exitCode = Number(typedoc.logger.hasErrors() || typedoc.logger.hasWarnings())
