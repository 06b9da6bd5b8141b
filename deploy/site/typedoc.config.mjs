// The settings of TypeDoc. It documents the sources of the modules that the npm package names in `exports`.
import { readFileSync } from "node:fs"
import { Converter } from "typedoc"

const folder = "../../sdk/js"
const manifest = JSON.parse(readFileSync(new URL(`${folder}/package.json`, import.meta.url), "utf8"))
const declarations = new Set(Object.values(manifest.exports).flatMap((entry) => entry.types ?? []))
const sourceOf = (file) => file.replace("dist/", "src/").replace(".d.ts", ".ts")

/** Names each module by its import path, instead of its file. */
function useImportPaths(app) {
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
    for (const module of project.children) {
      module.name = `${manifest.name}/${module.name}`.replace(/\/index$/, "")
    }
  })
}

/** Omits the parameter `this: void`, which callers do not pass. */
function omitThis(app) {
  app.converter.on(Converter.EVENT_CREATE_SIGNATURE, (_context, signature) => {
    signature.parameters = signature.parameters?.filter(({ name }) => name !== "this")
  })
}

/** Names a parameter that the source destructures. */
function nameOptions(app) {
  app.converter.on(Converter.EVENT_CREATE_PARAMETER, (_context, parameter) => {
    if (parameter.name === "__namedParameters") parameter.name = "options"
  })
}

export default {
  name: "Streamkeeper's npm package",
  entryPoints: [...declarations].map((file) => `${folder}/${sourceOf(file)}`),
  tsconfig: "tsconfig.json",
  plugin: [useImportPaths, omitThis, nameOptions],
  customCss: "typedoc.css",
  readme: "none",
  groupOrder: ["Functions", "Classes", "Variables", "*"],
  navigation: { includeFolders: false },
  useFirstParagraphOfCommentAsSummary: true,
  disableSources: true,
  // Omits what our errors inherit from `Error`.
  excludeExternals: true,
  excludeInternal: true,
  // The package's own check covers the types.
  skipErrorChecking: true,
  treatWarningsAsErrors: true,
  logLevel: "Warn",
}
