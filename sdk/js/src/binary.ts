import { createRequire } from "node:module"

/**
 * The path of the `streamkeeper` binary for this platform.
 *
 * `STREAMKEEPER_BIN` names another one. Throws if the optional package with the binary is not
 * installed.
 */
export function binaryPath(): string {
  const override = process.env.STREAMKEEPER_BIN
  if (override) return override
  const require = createRequire(import.meta.url)
  const platform = `${process.platform}-${process.arch}`
  const name = `@streamkeeper/${platform}`
  try {
    return require.resolve(`${name}/bin/streamkeeper`)
  } catch {
    if (!("optionalDependencies" in require("../package.json"))) {
      throw new Error(
        "this package was made from a clone, so it has no binary. Run `cargo build --release` in the clone, and " +
          "set STREAMKEEPER_BIN to the path of target/release/streamkeeper",
      )
    }
    if (lacksGlibc()) {
      throw new Error(
        `the package ${name} is not installed, because its binary needs glibc, which Alpine and other systems ` +
          "with musl lack. Use a system such as Debian, or build the binary with cargo and name it in STREAMKEEPER_BIN",
      )
    }
    throw new Error(
      `the package ${name} is not installed. Either there is no binary for ${platform}, or npm was told to ` +
        "leave out optional dependencies. Reinstall with `npm install streamkeeper --include=optional`, or name a " +
        "binary in STREAMKEEPER_BIN",
    )
  }
}

/** Whether this is a Linux with another C library, where npm skips the package with the binary. */
function lacksGlibc() {
  if (process.platform !== "linux") return false
  const report = process.report?.getReport() as
    { header?: { glibcVersionRuntime?: string } } | undefined
  return report?.header !== undefined && !report.header.glibcVersionRuntime
}
